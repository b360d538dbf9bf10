# Backups of the tables in this namespace: a bucket, a backup now, and one every night.
# Put your own bucket and keys in, then: kubectl apply -f examples/backups.yaml
apiVersion: v1
kind: Secret
metadata:
  name: backup-store
stringData:
  AWS_ACCESS_KEY_ID: change-me
  AWS_SECRET_ACCESS_KEY: change-me
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: default
spec:
  backup:
    destination: s3://my-bucket/stator
    region: us-east-1
    # For MinIO and other services that speak S3:
    # endpoint: http://minio.storage.svc:9000
    # If a private CA has signed its certificate:
    # certificateAuthority: {configMapName: store-ca, key: ca.crt}
    secretName: backup-store
    recoveryPeriodInDays: 7
    # A second store, in case the first one is lost:
    # copyTo:
    #   destination: s3://my-other-bucket/stator
    #   secretName: backup-copies
---
apiVersion: stator.dev/v1alpha1
kind: Backup
metadata:
  name: orders-first
spec:
  backupName: first
  tableName: orders
---
apiVersion: stator.dev/v1alpha1
kind: ScheduledBackup
metadata:
  name: nightly
spec:
  schedule: "0 2 * * *"
  timeZone: Europe/Berlin
  keep:
    newest: 7
    days: 30
  verifyEveryDays: 7
