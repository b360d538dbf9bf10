# Manifests that the API server refuses. The annotation holds a part of the message that names the field.
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: short-name
  annotations:
    stator.dev/expected: "spec.tableName"
spec:
  tableName: ab
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: RANGE}
  billingMode: PAY_PER_REQUEST
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: bad-name
  annotations:
    stator.dev/expected: "spec.tableName"
spec:
  tableName: "a b c"
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: RANGE}
  billingMode: PAY_PER_REQUEST
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: no-name
  annotations:
    stator.dev/expected: "spec.tableName"
spec:
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: RANGE}
  billingMode: PAY_PER_REQUEST
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: no-key
  annotations:
    stator.dev/expected: "spec.keySchema"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  billingMode: PAY_PER_REQUEST
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: empty-key
  annotations:
    stator.dev/expected: "spec.keySchema"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema: []
  billingMode: PAY_PER_REQUEST
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: range-first
  annotations:
    stator.dev/expected: "the first element must have keyType HASH"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema:
    - {attributeName: orderId, keyType: RANGE}
    - {attributeName: customerId, keyType: HASH}
  billingMode: PAY_PER_REQUEST
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: two-hashes
  annotations:
    stator.dev/expected: "the second element must have keyType RANGE"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: HASH}
  billingMode: PAY_PER_REQUEST
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: same-attribute-twice
  annotations:
    stator.dev/expected: "both elements name the same attribute"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: customerId, keyType: RANGE}
  billingMode: PAY_PER_REQUEST
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: three-elements
  annotations:
    stator.dev/expected: "spec.keySchema"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: RANGE}
    - {attributeName: c, keyType: RANGE}
  billingMode: PAY_PER_REQUEST
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: bad-key-type
  annotations:
    stator.dev/expected: "spec.keySchema[1].keyType"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: SORT}
  billingMode: PAY_PER_REQUEST
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: bad-attribute-type
  annotations:
    stator.dev/expected: "spec.attributeDefinitions[1].attributeType"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: BOOL}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: RANGE}
  billingMode: PAY_PER_REQUEST
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: undefined-key-attribute
  annotations:
    stator.dev/expected: "every attribute of keySchema must be defined"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: RANGE}
  billingMode: PAY_PER_REQUEST
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: unused-attribute
  annotations:
    stator.dev/expected: "only attributes that are part of the key schema"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
    - {attributeName: total, attributeType: "N"}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: RANGE}
  billingMode: PAY_PER_REQUEST
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: attribute-twice
  annotations:
    stator.dev/expected: "Duplicate value"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
    - {attributeName: orderId, attributeType: "N"}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: RANGE}
  billingMode: PAY_PER_REQUEST
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: bad-billing-mode
  annotations:
    stator.dev/expected: "spec.billingMode"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: RANGE}
  billingMode: FREE
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: provisioned-without-throughput
  annotations:
    stator.dev/expected: "provisionedThroughput: required unless"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: RANGE}
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: throughput-on-demand
  annotations:
    stator.dev/expected: "must be absent when billingMode is PAY_PER_REQUEST"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: RANGE}
  billingMode: PAY_PER_REQUEST
  provisionedThroughput: {readCapacityUnits: 1, writeCapacityUnits: 1}
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: no-units
  annotations:
    stator.dev/expected: "spec.provisionedThroughput.readCapacityUnits"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: RANGE}
  provisionedThroughput: {readCapacityUnits: 0, writeCapacityUnits: 1}
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: on-demand-bounds-of-provisioned
  annotations:
    stator.dev/expected: "only with billingMode PAY_PER_REQUEST"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: RANGE}
  billingMode: PROVISIONED
  provisionedThroughput: {readCapacityUnits: 1, writeCapacityUnits: 1}
  onDemandThroughput: {maxReadRequestUnits: 1}
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: bad-class
  annotations:
    stator.dev/expected: "spec.tableClass"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: RANGE}
  billingMode: PAY_PER_REQUEST
  tableClass: COLD
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: unknown-field
  annotations:
    stator.dev/expected: "unknown field"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: RANGE}
  billingMode: PAY_PER_REQUEST
  billingmode: PAY_PER_REQUEST
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: wrong-type
  annotations:
    stator.dev/expected: "spec.deletionProtectionEnabled"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: RANGE}
  billingMode: PAY_PER_REQUEST
  deletionProtectionEnabled: "yes"
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: local-index-without-sort-key
  annotations:
    stator.dev/expected: "the table needs a sort key"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
  billingMode: PAY_PER_REQUEST
  localSecondaryIndexes:
    - indexName: byTotal
      keySchema:
        - {attributeName: customerId, keyType: HASH}
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: index-key-undefined
  annotations:
    stator.dev/expected: "every key attribute of globalSecondaryIndexes must be defined"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: RANGE}
  billingMode: PAY_PER_REQUEST
  globalSecondaryIndexes:
    - indexName: byTotal
      keySchema:
        - {attributeName: total, keyType: HASH}
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: bad-cluster-name
  annotations:
    stator.dev/expected: "spec.stator.storageCluster"
