# Generated from operator/resources/src/crd by `cargo run --bin crdgen`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
    stator.dev/schema-release: "6000"
  name: backups.stator.dev
spec:
  group: stator.dev
  names:
    categories:
    - stator
    kind: Backup
    plural: backups
    shortNames:
    - ddbbackup
    singular: backup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.tableName
      name: Table
      type: string
    - jsonPath: .status.backupStatus
      name: Status
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .status.stator.verifiedAt
      name: Verified
      type: date
    - jsonPath: .status.stator.copiedAt
      name: Copied
      type: date
    - jsonPath: .status.ackResourceMetadata.arn
      name: ARN
      priority: 1
      type: string
    - jsonPath: .status.backupSizeBytes
      name: Size
      priority: 1
      type: integer
    - jsonPath: .status.backupType
      name: Type
      priority: 1
      type: string
    - jsonPath: .status.stator.location
      name: Location
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A backup of a table. Field names are those of ACK's dynamodb.services.k8s.aws/v1alpha1 Backup.
        properties:
          spec:
            description: A backup of a table.
            properties:
              backupName:
                description: Name of the backup. Several backups may have the same.
                maxLength: 255
                minLength: 3
                pattern: ^[a-zA-Z0-9_.-]+$
                type: string
              stator:
                description: Fields that ACK does not have.
                properties:
                  storageCluster:
                    description: |-
                      The `StorageCluster` that holds the table, as `NAME` or `NAMESPACE/NAME`. Absent: that of the `Table` object with this
                      `tableName`, and `default` if there is none.
                    maxLength: 104
                    minLength: 1
                    pattern: ^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z]([-a-z0-9]{0,38}[a-z0-9])?$
                    type: string
                  verify:
                    description: Restore the backup into a table of its own for a check, and delete that table again. It can be asked for at any time.
                    type: boolean
                type: object
              tableName:
                description: Name or ARN of the table.
                maxLength: 1024
                minLength: 1
                type: string
            required:
            - backupName
            - tableName
            type: object
            x-kubernetes-validations:
            - message: a backup cannot be changed
              rule: self.backupName == oldSelf.backupName && self.tableName == oldSelf.tableName
            - fieldPath: .stator
              message: "stator.storageCluster: a backup cannot be changed"
              rule: "(has(self.stator) && has(self.stator.storageCluster) ? self.stator.storageCluster : '') == (has(oldSelf.stator) && has(oldSelf.stator.storageCluster) ? oldSelf.stator.storageCluster : '')"
          status:
            default:
              observedGeneration: -1
            description: Observed state of the backup.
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
              backupCreationDateTime:
                description: When the backup was created.
                format: date-time
                type: string
              backupExpiryDateTime:
                description: When the backup is deleted. Only backups of type `SYSTEM` have this.
                format: date-time
                type: string
              backupSizeBytes:
                description: Size in bytes.
                format: int64
                type: integer
              backupStatus:
                description: "`CREATING`, `AVAILABLE` or `DELETED`."
                type: string
              backupType:
                description: "`USER`, `SYSTEM` or `AWS_BACKUP`."
                type: string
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
              observedGeneration:
                description: The generation of the spec that the operator has seen when it wrote this status.
                format: int64
                type: integer
              stator:
                description: Fields that ACK does not have.
                properties:
                  copiedAt:
                    description: When the backup was copied into the second store. Absent while it is not there.
                    format: date-time
                    type: string
                  copyLocation:
                    description: URL of the folder of the copy. It can be used like `location`.
                    type: string
                  location:
                    description: URL of the folder with all files of the backup. It can be copied, and named in `spec.stator.restore` of a `Table`.
                    type: string
                  requestedAt:
                    description: |-
                      When the operator asked for a backup that the database has not answered for yet. The next operator looks whether the backup
                      exists, before it asks again.
                    format: date-time
                    type: string
                  storageCluster:
                    description: The `StorageCluster` that has made the backup.
                    type: string
                  verification:
                    description: The check of the backup that is under way, or that has found something wrong.
                    properties:
                      problem:
                        description: What is wrong with the backup.
                        type: string
                      step:
                        description: "`Requested`, `Restoring`, `Compared` or `Done`."
                        type: string
                      tableName:
                        description: The table, which the operator deletes afterwards.
                        type: string
                    required:
                    - step
                    - tableName
                    type: object
                  verifiedAt:
                    description: When the backup was last restored and found to be whole.
                    format: date-time
                    type: string
                type: object
            type: object
        required:
        - spec
        title: Backup
        type: object
    served: true
    storage: true
    subresources:
      status: {}
