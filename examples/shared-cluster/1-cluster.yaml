apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata: {name: default, namespace: shop}
spec:
  podAntiAffinityType: auto
  reconciliation: strict
  backup:
    destination: s3://my-bucket/shop-production
    # It has AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Git or a secret manager must bring it back too.
    secretName: backup-key
    recoveryPeriodInDays: 7
  lineage:
    name: shop-production
    restoreLatest: true
  guests:
    - {namespace: blog, tablePrefix: blog., adoptTables: true, maxTables: 20}
