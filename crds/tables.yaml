# Generated from operator/resources/src/crd by `cargo run --bin crdgen`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
    stator.dev/schema-release: "6000"
  name: tables.stator.dev
spec:
  group: stator.dev
  names:
    categories:
    - stator
    kind: Table
    plural: tables
    shortNames:
    - ddb
    singular: table
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.tableStatus
      name: Status
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .status.itemCount
      name: Items
      type: integer
    - jsonPath: .status.stator.size
      name: Size
      type: string
    - jsonPath: .status.stator.recoveryPoint
      name: Recovery
      type: string
    - jsonPath: .spec.tableName
      name: Table
      priority: 1
      type: string
    - jsonPath: .status.conditions[?(@.type=="ACK.ResourceSynced")].status
      name: Synced
      priority: 1
      type: string
    - jsonPath: .spec.tableClass
      name: Class
      priority: 1
      type: string
    - jsonPath: .status.stator.storageCluster
      name: Cluster
      priority: 1
      type: string
    - jsonPath: .status.ackResourceMetadata.arn
      name: ARN
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A DynamoDB-compatible table. Field names are those of ACK's dynamodb.services.k8s.aws/v1alpha1 Table.
        properties:
          spec:
            description: Desired state of a DynamoDB table.
            properties:
              attributeDefinitions:
                description: The attributes of all keys, with their types.
                items:
                  description: Name and type of a key attribute.
                  properties:
                    attributeName:
                      description: Name of the attribute.
                      maxLength: 255
                      minLength: 1
                      type: string
                    attributeType:
                      description: "`S`, `N` or `B`. Quote the N: YAML reads a bare N as false."
                      enum:
                      - S
                      - "N"
                      - B
                      maxLength: 1
                      type: string
                  required:
                  - attributeName
                  - attributeType
                  type: object
                maxItems: 100
                minItems: 1
                type: array
                x-kubernetes-list-map-keys:
                - attributeName
                x-kubernetes-list-type: map
              autoScaling:
                description: |-
                  Lets provisioned capacity follow the load; ACK does not have this field. `provisionedThroughput` then gives only the initial
                  values. Removing an entry ends its scaling.
                properties:
                  globalSecondaryIndexes:
                    description: The same for global secondary indexes.
                    items:
                      description: Auto scaling of a global secondary index.
                      properties:
                        indexName:
                          description: Name of the index.
                          maxLength: 255
                          minLength: 3
                          pattern: ^[a-zA-Z0-9_.-]+$
                          type: string
                        reads:
                          description: Read capacity of the index.
                          properties:
                            maximum:
                              description: The highest capacity, in units.
                              format: int32
                              minimum: 1.0
                              type: integer
                            minimum:
                              description: The lowest capacity, in units.
                              format: int32
                              minimum: 1.0
                              type: integer
                            targetPercent:
                              description: The target utilization, 20 to 90.
                              format: int32
                              maximum: 90.0
                              minimum: 20.0
                              type: integer
                          required:
                          - maximum
                          - minimum
                          - targetPercent
                          type: object
                          x-kubernetes-validations:
                          - fieldPath: .maximum
                            message: "maximum: must not be less than minimum"
                            rule: self.minimum <= self.maximum
                        writes:
                          description: Write capacity of the index.
                          properties:
                            maximum:
                              description: The highest capacity, in units.
                              format: int32
                              minimum: 1.0
                              type: integer
                            minimum:
                              description: The lowest capacity, in units.
                              format: int32
                              minimum: 1.0
                              type: integer
                            targetPercent:
                              description: The target utilization, 20 to 90.
                              format: int32
                              maximum: 90.0
                              minimum: 20.0
                              type: integer
                          required:
                          - maximum
                          - minimum
                          - targetPercent
                          type: object
                          x-kubernetes-validations:
                          - fieldPath: .maximum
                            message: "maximum: must not be less than minimum"
                            rule: self.minimum <= self.maximum
                      required:
                      - indexName
                      type: object
                    maxItems: 20
                    type: array
                    x-kubernetes-list-map-keys:
                    - indexName
                    x-kubernetes-list-type: map
                  reads:
                    description: Read capacity of the table.
                    properties:
                      maximum:
                        description: The highest capacity, in units.
                        format: int32
                        minimum: 1.0
                        type: integer
                      minimum:
                        description: The lowest capacity, in units.
                        format: int32
                        minimum: 1.0
                        type: integer
                      targetPercent:
                        description: The target utilization, 20 to 90.
                        format: int32
                        maximum: 90.0
                        minimum: 20.0
                        type: integer
                    required:
                    - maximum
                    - minimum
                    - targetPercent
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .maximum
                      message: "maximum: must not be less than minimum"
                      rule: self.minimum <= self.maximum
                  writes:
                    description: Write capacity of the table.
                    properties:
                      maximum:
                        description: The highest capacity, in units.
                        format: int32
                        minimum: 1.0
                        type: integer
                      minimum:
                        description: The lowest capacity, in units.
                        format: int32
                        minimum: 1.0
                        type: integer
                      targetPercent:
                        description: The target utilization, 20 to 90.
                        format: int32
                        maximum: 90.0
                        minimum: 20.0
                        type: integer
                    required:
                    - maximum
                    - minimum
                    - targetPercent
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .maximum
                      message: "maximum: must not be less than minimum"
                      rule: self.minimum <= self.maximum
                type: object
              billingMode:
                description: "`PROVISIONED` (the default) or `PAY_PER_REQUEST`."
                enum:
                - PROVISIONED
                - PAY_PER_REQUEST
                type: string
              continuousBackups:
                description: Point-in-time recovery.
                properties:
                  pointInTimeRecoveryEnabled:
                    description: Whether it is on.
                    type: boolean
                  recoveryPeriodInDays:
                    description: For how many days a table can be restored, 1 to 35.
                    format: int64
                    minimum: 1.0
                    type: integer
                type: object
              contributorInsights:
                description: "Contributor insights: `ENABLE` or `DISABLE`."
                enum:
                - ENABLE
                - DISABLE
                - ENABLED
                - DISABLED
                type: string
              deletionProtectionEnabled:
                description: Refuse to delete the table, both by DeleteTable and by deleting this object.
                type: boolean
              globalSecondaryIndexes:
                description: Global secondary indexes, matched by name. The operator deletes an index that is removed from this list.
                items:
                  description: A global secondary index.
                  properties:
                    indexName:
                      description: Name of the index.
                      maxLength: 255
                      minLength: 3
                      pattern: ^[a-zA-Z0-9_.-]+$
                      type: string
                    keySchema:
                      description: Key of the index.
                      items:
                        description: One part of a primary key.
                        properties:
                          attributeName:
                            description: Name of the attribute.
                            maxLength: 255
                            minLength: 1
                            type: string
                          keyType:
                            description: "`HASH` or `RANGE`."
                            enum:
                            - HASH
                            - RANGE
                            type: string
                        required:
                        - attributeName
                        - keyType
                        type: object
                      maxItems: 8
                      minItems: 1
                      type: array
                    onDemandThroughput:
                      description: Upper bounds of the index's on-demand capacity.
                      properties:
                        maxReadRequestUnits:
                          description: Upper bound of read request units per second; -1 for none.
                          format: int64
                          type: integer
                        maxWriteRequestUnits:
                          description: Upper bound of write request units per second; -1 for none.
                          format: int64
                          type: integer
                      type: object
                    projection:
                      description: The attributes that the index holds.
                      properties:
                        nonKeyAttributes:
                          description: The attributes of `INCLUDE`.
                          items:
                            type: string
                          maxItems: 100
                          type: array
                        projectionType:
                          description: "`ALL`, `KEYS_ONLY` or `INCLUDE`."
                          enum:
                          - ALL
                          - KEYS_ONLY
                          - INCLUDE
                          type: string
                      type: object
                    provisionedThroughput:
                      description: Provisioned capacity of the index.
                      properties:
                        readCapacityUnits:
                          description: Strongly consistent reads per second, of up to 4 KB each.
                          format: int64
                          minimum: 1.0
                          type: integer
                        writeCapacityUnits:
                          description: Writes per second, of up to 1 KB each.
                          format: int64
                          minimum: 1.0
                          type: integer
                      required:
                      - readCapacityUnits
                      - writeCapacityUnits
                      type: object
                    warmThroughput:
                      description: Throughput that the index serves at once. It can only be raised.
                      properties:
                        readUnitsPerSecond:
                          description: Read units per second.
                          format: int64
                          minimum: 1.0
                          type: integer
                        writeUnitsPerSecond:
                          description: Write units per second.
                          format: int64
                          minimum: 1.0
                          type: integer
                      type: object
                  required:
                  - indexName
                  - keySchema
                  type: object
                maxItems: 20
                type: array
                x-kubernetes-list-map-keys:
                - indexName
                x-kubernetes-list-type: map
              keySchema:
                description: Partition key (HASH) and optionally sort key (RANGE), in this order. Cannot be changed.
                items:
                  description: One part of a primary key.
                  properties:
                    attributeName:
                      description: Name of the attribute.
                      maxLength: 255
                      minLength: 1
                      type: string
                    keyType:
                      description: "`HASH` or `RANGE`."
                      enum:
                      - HASH
                      - RANGE
                      type: string
                  required:
                  - attributeName
                  - keyType
                  type: object
                maxItems: 2
                minItems: 1
                type: array
                x-kubernetes-validations:
                - message: Value is immutable once set
                  rule: self == oldSelf
                - message: the first element must have keyType HASH
                  rule: self.size() == 0 || self[0].keyType == 'HASH'
                - message: the second element must have keyType RANGE
                  rule: self.size() < 2 || self[1].keyType == 'RANGE'
                - message: both elements name the same attribute
                  rule: self.size() < 2 || self[0].attributeName != self[1].attributeName
              localSecondaryIndexes:
                description: Local secondary indexes. Cannot be changed.
                items:
                  description: A local secondary index.
                  properties:
                    indexName:
                      description: Name of the index.
                      maxLength: 255
                      minLength: 3
                      pattern: ^[a-zA-Z0-9_.-]+$
                      type: string
                    keySchema:
                      description: Key of the index.
                      items:
                        description: One part of a primary key.
                        properties:
                          attributeName:
                            description: Name of the attribute.
                            maxLength: 255
                            minLength: 1
                            type: string
                          keyType:
                            description: "`HASH` or `RANGE`."
                            enum:
                            - HASH
                            - RANGE
                            type: string
                        required:
                        - attributeName
                        - keyType
                        type: object
                      maxItems: 2
                      minItems: 1
                      type: array
                    projection:
                      description: The attributes that the index holds.
                      properties:
                        nonKeyAttributes:
                          description: The attributes of `INCLUDE`.
                          items:
                            type: string
                          maxItems: 100
                          type: array
                        projectionType:
                          description: "`ALL`, `KEYS_ONLY` or `INCLUDE`."
                          enum:
                          - ALL
                          - KEYS_ONLY
                          - INCLUDE
                          type: string
                      type: object
                  required:
                  - indexName
                  - keySchema
                  type: object
                maxItems: 5
                type: array
                x-kubernetes-list-map-keys:
                - indexName
                x-kubernetes-list-type: map
                x-kubernetes-validations:
                - message: Value is immutable once set
                  rule: self == oldSelf
              onDemandThroughput:
                description: Upper bounds of a table with billing mode `PAY_PER_REQUEST`.
                properties:
                  maxReadRequestUnits:
                    description: Upper bound of read request units per second; -1 for none.
                    format: int64
                    type: integer
                  maxWriteRequestUnits:
                    description: Upper bound of write request units per second; -1 for none.
                    format: int64
                    type: integer
                type: object
              provisionedThroughput:
                description: Capacity of a table with billing mode `PROVISIONED`.
                properties:
                  readCapacityUnits:
                    description: Strongly consistent reads per second, of up to 4 KB each.
                    format: int64
                    minimum: 1.0
                    type: integer
                  writeCapacityUnits:
                    description: Writes per second, of up to 1 KB each.
                    format: int64
                    minimum: 1.0
                    type: integer
                required:
                - readCapacityUnits
                - writeCapacityUnits
                type: object
              resourcePolicy:
                description: A resource policy, as a JSON document. An empty text deletes it.
                type: string
              sseSpecification:
                description: Encryption at rest.
                properties:
                  enabled:
                    description: Whether the table is encrypted with another key than the service's own.
                    type: boolean
                  kmsMasterKeyID:
                    description: ARN, id or alias of the key.
                    type: string
                  kmsMasterKeyRef:
                    description: The key as a Kubernetes object. Not supported.
                    properties:
                      from:
                        description: The object that is referred to.
                        properties:
                          name:
                            description: Name of the object.
                            type: string
                          namespace:
                            description: "Namespace of the object. Absent: the same namespace."
                            type: string
                        type: object
                    type: object
                  sseType:
                    description: "`AES256` or `KMS`."
                    enum:
                    - AES256
                    - KMS
                    type: string
                type: object
              stator:
                description: Fields that ACK does not have.
                properties:
                  access:
                    description: The service accounts that may use the table. Their pods need the annotation `stator.dev/identity`. Removing an entry revokes it.
                    items:
                      description: What the pods of one service account may do with a table.
                      properties:
                        level:
                          description: |-
                            `read`: items, indexes and the stream. `write`: also put, update and delete items. `undo`: also read the earlier
                            versions of items, for `stator history` and `stator undo`.
                          enum:
                          - read
                          - write
                          - undo
                          type: string
                        serviceAccount:
                          description: A service account of this namespace.
                          maxLength: 253
                          minLength: 1
                          pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                          type: string
                      required:
                      - level
                      - serviceAccount
                      type: object
                    maxItems: 100
                    type: array
                    x-kubernetes-list-map-keys:
                    - serviceAccount
                    x-kubernetes-list-type: map
                  merge:
                    description: Allows `tableReplicas` to join tables that both have items. For each key, the later write wins.
                    type: boolean
                  restore:
                    description: What the operator restores when it creates the table. For a table that this object manages already it means nothing.
                    properties:
                      backup:
                        description: A `Backup` object of this namespace.
                        maxLength: 253
                        minLength: 1
                        type: string
                      backupARN:
                        description: The ARN of a backup in the same storage cluster. It needs no `Backup` object, and its table may be deleted.
                        maxLength: 1024
                        pattern: ^arn:[^/\s]+/[^/\s]+/backup/[^/\s]+$
                        type: string
                      location:
                        description: |-
                          URL of a folder with a backup, such as `status.stator.location` of a `Backup`, or of the folder with a table's changes. The
                          storage cluster must be able to read it.
                        maxLength: 1024
                        minLength: 8
                        pattern: ^(s3|gs|az|file)://[^\s]+$
                        type: string
                      restoreDateTime:
                        description: "The second to which the table returns. Absent: the latest one."
                        format: date-time
                        type: string
                      sourceTableName:
                        description: A table of the same storage cluster with point-in-time recovery.
                        maxLength: 255
                        minLength: 3
                        pattern: ^[a-zA-Z0-9_.-]+$
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: "restore: exactly one of backup, backupARN, location and sourceTableName must be given"
                      rule: "[has(self.backup), has(self.backupARN), has(self.location), has(self.sourceTableName)].filter(f, f).size() == 1"
                    - fieldPath: .restoreDateTime
                      message: "restoreDateTime: a backup is a single point in time; use sourceTableName, or the location of a table's changes"
                      rule: "!((has(self.backup) || has(self.backupARN)) && has(self.restoreDateTime))"
                  storageCluster:
                    description: |-
                      The `StorageCluster` that holds the table: `NAME` in this namespace, or `NAMESPACE/NAME` as its guest. Cannot be changed.
                      Absent: `default`.
                    maxLength: 104
                    minLength: 1
                    pattern: ^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z]([-a-z0-9]{0,38}[a-z0-9])?$
                    type: string
                type: object
              streamSpecification:
                description: The change stream.
                properties:
                  resourcePolicy:
                    description: A resource policy for the stream, as a JSON document. An empty text deletes it.
                    type: string
                  streamEnabled:
                    description: Whether it is on.
                    type: boolean
                  streamViewType:
                    description: What a record of the stream holds.
                    enum:
                    - NEW_IMAGE
                    - OLD_IMAGE
                    - NEW_AND_OLD_IMAGES
                    - KEYS_ONLY
                    type: string
                type: object
              tableClass:
                description: "`STANDARD` (the default) or `STANDARD_INFREQUENT_ACCESS`."
                enum:
                - STANDARD
                - STANDARD_INFREQUENT_ACCESS
                type: string
              tableName:
                description: Name of the table in the DynamoDB API, 3 to 255 of a-z, A-Z, 0-9, `_`, `.`, `-`. Cannot be changed.
                maxLength: 255
                minLength: 3
                pattern: ^[a-zA-Z0-9_.-]+$
                type: string
              tableReplicas:
                description: |-
                  Replicas in other Regions. Each needs its own `Table` that lists this Region. Only `regionName` is supported. Emptying the list
                  detaches the local replica.
                items:
                  description: A replica in another Region.
                  properties:
                    globalSecondaryIndexes:
                      description: Settings of the replica's global secondary indexes.
                      items:
                        description: An index of a replica.
                        properties:
                          indexName:
                            description: Name of the index.
                            type: string
                          provisionedThroughputOverride:
                            description: Read capacity of the replica, if it differs from the table's.
                            properties:
                              readCapacityUnits:
                                description: Strongly consistent reads per second, of up to 4 KB each.
                                format: int64
                                minimum: 1.0
                                type: integer
                            type: object
                        type: object
                      maxItems: 20
                      type: array
                    kmsMasterKeyID:
                      description: ARN of the key.
                      type: string
                    provisionedThroughputOverride:
                      description: Read capacity of the replica, if it differs from the table's.
                      properties:
                        readCapacityUnits:
                          description: Strongly consistent reads per second, of up to 4 KB each.
                          format: int64
                          minimum: 1.0
                          type: integer
                      type: object
                    regionName:
                      description: Name of the Region.
                      type: string
                    tableClassOverride:
                      description: Class of the replica, if it differs from the table's.
                      enum:
                      - STANDARD
                      - STANDARD_INFREQUENT_ACCESS
                      type: string
                  type: object
                maxItems: 50
                type: array
              tags:
                description: Tags.
                items:
                  description: A tag.
                  properties:
                    key:
                      description: Name of the tag.
                      maxLength: 128
                      minLength: 1
                      type: string
                    value:
                      description: Value of the tag.
                      maxLength: 256
                      type: string
                  type: object
                maxItems: 50
                type: array
              timeToLive:
                description: The attribute that holds the time at which an item expires.
                properties:
                  attributeName:
                    description: The attribute that holds the time, in seconds since 1970.
                    type: string
                  enabled:
                    description: Whether it is on.
                    type: boolean
                type: object
              vectorIndexes:
                description: Vector indexes, matched by name. They need `PAY_PER_REQUEST`. The operator deletes an index that is removed from this list.
                items:
                  description: An index for similarity search.
                  properties:
                    dimensions:
                      description: The length of every vector.
                      format: int32
                      maximum: 4096.0
                      minimum: 1.0
                      type: integer
                    distanceFunction:
                      description: "`COSINE`, `EUCLIDEAN` or `DOT_PRODUCT`."
                      enum:
                      - COSINE
                      - EUCLIDEAN
                      - DOT_PRODUCT
                      type: string
                    indexName:
                      description: Name of the index.
                      maxLength: 255
                      minLength: 3
                      pattern: ^[a-zA-Z0-9_.-]+$
                      type: string
                    projection:
                      description: The attributes that a search can return.
                      properties:
                        nonKeyAttributes:
                          description: The attributes of `INCLUDE`.
                          items:
                            type: string
                          maxItems: 100
                          type: array
                        projectionType:
                          description: "`ALL`, `KEYS_ONLY` or `INCLUDE`."
                          enum:
                          - ALL
                          - KEYS_ONLY
                          - INCLUDE
                          type: string
                      type: object
                    searchSchema:
                      description: The attributes that a search condition can name. Each must be in `attributeDefinitions`.
                      items:
                        description: One attribute of a search schema.
                        properties:
                          attributeName:
                            description: Name of the attribute.
                            maxLength: 255
                            minLength: 1
                            type: string
                          searchSchemaElementType:
                            description: "`HASH`, which every search must name, or `INLINE_FILTER`."
                            enum:
                            - HASH
                            - INLINE_FILTER
                            type: string
                        required:
                        - attributeName
                        - searchSchemaElementType
                        type: object
                      maxItems: 19
                      minItems: 1
                      type: array
                      x-kubernetes-list-map-keys:
                      - attributeName
                      x-kubernetes-list-type: map
                    vectorAttribute:
                      description: The attribute that holds the vector, as a list of numbers. It is not in `attributeDefinitions`.
                      properties:
                        attributeName:
                          description: Name of the attribute.
                          maxLength: 255
                          minLength: 1
                          type: string
                      required:
                      - attributeName
                      type: object
                  required:
                  - dimensions
                  - distanceFunction
                  - indexName
                  - projection
                  - vectorAttribute
                  type: object
                maxItems: 5
                type: array
                x-kubernetes-list-map-keys:
                - indexName
                x-kubernetes-list-type: map
              warmThroughput:
                description: Throughput that the table serves at once, before it has scaled up. It can only be raised.
                properties:
                  readUnitsPerSecond:
                    description: Read units per second.
                    format: int64
                    minimum: 1.0
                    type: integer
                  writeUnitsPerSecond:
                    description: Write units per second.
                    format: int64
                    minimum: 1.0
                    type: integer
                type: object
            required:
            - attributeDefinitions
            - keySchema
            - tableName
            type: object
            x-kubernetes-validations:
            - fieldPath: .tableName
              message: "tableName: value is immutable once set"
              rule: self.tableName == oldSelf.tableName
            - fieldPath: .stator
              message: "stator.storageCluster: a table cannot move to another storage cluster"
              rule: "(has(self.stator) && has(self.stator.storageCluster) ? self.stator.storageCluster : 'default') == (has(oldSelf.stator) && has(oldSelf.stator.storageCluster) ? oldSelf.stator.storageCluster : 'default')"
            - fieldPath: .attributeDefinitions
              message: "attributeDefinitions: every attribute of keySchema must be defined"
              rule: self.keySchema.all(k, self.attributeDefinitions.exists(d, d.attributeName == k.attributeName))
            - fieldPath: .attributeDefinitions
              message: "attributeDefinitions: every key attribute of globalSecondaryIndexes must be defined"
              rule: "!has(self.globalSecondaryIndexes) || self.globalSecondaryIndexes.all(i, i.keySchema.all(k, self.attributeDefinitions.exists(d, d.attributeName == k.attributeName)))"
            - fieldPath: .attributeDefinitions
              message: "attributeDefinitions: every key attribute of localSecondaryIndexes must be defined"
              rule: "!has(self.localSecondaryIndexes) || self.localSecondaryIndexes.all(i, i.keySchema.all(k, self.attributeDefinitions.exists(d, d.attributeName == k.attributeName)))"
            - fieldPath: .attributeDefinitions
              message: "attributeDefinitions: only attributes that are part of the key schema of the table or of an index may be defined"
              rule: self.attributeDefinitions.all(d, self.keySchema.exists(k, k.attributeName == d.attributeName) || (has(self.globalSecondaryIndexes) && self.globalSecondaryIndexes.exists(i, i.keySchema.exists(k, k.attributeName == d.attributeName))) || (has(self.vectorIndexes) && self.vectorIndexes.exists(i, has(i.searchSchema))) || (has(self.localSecondaryIndexes) && self.localSecondaryIndexes.exists(i, i.keySchema.exists(k, k.attributeName == d.attributeName))))
            - fieldPath: .provisionedThroughput
              message: "provisionedThroughput: required unless billingMode is PAY_PER_REQUEST (the default is PROVISIONED)"
              optionalOldSelf: true
              rule: oldSelf.hasValue() || has(self.provisionedThroughput) || (has(self.billingMode) && self.billingMode == 'PAY_PER_REQUEST')
            - fieldPath: .provisionedThroughput
              message: "provisionedThroughput: must be absent when billingMode is PAY_PER_REQUEST"
              rule: "!(has(self.provisionedThroughput) && has(self.billingMode) && self.billingMode == 'PAY_PER_REQUEST')"
            - fieldPath: .onDemandThroughput
              message: "onDemandThroughput: only with billingMode PAY_PER_REQUEST"
              rule: "!(has(self.onDemandThroughput) && has(self.billingMode) && self.billingMode == 'PROVISIONED')"
            - fieldPath: .autoScaling
              message: "autoScaling: must be absent when billingMode is PAY_PER_REQUEST"
              rule: "!(has(self.autoScaling) && has(self.billingMode) && self.billingMode == 'PAY_PER_REQUEST')"
            - fieldPath: .localSecondaryIndexes
              message: "localSecondaryIndexes: the table needs a sort key (keyType RANGE)"
              rule: "!has(self.localSecondaryIndexes) || self.localSecondaryIndexes.size() == 0 || self.keySchema.size() == 2"
            - fieldPath: .vectorIndexes
              message: "vectorIndexes: only with billingMode PAY_PER_REQUEST"
              rule: "!has(self.vectorIndexes) || self.vectorIndexes.size() == 0 || !has(self.provisionedThroughput)"
          status:
            default:
              observedGeneration: -1
            description: Observed state of the table.
            properties:
              ackResourceMetadata:
                description: ARN, account and Region.
                properties:
                  arn:
                    description: The Amazon Resource Name.
                    type: string
                  ownerAccountID:
                    description: The account, 12 digits.
                    type: string
                  partition:
                    description: The partition of the ARN, `aws`.
                    type: string
                  region:
                    description: The Region of the storage cluster.
                    type: string
                required:
                - ownerAccountID
                - region
                type: object
              archivalSummary:
                description: Only an archived table has this.
                properties:
                  archivalBackupARN:
                    description: ARN of the backup that was taken.
                    type: string
                  archivalDateTime:
                    description: When the table was archived.
                    format: date-time
                    type: string
                  archivalReason:
                    description: Why the table was archived.
                    type: string
                type: object
              conditions:
                description: The state of the object. `kubectl wait --for=condition=Ready` waits for `Ready`.
                items:
                  description: One condition of an object, in the form that ACK and `kubectl wait` expect.
                  properties:
                    lastTransitionTime:
                      description: When `status` last changed, RFC 3339.
                      format: date-time
                      type: string
                    message:
                      description: What has happened, for people.
                      type: string
                    observedGeneration:
                      description: The generation of the spec that this condition was written for.
                      format: int64
                      type: integer
                    reason:
                      description: One word for the reason, for programs.
                      type: string
                    status:
                      description: "`True`, `False` or `Unknown`."
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Name of the condition, such as `Ready`, `Available` or `Degraded`.
                      type: string
                  required:
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              creationDateTime:
                description: When the table was created.
                format: date-time
                type: string
              globalSecondaryIndexesDescriptions:
                description: Global secondary indexes.
                items:
                  description: A global secondary index.
                  properties:
                    backfilling:
                      description: Whether the index is being filled from the table.
                      type: boolean
                    indexARN:
                      description: ARN of the index.
                      type: string
                    indexName:
                      description: Name of the index.
                      type: string
                    indexSizeBytes:
                      description: Size in bytes, rounded down to two digits.
                      format: int64
                      type: integer
                    indexStatus:
                      description: "`CREATING`, `UPDATING`, `DELETING` or `ACTIVE`."
                      type: string
                    itemCount:
                      description: Number of entries, rounded down to two digits.
                      format: int64
                      type: integer
                    keySchema:
                      description: Key of the index.
                      items:
                        description: One part of a primary key.
                        properties:
                          attributeName:
                            description: Name of the attribute.
                            maxLength: 255
                            minLength: 1
                            type: string
                          keyType:
                            description: "`HASH` or `RANGE`."
                            enum:
                            - HASH
                            - RANGE
                            type: string
                        required:
                        - attributeName
                        - keyType
                        type: object
                      type: array
                    onDemandThroughput:
                      description: Upper bounds of the index's on-demand capacity.
                      properties:
                        maxReadRequestUnits:
                          description: Upper bound of read request units per second; -1 for none.
                          format: int64
                          type: integer
                        maxWriteRequestUnits:
                          description: Upper bound of write request units per second; -1 for none.
                          format: int64
                          type: integer
                      type: object
                    projection:
                      description: The attributes that the index holds.
                      properties:
                        nonKeyAttributes:
                          description: The attributes of `INCLUDE`.
                          items:
                            type: string
                          maxItems: 100
                          type: array
                        projectionType:
                          description: "`ALL`, `KEYS_ONLY` or `INCLUDE`."
                          enum:
                          - ALL
                          - KEYS_ONLY
                          - INCLUDE
                          type: string
                      type: object
                    provisionedThroughput:
                      description: Provisioned capacity of the index.
                      properties:
                        lastDecreaseDateTime:
                          description: When capacity was last decreased.
                          format: date-time
                          type: string
                        lastIncreaseDateTime:
                          description: When capacity was last increased.
                          format: date-time
                          type: string
                        numberOfDecreasesToday:
                          description: Number of decreases on this UTC day.
                          format: int64
                          type: integer
                        readCapacityUnits:
                          description: Read capacity units.
                          format: int64
                          type: integer
                        writeCapacityUnits:
                          description: Write capacity units.
                          format: int64
                          type: integer
                      type: object
                  type: object
                type: array
              globalTableVersion:
                description: Version of global tables.
                type: string
              itemCount:
                description: Number of items, rounded down to two digits. Absent while the database does not answer.
                format: int64
                type: integer
              latestStreamARN:
                description: ARN of the newest stream.
                type: string
              latestStreamLabel:
                description: Label of the newest stream, an ISO 8601 time.
                type: string
              observedGeneration:
                description: The generation of the spec that the operator has seen when it wrote this status.
                format: int64
                type: integer
              replicas:
                description: Replicas in other Regions.
                items:
                  description: A replica in another Region.
                  properties:
                    globalSecondaryIndexes:
                      description: Global secondary indexes of the replica.
                      items:
                        description: An index of a replica.
                        properties:
                          indexName:
                            description: Name of the index.
                            type: string
                          provisionedThroughputOverride:
                            description: Read capacity, if it differs from the table's.
                            properties:
                              readCapacityUnits:
                                description: Strongly consistent reads per second, of up to 4 KB each.
                                format: int64
                                minimum: 1.0
                                type: integer
                            type: object
                        type: object
                      type: array
                    kmsMasterKeyID:
                      description: ARN of the key.
                      type: string
                    provisionedThroughputOverride:
                      description: Read capacity, if it differs from the table's.
                      properties:
                        readCapacityUnits:
                          description: Strongly consistent reads per second, of up to 4 KB each.
                          format: int64
                          minimum: 1.0
                          type: integer
                      type: object
                    regionName:
                      description: Name of the Region.
                      type: string
                    replicaInaccessibleDateTime:
                      description: Since when the replica cannot be reached.
                      format: date-time
                      type: string
                    replicaStatus:
                      description: Such as `CREATING` or `ACTIVE`.
                      type: string
                    replicaStatusDescription:
                      description: Details about the status.
                      type: string
                    replicaStatusPercentProgress:
                      description: Progress in percent, as a string.
                      type: string
                    replicaTableClassSummary:
                      description: Class of the replica.
                      properties:
                        lastUpdateDateTime:
                          description: When the class was last changed.
                          format: date-time
                          type: string
                        tableClass:
                          description: "`STANDARD` or `STANDARD_INFREQUENT_ACCESS`."
                          type: string
                      type: object
                  type: object
                type: array
              restoreSummary:
                description: Only a restored table has this.
                properties:
                  restoreDateTime:
                    description: The moment whose data was restored.
                    format: date-time
                    type: string
                  restoreInProgress:
                    description: Whether the restore is still running.
                    type: boolean
                  sourceBackupARN:
                    description: ARN of the backup that was restored.
                    type: string
                  sourceTableARN:
                    description: ARN of the table that was restored.
                    type: string
                type: object
              stator:
                description: Fields that ACK does not have.
                properties:
                  hasGrants:
                    description: Whether the table has grants, or had some whose revocation does not hold yet.
                    type: boolean
                  ignoredRestore:
                    description: A `spec.stator.restore` that came too late and had no effect.
                    type: string
                  keyName:
                    description: The key of `sseSpecification`, by the name that the operator last applied.
                    type: string
                  lostTable:
                    description: The table that has vanished, while the condition `DataLost` is true.
                    properties:
                      backupARN:
                        description: The newest backup of a table with this name.
                        type: string
                      backupCreationDateTime:
                        description: When that backup was made.
                        format: date-time
                        type: string
                      noticedAt:
                        description: When the operator noticed the loss.
                        format: date-time
                        type: string
                      replaced:
                        description: Whether the operator has put a new table in its place.
                        type: boolean
                      tableID:
                        description: Its id. Set the annotation `stator.dev/accept-loss` to it to end the condition.
                        type: string
                    required:
                    - noticedAt
                    - replaced
                    - tableID
                    type: object
                  managedFields:
                    description: The optional fields that the manifest has.
                    items:
                      type: string
                    type: array
                  recovery:
                    description: The span to which the table can be restored. It is at most an hour old; DescribeContinuousBackups tells the present one.
                    properties:
                      earliestRestorableDateTime:
                        description: The earliest second.
                        format: date-time
                        type: string
                      latestRestorableDateTime:
                        description: The latest second.
                        format: date-time
                        type: string
                      recoveryPeriodInDays:
                        description: For how many days changes are kept.
                        format: int64
                        type: integer
                    type: object
                  recoveryPoint:
                    description: "How far the latest restorable time lies back: `<5m`, `<1h`, `<1d` or `>1d`. `off` without point-in-time recovery."
                    type: string
                  remainingFields:
                    description: The fields that were removed from the manifest, and whose settings still differ from their defaults.
                    items:
                      type: string
                    type: array
                  replication:
                    description: The state of `spec.tableReplicas`.
                    properties:
                      appliedRegions:
                        description: The other Regions in the manifest when the operator last applied it. The operator does not add them a second time.
                        items:
                          type: string
                        type: array
                      pairedRegions:
                        description: Those of them that the cluster has been paired with. The operator does not restore a pairing that somebody removed.
                        items:
                          type: string
                        type: array
                      peers:
                        description: How the changes of each other Region arrive. Absent while that is unknown.
                        items:
                          description: Replication from another Region.
                          properties:
                            lagSeconds:
                              description: How far the local replica is behind, rounded down to one significant digit.
                              format: int64
                              type: integer
                            lastContactSeconds:
                              description: Time since the Region last answered, rounded in the same way. It is 0 below ten seconds.
                              format: int64
                              type: integer
                            problem:
                              description: What is wrong, and the remedy.
                              type: string
                            regionName:
                              description: Name of the Region.
                              type: string
                            state:
                              description: "`Active`, `CatchingUp`, `Creating`, `Repairing`, `WaitingForPeer`, `Unreachable`, `Stopped` or `Unknown`."
                              type: string
                          required:
                          - regionName
                          - state
                          type: object
                        type: array
                      regionName:
                        description: The Region of that cluster.
                        type: string
                      storageCluster:
                        description: The `StorageCluster` that holds the replica.
                        type: string
                    required:
                    - regionName
                    - storageCluster
                    type: object
                  restore:
                    description: What the table was restored from.
                    properties:
                      completedAt:
                        description: When the operator saw that all data was there.
                        format: date-time
                        type: string
                      items:
                        description: Number of items that were restored.
                        format: int64
                        type: integer
                      requestedAt:
                        description: When the operator asked for it.
                        format: date-time
                        type: string
                      source:
                        description: The backup, the location or the table, and the time.
                        type: string
                    required:
                    - requestedAt
                    - source
                    type: object
                  sharedSettings:
                    additionalProperties:
                      type: string
                    description: Hashes of the settings that Regions share, as last applied from this manifest. Only an edited one overrides another Region.
                    type: object
                  size:
                    description: "`tableSizeBytes` with a unit."
                    type: string
                  storageCluster:
                    description: The `StorageCluster` that holds the table.
                    type: string
                required:
                - storageCluster
                type: object
              tableID:
                description: Id of the table, a UUID. A table that is deleted and created again gets another one.
                type: string
              tableSizeBytes:
                description: Size in bytes, rounded down to two digits. Absent while the database does not answer.
                format: int64
                type: integer
              tableStatus:
                description: Such as `CREATING`, `UPDATING`, `DELETING` or `ACTIVE`.
                type: string
            type: object
        title: Table
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.attributeDefinitions
          message: "attributeDefinitions: the type of a key attribute of the table cannot change"
          rule: "!has(self.spec) || !has(oldSelf.spec) || !has(oldSelf.status) || !has(oldSelf.status.conditions) || !oldSelf.status.conditions.exists(c, c.type == 'Ready' && c.status == 'True') || self.spec.keySchema.all(k, ['S', 'N', 'B'].all(t, self.spec.attributeDefinitions.exists(d, d.attributeName == k.attributeName && d.attributeType == t) == oldSelf.spec.attributeDefinitions.exists(d, d.attributeName == k.attributeName && d.attributeType == t)))"
    served: true
    storage: true
    subresources:
      status: {}