spec:
  tableName: orders
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
    - {attributeName: orderId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
    - {attributeName: orderId, keyType: RANGE}
  billingMode: PAY_PER_REQUEST
  stator: {storageCluster: "Not A Name"}
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: two-racks
  annotations:
    stator.dev/expected: "two racks cannot survive the loss of either"
spec:
  racks: [{name: a}, {name: b}]
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: two-nodes
  annotations:
    stator.dev/expected: "two nodes are worse than one"
spec:
  racks: [{name: a}]
  nodesPerRack: 2
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: same-rack-twice
  annotations:
    stator.dev/expected: "two racks have the same name"
spec:
  racks: [{name: a}, {name: a}, {name: c}]
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: no-nodes
  annotations:
    stator.dev/expected: "spec.nodesPerRack"
spec:
  nodesPerRack: 0
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: bad-account
  annotations:
    stator.dev/expected: "spec.accountId"
spec:
  accountId: "12"
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: bad-volume
  annotations:
    stator.dev/expected: "spec.volume.size"
spec:
  volume: {size: big}
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: copies-in-the-store
  annotations:
    stator.dev/expected: "must not overlap destination"
spec:
  backup: {destination: "s3://bucket", copyTo: {destination: "s3://bucket/copies"}}
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: a.dotted.name
  annotations:
    stator.dev/expected: "must be a DNS label"
spec:
  region: us-east-1
---
apiVersion: stator.dev/v1alpha1
kind: DaxCluster
metadata:
  name: twelve-nodes
  annotations:
    stator.dev/expected: "replicas must be between 1 and 11"
spec:
  replicas: 12
---
apiVersion: stator.dev/v1alpha1
kind: DaxCluster
metadata:
  name: bad-ttl
  annotations:
    stator.dev/expected: "spec.itemTTL"
spec:
  itemTTL: soon
---
apiVersion: stator.dev/v1alpha1
kind: DaxCluster
metadata:
  name: two-upstreams
  annotations:
    stator.dev/expected: "exactly one of storageCluster and endpoint"
spec:
  upstream: {storageCluster: default, endpoint: "http://x:8000"}
---
apiVersion: stator.dev/v1alpha1
kind: DaxCluster
metadata:
  name: lonely-endpoint
  annotations:
    stator.dev/expected: "endpoint also needs region"
spec:
  upstream: {endpoint: "http://x:8000"}
---
apiVersion: stator.dev/v1alpha1
kind: DaxCluster
metadata:
  name: coherent-eventual
  annotations:
    stator.dev/expected: "spec.coherent needs fillConsistency strong"
spec:
  coherent: true
  fillConsistency: eventual
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: internal-node-port
  annotations:
    stator.dev/expected: "nodePort: needs serviceType"
spec:
  replication: {nodePort: 30702}
---
apiVersion: stator.dev/v1alpha1
kind: GlobalTable
metadata:
  name: global-short
  annotations:
    stator.dev/expected: "spec.globalTableName"
spec:
  globalTableName: ab
  replicationGroup: []
---
apiVersion: stator.dev/v1alpha1
kind: Backup
metadata:
  name: backup-short
  annotations:
    stator.dev/expected: "spec.backupName"
spec:
  backupName: b
  tableName: orders
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: backup-destination
  annotations:
    stator.dev/expected: "spec.backup.destination"
spec:
  backup: {destination: "https://bucket.example.com"}
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: backup-volume
  annotations:
    stator.dev/expected: "volumeClaimName: is needed for a destination file:///backups"
spec:
  backup: {destination: "file:///backups"}
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: backup-region
  annotations:
    stator.dev/expected: "go with a destination s3://BUCKET only"
spec:
  backup: {destination: "gs://bucket", region: eu-west-1}
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: backup-authority
  annotations:
    stator.dev/expected: "exactly one of secretName and configMapName must be given"
spec:
  backup: {destination: "s3://bucket", certificateAuthority: {key: ca.crt}}
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: backup-period
  annotations:
    stator.dev/expected: "spec.backup.recoveryPeriodInDays"
spec:
  backup: {destination: "s3://bucket", recoveryPeriodInDays: 36}
---
apiVersion: stator.dev/v1alpha1
kind: ScheduledBackup
metadata:
  name: six-fields
  annotations:
    stator.dev/expected: "schedule: needs five cron fields"
spec:
  schedule: "0 0 2 * * *"
---
apiVersion: stator.dev/v1alpha1
kind: ScheduledBackup
metadata:
  name: keep-nothing
  annotations:
    stator.dev/expected: "keep: needs newest or days"
spec:
  schedule: "0 2 * * *"
  keep: {}
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: restore-from-two
  annotations:
    stator.dev/expected: "exactly one of backup, backupARN, location and sourceTableName must be given"
spec:
  tableName: restored
  attributeDefinitions:
    - {attributeName: customerId, attributeType: S}
  keySchema:
    - {attributeName: customerId, keyType: HASH}
  billingMode: PAY_PER_REQUEST
  stator:
    restore: {backup: nightly, sourceTableName: orders}
---
apiVersion: stator.dev/v1alpha1
kind: Role
metadata:
  name: no-trust
  annotations:
    stator.dev/expected: "exactly one of assumeRolePolicyDocument"
spec: {}
---
apiVersion: stator.dev/v1alpha1
kind: Role
metadata:
  name: other-namespace
  annotations:
    stator.dev/expected: "spec.stator.serviceAccounts"
spec: {stator: {serviceAccounts: ["other:web"]}}
---
apiVersion: stator.dev/v1alpha1
kind: AccessKey
metadata:
  name: kkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkk
  annotations:
    stator.dev/expected: "at most 54 characters"
spec: {}
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: two-certificates
  annotations:
    stator.dev/expected: "at most one of secretName"
spec: {tls: {secretName: a, issuerRef: {name: b}}}
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: audit-without-store
  annotations:
    stator.dev/expected: "store needs spec.backup"
spec: {audit: {destination: store}}
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: audit-without-events
  annotations:
    stator.dev/expected: "needs dataEvents"
spec: {audit: {tables: [orders]}}
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: vault-without-login
  annotations:
    stator.dev/expected: "exactly one of tokenSecretName"
spec: {encryption: {secretName: a, vault: {address: "https://vault"}}}
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: two-key-services
  annotations:
    stator.dev/expected: "at most one of vault"
spec: {encryption: {secretName: a, vault: {address: "https://vault", role: r}, kms: {region: r}}}
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: two-accounts
  annotations:
    stator.dev/expected: "must equal backup.serviceAccountName"
spec: {encryption: {secretName: a, serviceAccountName: a}, backup: {destination: "s3://bucket", serviceAccountName: b}}
---
apiVersion: stator.dev/v1alpha1
kind: DaxCluster
metadata:
  name: audit-to-store
  annotations:
    stator.dev/expected: "a cache has no store"
spec: {audit: {destination: store}}
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: scaled-on-demand
  annotations:
    stator.dev/expected: "autoScaling: must be absent"
spec:
  tableName: scaled
  attributeDefinitions: [{attributeName: id, attributeType: S}]
  keySchema: [{attributeName: id, keyType: HASH}]
  billingMode: PAY_PER_REQUEST
  autoScaling: {reads: {minimum: 1, maximum: 2, targetPercent: 70}}
---
apiVersion: stator.dev/v1alpha1
kind: Trigger
metadata:
  name: two-targets
  annotations:
    stator.dev/expected: "exactly one of http, cloudEvents, kafka, kinesis, firehose and files"
spec:
  table: orders
  target: {http: {url: "http://app"}, cloudEvents: {url: "http://app"}}
---
apiVersion: stator.dev/v1alpha1
kind: Trigger
metadata:
  name: no-time
  annotations:
    stator.dev/expected: "startingPositionTimestamp"
spec:
  table: orders
  target: {http: {url: "http://app"}}
  startingPosition: AT_TIMESTAMP
---
apiVersion: stator.dev/v1alpha1
kind: Migration
metadata:
  name: nowhere
  annotations:
    stator.dev/expected: "exactly one of source and target"
spec:
  tableName: orders
---
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: lineage-without-store
  annotations:
    stator.dev/expected: "lineage: needs spec.backup"
spec:
  lineage: {name: production, restoreLatest: true}
---
apiVersion: stator.dev/v1alpha1
kind: RestGateway
metadata:
  name: no-role
  annotations:
    stator.dev/expected: "exactly one of role and roleArn"
spec:
  routes: [{path: /orders, table: orders, methods: [GET]}]
---
apiVersion: stator.dev/v1alpha1
kind: AccessKey
metadata:
  name: guest-with-policy
  annotations:
    stator.dev/expected: "not allowed for a guest; use inlinePolicies"
spec:
  policies: ["arn:aws:iam::000000000000:policy/admin"]
  stator: {storageCluster: shop/default}
