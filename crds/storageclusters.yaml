# Generated from operator/resources/src/crd by `cargo run --bin crdgen`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
    stator.dev/schema-release: "6000"
  name: storageclusters.stator.dev
spec:
  group: stator.dev
  names:
    categories:
    - stator
    kind: StorageCluster
    plural: storageclusters
    shortNames:
    - ddbcluster
    singular: storagecluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.nodes
      name: Nodes
      type: integer
    - jsonPath: .status.readyNodes
      name: Ready-Nodes
      type: integer
    - jsonPath: .status.updatedNodes
      name: Updated
      type: integer
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .status.diskUsedPercent
      name: Disk-%
      type: integer
    - jsonPath: .status.admittedGuests
      name: Guests
      type: integer
    - jsonPath: .status.archiveAge
      name: Archive
      type: string
    - jsonPath: .status.unprotectedTables.count
      name: Unprotected
      type: integer
    - jsonPath: .status.image
      name: Image
      priority: 1
      type: string
    - jsonPath: .status.endpoint
      name: Endpoint
      priority: 1
      type: string
    - jsonPath: .status.clusterId
      name: Cluster-Id
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A replicated database that holds the tables of one account in one Region.
        properties:
          spec:
            description: Desired state of a storage cluster.
            properties:
              accountId:
                default: "000000000000"
                description: Account number in ARNs, 12 digits. Fixed at creation.
                pattern: ^[0-9]{12}$
                type: string
                x-kubernetes-validations:
                - message: accountId is fixed at creation
                  rule: self == oldSelf
              affinity:
                description: Further rules for the placement of the pods, as in a pod. The operator's own rules stay.
                properties:
                  nodeAffinity:
                    description: Schedules the pods by the labels of Kubernetes nodes.
                    properties:
                      preferredDuringSchedulingIgnoredDuringExecution:
                        description: The scheduler prefers Kubernetes nodes that match these terms.
                        items:
                          description: A preference for Kubernetes nodes.
                          properties:
                            preference:
                              description: The term that a preferred Kubernetes node matches.
                              properties:
                                matchExpressions:
                                  description: The labels must meet all these requirements.
                                  items:
                                    description: A condition on one label.
                                    properties:
                                      key:
                                        description: The key of the label.
                                        type: string
                                      operator:
                                        description: How the label is compared with the values. `Gt` and `Lt` are only for Kubernetes nodes.
                                        enum:
                                        - In
                                        - NotIn
                                        - Exists
                                        - DoesNotExist
                                        - Gt
                                        - Lt
                                        type: string
                                      values:
                                        description: The values to compare with.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  minItems: 1
                                  type: array
                              required:
                              - matchExpressions
                              type: object
                            weight:
                              description: The weight of this preference.
                              format: int32
                              maximum: 100.0
                              minimum: 1.0
                              type: integer
                          required:
                          - preference
                          - weight
                          type: object
                        type: array
                      requiredDuringSchedulingIgnoredDuringExecution:
                        description: The pods run only on Kubernetes nodes that match this selector.
                        properties:
                          nodeSelectorTerms:
                            description: A Kubernetes node must match at least one of these terms.
                            items:
                              description: Conditions on the labels of a Kubernetes node.
                              properties:
                                matchExpressions:
                                  description: The labels must meet all these requirements.
                                  items:
                                    description: A condition on one label.
                                    properties:
                                      key:
                                        description: The key of the label.
                                        type: string
                                      operator:
                                        description: How the label is compared with the values. `Gt` and `Lt` are only for Kubernetes nodes.
                                        enum:
                                        - In
                                        - NotIn
                                        - Exists
                                        - DoesNotExist
                                        - Gt
                                        - Lt
                                        type: string
                                      values:
                                        description: The values to compare with.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  minItems: 1
                                  type: array
                              required:
                              - matchExpressions
                              type: object
                            minItems: 1
                            type: array
                        required:
                        - nodeSelectorTerms
                        type: object
                    type: object
                  podAffinity:
                    description: Schedules the pods in the same topology domain as other pods.
                    properties:
                      preferredDuringSchedulingIgnoredDuringExecution:
                        description: The scheduler prefers Kubernetes nodes that satisfy these terms.
                        items:
                          description: A preference about other pods.
                          properties:
                            podAffinityTerm:
                              description: The term that a preferred Kubernetes node satisfies.
                              properties:
                                labelSelector:
                                  description: Selects the other pods.
                                  properties:
                                    matchExpressions:
                                      description: Requirements that a pod's labels must meet.
                                      items:
                                        description: A condition on one label.
                                        properties:
                                          key:
                                            description: The key of the label.
                                            type: string
                                          operator:
                                            description: How the label is compared with the values. `Gt` and `Lt` are only for Kubernetes nodes.
                                            enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                            - Gt
                                            - Lt
                                            type: string
                                          values:
                                            description: The values to compare with.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: Labels that a pod must have.
                                      type: object
                                  type: object
                                namespaces:
                                  description: "The namespaces of the other pods. Absent: the namespace of this object."
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  description: Kubernetes nodes with the same value of this label form one topology domain.
                                  minLength: 1
                                  type: string
                              required:
                              - labelSelector
                              - topologyKey
                              type: object
                            weight:
                              description: The weight of this preference.
                              format: int32
                              maximum: 100.0
                              minimum: 1.0
                              type: integer
                          required:
                          - podAffinityTerm
                          - weight
                          type: object
                        type: array
                      requiredDuringSchedulingIgnoredDuringExecution:
                        description: The pods run only on Kubernetes nodes that satisfy all these terms.
                        items:
                          description: A set of other pods, and the label that defines topology domains.
                          properties:
                            labelSelector:
                              description: Selects the other pods.
                              properties:
                                matchExpressions:
                                  description: Requirements that a pod's labels must meet.
                                  items:
                                    description: A condition on one label.
                                    properties:
                                      key:
                                        description: The key of the label.
                                        type: string
                                      operator:
                                        description: How the label is compared with the values. `Gt` and `Lt` are only for Kubernetes nodes.
                                        enum:
                                        - In
                                        - NotIn
                                        - Exists
                                        - DoesNotExist
                                        - Gt
                                        - Lt
                                        type: string
                                      values:
                                        description: The values to compare with.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                matchLabels:
                                  additionalProperties:
                                    type: string
                                  description: Labels that a pod must have.
                                  type: object
                              type: object
                            namespaces:
                              description: "The namespaces of the other pods. Absent: the namespace of this object."
                              items:
                                type: string
                              type: array
                            topologyKey:
                              description: Kubernetes nodes with the same value of this label form one topology domain.
                              minLength: 1
                              type: string
                          required:
                          - labelSelector
                          - topologyKey
                          type: object
                        type: array
                    type: object
                  podAntiAffinity:
                    description: Schedules the pods in another topology domain than other pods.
                    properties:
                      preferredDuringSchedulingIgnoredDuringExecution:
                        description: The scheduler prefers Kubernetes nodes that satisfy these terms.
                        items:
                          description: A preference about other pods.
                          properties:
                            podAffinityTerm:
                              description: The term that a preferred Kubernetes node satisfies.
                              properties:
                                labelSelector:
                                  description: Selects the other pods.
                                  properties:
                                    matchExpressions:
                                      description: Requirements that a pod's labels must meet.
                                      items:
                                        description: A condition on one label.
                                        properties:
                                          key:
                                            description: The key of the label.
                                            type: string
                                          operator:
                                            description: How the label is compared with the values. `Gt` and `Lt` are only for Kubernetes nodes.
                                            enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                            - Gt
                                            - Lt
                                            type: string
                                          values:
                                            description: The values to compare with.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: Labels that a pod must have.
                                      type: object
                                  type: object
                                namespaces:
                                  description: "The namespaces of the other pods. Absent: the namespace of this object."
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  description: Kubernetes nodes with the same value of this label form one topology domain.
                                  minLength: 1
                                  type: string
                              required:
                              - labelSelector
                              - topologyKey
                              type: object
                            weight:
                              description: The weight of this preference.
                              format: int32
                              maximum: 100.0
                              minimum: 1.0
                              type: integer
                          required:
                          - podAffinityTerm
                          - weight
                          type: object
                        type: array
                      requiredDuringSchedulingIgnoredDuringExecution:
                        description: The pods run only on Kubernetes nodes that satisfy all these terms.
                        items:
                          description: A set of other pods, and the label that defines topology domains.
                          properties:
                            labelSelector:
                              description: Selects the other pods.
                              properties:
                                matchExpressions:
                                  description: Requirements that a pod's labels must meet.
                                  items:
                                    description: A condition on one label.
                                    properties:
                                      key:
                                        description: The key of the label.
                                        type: string
                                      operator:
                                        description: How the label is compared with the values. `Gt` and `Lt` are only for Kubernetes nodes.
                                        enum:
                                        - In
                                        - NotIn
                                        - Exists
                                        - DoesNotExist
                                        - Gt
                                        - Lt
                                        type: string
                                      values:
                                        description: The values to compare with.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                matchLabels:
                                  additionalProperties:
                                    type: string
                                  description: Labels that a pod must have.
                                  type: object
                              type: object
                            namespaces:
                              description: "The namespaces of the other pods. Absent: the namespace of this object."
                              items:
                                type: string
                              type: array
                            topologyKey:
                              description: Kubernetes nodes with the same value of this label form one topology domain.
                              minLength: 1
                              type: string
                          required:
                          - labelSelector
                          - topologyKey
                          type: object
                        type: array
                    type: object
                type: object
              audit:
                description: "The audit log. Absent: none."
                properties:
                  dataEvents:
                    description: "The data operations to log, besides control operations and refusals. Absent: `none`."
                    enum:
                    - none
                    - writes
                    - all
                    type: string
                  destination:
                    description: "Absent, or `stdout`: the pods' logs. `store`: the backup store of a storage cluster."
                    enum:
                    - stdout
                    - store
                    type: string
                  tables:
                    description: Limits `dataEvents` to these tables.
                    items:
                      pattern: ^[a-zA-Z0-9_.-]{3,255}$
                      type: string
                    type: array
                type: object
                x-kubernetes-validations:
                - message: "tables: needs dataEvents writes or all"
                  rule: "!has(self.tables) || (has(self.dataEvents) && self.dataEvents != 'none')"
              autoscaling:
                description: "Limits within which the operator makes space when disks fill. Absent: it makes none."
                properties:
                  diskUsedPercent:
                    description: "The operator acts when so much of one disk is used, with the reserve that its node keeps free. Absent: 80."
                    format: int32
                    maximum: 95.0
                    minimum: 10.0
                    type: integer
                  maxNodesPerRack:
                    description: |-
                      The most storage nodes in each rack. The cluster keeps any number between `nodesPerRack` and this one, so lower both to make
                      nodes leave. Absent: racks keep `nodesPerRack`.
                    format: int32
                    maximum: 20.0
                    minimum: 1.0
                    type: integer
                  maxVolumeSize:
                    description: "The largest size of a volume, as a Kubernetes quantity. Absent: volumes keep `volume.size`."
                    maxLength: 30
                    pattern: ^[0-9]+(\.[0-9]+)?(Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$
                    type: string
                type: object
              backup:
                description: |-
                  Where the cluster keeps backups and the changes for point-in-time recovery. Absent: it refuses both. A change restarts one
                  node at a time.
                properties:
                  archiveIntervalSeconds:
                    description: "Seconds between two uploads of a table's changes. A lost cluster loses about this much, and each upload costs requests. Absent: 10."
                    format: int64
                    maximum: 3600.0
                    minimum: 1.0
                    type: integer
                  certificateAuthority:
                    description: The authority that has signed the service's certificate, if it is one of your own.
                    properties:
                      configMapName:
                        description: A ConfigMap of this namespace.
                        maxLength: 253
                        minLength: 1
                        type: string
                      key:
                        default: ca.crt
                        description: Its member.
                        maxLength: 253
                        minLength: 1
                        type: string
                      secretName:
                        description: A Secret of this namespace.
                        maxLength: 253
                        minLength: 1
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: exactly one of secretName and configMapName must be given
                      rule: has(self.secretName) != has(self.configMapName)
                  copyTo:
                    description: A second store. Every backup is copied there when it is complete.
                    properties:
                      certificateAuthority:
                        description: The authority that has signed the service's certificate, if it is one of your own.
                        properties:
                          configMapName:
                            description: A ConfigMap of this namespace.
                            maxLength: 253
                            minLength: 1
                            type: string
                          key:
                            default: ca.crt
                            description: Its member.
                            maxLength: 253
                            minLength: 1
                            type: string
                          secretName:
                            description: A Secret of this namespace.
                            maxLength: 253
                            minLength: 1
                            type: string
                        type: object
                        x-kubernetes-validations:
                        - message: exactly one of secretName and configMapName must be given
                          rule: has(self.secretName) != has(self.configMapName)
                      destination:
                        description: |-
                          `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX`, or `file:///backup-copies` for the volume that
                          `volumeClaimName` names, with a folder in it if you like. It must lie apart from the first destination, also by its URL.
                        maxLength: 1024
                        pattern: ^((s3|gs|az)://[^/?#\s]+|file:///backup-copies)(/[^?#\s]*)?$
                        type: string
                      endpoint:
                        description: URL of the service, if it is not Amazon's, Google's or Azure's own.
                        maxLength: 1024
                        pattern: ^https?://[^\s]+$
                        type: string
                      keepDeletedDays:
                        description: "Days for which a copy stays after its backup was deleted. Absent: 7."
                        format: int64
                        maximum: 3650.0
                        minimum: 0.0
                        type: integer
                      kmsKeyID:
                        description: The key for `aws:kms` and `aws:kms:dsse`.
                        maxLength: 2048
                        minLength: 1
                        type: string
                      options:
                        additionalProperties:
                          type: string
                        description: Further options of the storage nodes' `--backup-copy-option`. They are no secrets.
                        type: object
                      pathStyle:
                        description: |-
                          `true`: the bucket is in the path of URLs. `false`: it is in the host name, and also in that of `endpoint`. Absent: `true` with
                          an `endpoint` or a dot in the name of the bucket, otherwise `false`.
                        type: boolean
                      region:
                        description: Region of the bucket.
                        maxLength: 64
                        minLength: 1
                        type: string
                      secretName:
                        description: "Secret of this namespace with the credentials of this store. Absent: the identity of the pods."
                        maxLength: 253
                        minLength: 1
                        type: string
                      serverSideEncryption:
                        description: "How the service encrypts the files. Absent: as the bucket says."
                        enum:
                        - AES256
                        - aws:kms
                        - aws:kms:dsse
                        type: string
                      volumeClaimName:
                        description: |-
                          PersistentVolumeClaim of this namespace for the destination `file:///backup-copies`. All storage nodes mount it, so it needs
                          the access mode ReadWriteMany. With the condition `SpreadRelaxed`, ReadWriteOnce is enough.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - destination
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .volumeClaimName
                      message: "volumeClaimName: is needed for a destination file:///backup-copies, and only for that"
                      rule: self.destination.startsWith('file:') == has(self.volumeClaimName)
                    - message: region, pathStyle, serverSideEncryption and kmsKeyID go with a destination s3://BUCKET only
                      rule: self.destination.startsWith('s3:') || !(has(self.region) || has(self.pathStyle) || has(self.serverSideEncryption) || has(self.kmsKeyID))
                    - message: a destination file:///backup-copies needs neither endpoint, secretName nor certificateAuthority
                      rule: "!self.destination.startsWith('file:') || !(has(self.endpoint) || has(self.secretName) || has(self.certificateAuthority))"
                  destination:
                    description: |-
                      `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX`, or `file:///backups` for the volume that
                      `volumeClaimName` names, with a folder in it if you like.
                    maxLength: 1024
                    pattern: ^((s3|gs|az)://[^/?#\s]+|file:///backups)(/[^?#\s]*)?$
                    type: string
                  endpoint:
                    description: URL of the service, if it is not Amazon's, Google's or Azure's own.
                    maxLength: 1024
                    pattern: ^https?://[^\s]+$
                    type: string
                  kmsKeyID:
                    description: The key for `aws:kms` and `aws:kms:dsse`.
                    maxLength: 2048
                    minLength: 1
                    type: string
                  options:
                    additionalProperties:
                      type: string
                    description: Further options of the storage nodes' `--backup-option`. They are no secrets.
                    type: object
                  pathStyle:
                    description: |-
                      `true`: the bucket is in the path of URLs. `false`: it is in the host name, and also in that of `endpoint`. Absent: `true` with
                      an `endpoint` or a dot in the name of the bucket, otherwise `false`.
                    type: boolean
                  recoveryPeriodInDays:
                    description: |-
                      Keep every change for so many days, 1 to 35, of each table that does not set point-in-time recovery itself. Absent: only the
                      tables that ask for it.
                    format: int64
                    maximum: 35.0
                    minimum: 1.0
                    type: integer
                  region:
                    description: Region of the bucket.
                    maxLength: 64
                    minLength: 1
                    type: string
                  secretName:
                    description: |-
                      Secret of this namespace with the credentials, such as `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. Storage nodes follow
                      its changes without a restart. Absent: the identity of the pods.
                    maxLength: 253
                    minLength: 1
                    type: string
                  serverSideEncryption:
                    description: "How the service encrypts the files. Absent: as the bucket says."
                    enum:
                    - AES256
                    - aws:kms
                    - aws:kms:dsse
                    type: string
                  serviceAccountName:
                    description: Service account of the storage nodes, which a cloud gives an identity.
                    maxLength: 253
                    minLength: 1
                    type: string
                  volumeClaimName:
                    description: |-
                      PersistentVolumeClaim of this namespace for the destination `file:///backups`. All storage nodes mount it, so it needs the
                      access mode ReadWriteMany. With the condition `SpreadRelaxed`, ReadWriteOnce is enough.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - destination
                type: object
                x-kubernetes-validations:
                - fieldPath: .volumeClaimName
                  message: "volumeClaimName: is needed for a destination file:///backups, and only for that"
                  rule: self.destination.startsWith('file:') == has(self.volumeClaimName)
                - message: region, pathStyle, serverSideEncryption and kmsKeyID go with a destination s3://BUCKET only
                  rule: self.destination.startsWith('s3:') || !(has(self.region) || has(self.pathStyle) || has(self.serverSideEncryption) || has(self.kmsKeyID))
                - message: a destination file:///backups needs neither endpoint, secretName nor certificateAuthority
                  rule: "!self.destination.startsWith('file:') || !(has(self.endpoint) || has(self.secretName) || has(self.certificateAuthority))"
                - fieldPath: .copyTo
                  message: "copyTo.destination: must not overlap destination"
                  rule: "!has(self.copyTo) || !((self.copyTo.destination + '/').startsWith(self.destination + '/') || (self.destination + '/').startsWith(self.copyTo.destination + '/'))"
              deletionProtectionEnabled:
                description: |-
                  Kubernetes refuses to delete this object, unless its namespace is being deleted. It needs the chart's `webhook.enabled`.
                  Absent: false.
                type: boolean
              encryption:
                description: Encrypts volumes and backups, and opens those of `restore`. It cannot be undone.
                properties:
                  certificateAuthority:
                    description: "The CA of Vault or KMS. Absent: the public ones."
                    properties:
                      configMapName:
                        description: A ConfigMap of this namespace.
                        maxLength: 253
                        minLength: 1
                        type: string
                      key:
                        default: ca.crt
                        description: Its member.
                        maxLength: 253
                        minLength: 1
                        type: string
                      secretName:
                        description: A Secret of this namespace.
                        maxLength: 253
                        minLength: 1
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: exactly one of secretName and configMapName must be given
                      rule: has(self.secretName) != has(self.configMapName)
                  kms:
                    description: AWS KMS, for the keys that tables name.
                    properties:
                      endpoint:
                        description: "URL of KMS. Absent: that of the Region."
                        pattern: ^https?://
                        type: string
                      region:
                        description: The AWS Region of the keys.
                        maxLength: 253
                        minLength: 1
                        type: string
                      secretName:
                        description: "A Secret with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. Absent: the pods' own identity at AWS."
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - region
                    type: object
                  secretName:
                    description: |-
                      Your Secret with the member `master.key`: one key a line, each 32 bytes in base64. Keep a copy outside Kubernetes. To rotate, add a
                      first line and keep the others, which older backups need.
                    maxLength: 253
                    minLength: 1
                    type: string
                  serviceAccountName:
                    description: The service account of the storage pods, with which they log in to Vault or KMS.
                    maxLength: 253
                    minLength: 1
                    type: string
                  vault:
                    description: Vault's transit engine, for the keys that tables name.
                    properties:
                      address:
                        description: URL of Vault.
                        pattern: ^https?://
                        type: string
                      authMount:
                        description: "Path of that authentication. Absent: `kubernetes`."
                        maxLength: 253
                        minLength: 1
                        type: string
                      namespace:
                        description: The Vault namespace.
                        maxLength: 253
                        minLength: 1
                        type: string
                      role:
                        description: A role of Vault's Kubernetes authentication, with the audience `vault`.
                        maxLength: 253
                        minLength: 1
                        type: string
                      tokenSecretName:
                        description: A Secret with the member `token`.
                        maxLength: 253
                        minLength: 1
                        type: string
                      transitMount:
                        description: "Path of the transit engine. Absent: `transit`."
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - address
                    type: object
                    x-kubernetes-validations:
                    - message: exactly one of tokenSecretName and role must be given
                      rule: has(self.tokenSecretName) != has(self.role)
                required:
                - secretName
                type: object
                x-kubernetes-validations:
                - message: at most one of vault and kms may be given
                  rule: "!(has(self.vault) && has(self.kms))"
              engine:
                description: The storage engine of each node. A change restarts one node at a time.
                properties:
                  cacheBytes:
                    description: "The size of the block cache. Absent: it follows the pod's memory limit."
                    format: int64
                    maximum: 1099511627776.0
                    minimum: 8388608.0
                    type: integer
                  compactionThreads:
                    description: "The threads for compactions. Absent: they follow the pod's CPU limit."
                    format: int32
                    maximum: 3.0
                    minimum: 1.0
                    type: integer
                  compressBeforeEncryption:
                    description: Compress the items of STANDARD_INFREQUENT_ACCESS tables even if they are encrypted. Their sizes then depend on their contents.
                    type: boolean
                  memtableBytes:
                    description: "The size of each of the three memtables. Absent: it follows the pod's memory limit."
                    format: int32
                    maximum: 134217728.0
                    minimum: 4194304.0
                    type: integer
                type: object
              env:
                description: Further environment variables, as in a container. They override other variables, but not the flags that the operator sets.
                items:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                type: array
              guests:
                description: Other namespaces that keep tables here. Removing one revokes its grants, and keeps its tables.
                items:
                  description: A namespace whose Tables, Backups, Roles, AccessKeys and pods may name the cluster as `NAMESPACE/NAME`.
                  properties:
                    adoptTables:
                      description: |-
                        Gives the namespace the tables with this prefix that exist already. A recovered cluster needs it, and so does a `StorageCluster`
                        that is deleted and applied again. Absent: such tables keep the guest from being admitted.
                      type: boolean
                    maxCapacityUnits:
                      description: |-
                        The most read units, and the most write units, of its tables and global indexes together. Those on demand count with their
                        `onDemandThroughput`, which they must then set. Absent: no limit.
                      format: int64
                      maximum: 1000000000.0
                      minimum: 1.0
                      type: integer
                    maxServiceAccounts:
                      description: |-
                        The most identities: the service accounts that its Tables give grants to, and its Triggers, Roles and AccessKeys. Each takes
                        from the cluster's space for identities. Absent: no limit.
                      format: int32
                      maximum: 10000.0
                      minimum: 0.0
                      type: integer
                    maxSize:
                      description: |-
                        The size of the items and index entries of its tables from which they take only deletions, such as `50Gi`. It needs format
                        level 5. Absent: no limit.
                      maxLength: 20
                      pattern: ^[0-9]+(\.[0-9]+)?(Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$
                      type: string
                    maxTables:
                      description: "The most tables, with those whose `Table` was deleted. Absent: only the cluster's quota applies."
                      format: int32
                      maximum: 10000.0
                      minimum: 0.0
                      type: integer
                    namespace:
                      description: The namespace.
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    tablePrefix:
                      description: The start of the names of all its tables, such as `blog.`. The namespace owns every table with such a name.
                      maxLength: 128
                      minLength: 1
                      pattern: ^[a-zA-Z0-9_.-]+$
                      type: string
                  required:
                  - namespace
                  - tablePrefix
                  type: object
                maxItems: 200
                type: array
                x-kubernetes-list-map-keys:
                - namespace
                x-kubernetes-list-type: map
              identityProviders:
                description: The OpenID Connect providers that a `Role` may trust, such as for the users of a `RestGateway`.
                items:
                  description: An OpenID Connect provider of a storage cluster.
                  properties:
                    clientIDs:
                      description: The audiences whose tokens are accepted.
                      items:
                        maxLength: 255
                        minLength: 1
                        type: string
                      maxItems: 100
                      minItems: 1
                      type: array
                    keys:
                      description: "Its public keys, as a JSON Web Key Set. Absent: the storage nodes fetch them, and restart one at a time to learn the URL."
                      maxLength: 65536
                      type: string
                    url:
                      description: The issuer of its tokens.
                      maxLength: 255
                      pattern: ^https://[^\s,?#]+$
                      type: string
                  required:
                  - clientIDs
                  - url
                  type: object
                maxItems: 20
                type: array
                x-kubernetes-list-map-keys:
                - url
                x-kubernetes-list-type: map
              image:
                description: "Image of the storage nodes. Absent: the image of the operator's version. A change restarts one node at a time."
                type: string
              imagePullPolicy:
                description: When kubelets pull the image.
                enum:
                - Always
                - IfNotPresent
                - Never
                type: string
              lineage:
                description: "The lost clusters in the backup store that this one follows. Absent: those with its namespace and name, and it restores none."
                properties:
                  name:
                    description: The name, such as `shop-production`. Give each environment its own.
                    maxLength: 63
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  restoreLatest:
                    description: |-
                      A new cluster restores the latest cluster of the lineage, or starts empty if there is none. If the store is unreadable, damaged
                      or ambiguous, it waits. Absent: false.
                    type: boolean
                required:
                - name
                type: object
              logFilter:
                description: Log filter of the storage nodes at start, as in `RUST_LOG`.
                type: string
              nodeSelector:
                additionalProperties:
                  type: string
                description: Labels that a Kubernetes node must have to run the pods.
                type: object
              nodesPerRack:
                default: 1
                description: |-
                  Storage nodes in each rack. A cluster has one node, or three or more. New nodes join the cluster; those that are too many hand
                  their data to the others first, and then their volumes are deleted.
                format: int32
                maximum: 20.0
                minimum: 1.0
                type: integer
              partitions:
                description: When partitions split. A change restarts one node at a time.
                properties:
                  sizeBytes:
                    description: "A partition whose items have more bytes is split. Absent: 10737418240, which is 10 GiB."
                    format: int64
                    maximum: 1125899906842624.0
                    minimum: 65536.0
                    type: integer
                  windowSeconds:
                    description: "The time over which requests are counted. Absent: 300."
                    format: int32
                    maximum: 86400.0
                    minimum: 1.0
                    type: integer
                  writesPerSecond:
                    description: "A partition with more writes a second is split. Three reads count as one write. Absent: 800."
                    format: int32
                    maximum: 1000000000.0
                    minimum: 1.0
                    type: integer
                type: object
              podAnnotations:
                additionalProperties:
                  type: string
                description: Further annotations of the pods. They override the chart's `pods.annotations`.
                type: object
              podAntiAffinityType:
                default: required
                description: |-
                  `required`: a pod waits until it can run apart from the other racks. `preferred`: racks may share a zone or a Kubernetes node,
                  for small clusters. `auto`: `preferred` if Kubernetes has exactly one node when the cluster is created, otherwise `required`.
                enum:
                - required
                - preferred
                - auto
                type: string
              podLabels:
                additionalProperties:
                  type: string
                description: Further labels of the pods. They override the chart's `pods.labels`.
                maxProperties: 64
                type: object
                x-kubernetes-validations:
                - message: the operator sets the labels stator.dev/* and app.kubernetes.io/name, component and managed-by
                  rule: self.all(k, !k.matches('^(stator[.]dev/|app[.]kubernetes[.]io/(name|component|managed-by)$)'))
              podSecurityContext:
                description: The user and groups of the pods. They override the defaults, also those of the chart's `pods.platformUserIds`.
                properties:
                  fsGroup:
                    description: "The group that owns the volumes. Absent: 65532."
                    format: int32
                    minimum: 0.0
                    type: integer
                  runAsGroup:
                    description: "Their group id. Absent: 65532."
                    format: int32
                    minimum: 0.0
                    type: integer
                  runAsUser:
                    description: "The user id of the processes. Absent: 65532."
                    format: int32
                    minimum: 1.0
                    type: integer
                  supplementalGroups:
                    description: Further group ids, for example that of a shared volume for backups.
                    items:
                      format: int32
                      minimum: 0.0
                      type: integer
                    maxItems: 64
                    type: array
                type: object
              priorityClassName:
                description: Priority class of the pods.
                type: string
              quotas:
                description: The limits of tables and of the account. A change restarts one node at a time.
                properties:
                  accountUnits:
                    description: "The most provisioned units of all tables and global indexes together. Absent: no limit."
                    format: int32
                    maximum: 1000000000.0
                    minimum: 1.0
                    type: integer
                  tableUnits:
                    description: "The most units that a table or global index may set. Absent: 40000."
                    format: int32
                    maximum: 1000000000.0
                    minimum: 1.0
                    type: integer
                  tables:
                    description: "The most tables. Absent: 2500."
                    format: int32
                    maximum: 10000.0
                    minimum: 1.0
                    type: integer
                type: object
              racks:
                default:
                - name: a
                - name: b
                - name: c
                description: |-
                  The failure domains, normally one for each zone. When a rack is added, its nodes join the cluster. When one is removed, its nodes
                  hand their data to the others first; then their volumes are deleted.
                items:
                  description: A failure domain.
                  properties:
                    name:
                      description: Name of the rack, part of the pods' names.
                      maxLength: 10
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    zone:
                      description: "The value of the label `topologyKey` where this rack runs. Absent: any value that no other rack has."
                      maxLength: 63
                      minLength: 1
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 5
                minItems: 1
                type: array
                x-kubernetes-validations:
                - message: "the zone of a rack is fixed, because its volumes are there: add a rack with another name, and remove this one"
                  rule: self.all(r, oldSelf.all(o, o.name != r.name || o == r))
                - message: two racks have the same name
                  rule: self.all(r, self.exists_one(o, o.name == r.name))
                - message: "two racks cannot survive the loss of either: use one, or three or more"
                  rule: self.size() != 2
              readLeases:
                description: "Serve strongly consistent reads under a leader lease. The nodes' clocks must run at about the same speed. Absent: false."
                type: boolean
              reconciliation:
                description: |-
                  How far the manifests are the truth. `strict`: the operator resets a setting whose field is removed from a Table, and waits for a
                  decision if a table or a predecessor's data is lost. Absent, or `lenient`: the setting stays, and the operator creates new tables.
                enum:
                - lenient
                - strict
                type: string
              region:
                default: us-east-1
                description: Name of the Region in ARNs and signatures. Fixed at creation.
                maxLength: 64
                minLength: 1
                pattern: ^[a-z0-9-]+$
                type: string
                x-kubernetes-validations:
                - message: region is fixed at creation
                  rule: self == oldSelf
              replication:
                description: How other Regions reach the replication port, which requires mutual TLS.
                properties:
                  nodePort:
                    description: "Its port on the Kubernetes nodes. Absent: Kubernetes chooses one."
                    format: int32
                    maximum: 65535.0
                    minimum: 1.0
                    type: integer
                  serviceType:
                    description: "Type of the Service `NAME-replication`. Absent: `ClusterIP`."
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - message: "nodePort: needs serviceType NodePort or LoadBalancer"
                  rule: "!has(self.nodePort) || (has(self.serviceType) && self.serviceType != 'ClusterIP')"
              resources:
                description: Requests and limits of each storage node, as in a container.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              restore:
                description: Begin with the tables of a lost cluster. The operator creates no table of a `Table` object before they are back.
                properties:
                  location:
                    description: "URL of the lost cluster's folder: its destination, and the id that its `status.clusterId` had."
                    maxLength: 1024
                    minLength: 8
                    pattern: ^(s3|gs|az|file)://[^\s]+$
                    type: string
                  restoreDateTime:
                    description: "The second to which all tables return. Absent: the latest that they have in common."
                    format: date-time
                    type: string
                required:
                - location
                type: object
              service:
                description: The Service of the DynamoDB API.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations of the Service, such as those that make a load balancer internal.
                    type: object
                  trafficDistribution:
                    description: |-
                      `PreferSameZone` sends clients to the nodes of their own zone, if one is ready. It needs Kubernetes 1.34, and its older name
                      `PreferClose` needs 1.31. Absent: to any node.
                    enum:
                    - PreferSameZone
                    - PreferClose
                    type: string
                  type:
                    description: "Type of the Service. Set `tls.required` before you expose it. Absent: `ClusterIP`."
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
              throttling:
                description: |-
                  Throughput limits to enforce. `"off"`, which YAML needs in quotes: none. Absent, or `configured`: those that tables set. `full`:
                  also DynamoDB's own limits for partitions and on-demand tables.
                enum:
                - "off"
                - configured
                - full
                type: string
              tls:
                description: |-
                  TLS on the API and admin ports. A given Secret also needs `ca.crt`, and the names `SERVICE.NAMESPACE.svc` and
                  `*.NAME-storage.NAMESPACE.svc`. Absent: plain text only.
                properties:
                  issuerRef:
                    description: The cert-manager issuer from which the operator requests the certificate.
                    properties:
                      group:
                        description: "Absent: `cert-manager.io`."
                        maxLength: 253
                        minLength: 1
                        type: string
                      kind:
                        description: "Absent: `Issuer`."
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of the issuer.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  required:
                    description: "Refuse plain text. Absent: false."
                    type: boolean
                  secretName:
                    description: |-
                      A Secret of type kubernetes.io/tls with a certificate for the names of the Service. Without this and `issuerRef`, the operator
                      issues a certificate.
                    maxLength: 253
                    minLength: 1
                    type: string
                type: object
                x-kubernetes-validations:
                - message: at most one of secretName and issuerRef may be given
                  rule: "!(has(self.secretName) && has(self.issuerRef))"
              tolerations:
                description: Taints that the pods tolerate, as in a pod.
                items:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                type: array
              topologyKey:
                default: topology.kubernetes.io/zone
                description: A label of Kubernetes nodes. Two racks never run on nodes with the same value of it.
                maxLength: 317
                minLength: 1
                type: string
              volume:
                default:
                  size: 10Gi
                description: The volume of each storage node. Its size can be raised if its StorageClass allows that.
                properties:
                  size:
                    default: 10Gi
                    description: Size, as a Kubernetes quantity.
                    maxLength: 30
                    pattern: ^[0-9]+(\.[0-9]+)?(Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$
                    type: string
                  storageClassName:
                    description: "StorageClass of the volume. Absent: the default class of the Kubernetes cluster."
                    type: string
                type: object
                x-kubernetes-validations:
                - fieldPath: .storageClassName
                  message: "volume.storageClassName: is fixed at creation"
                  rule: "(has(self.storageClassName) ? self.storageClassName : '') == (has(oldSelf.storageClassName) ? oldSelf.storageClassName : '')"
              volumeClaimMetadata:
                description: Further labels and annotations of the volume claims. The operator adds them after Kubernetes has created a claim.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations.
                    type: object
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels, such as those by which a tool selects volumes for snapshots.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: the operator sets the labels stator.dev/* and app.kubernetes.io/name, component and managed-by
                      rule: self.all(k, !k.matches('^(stator[.]dev/|app[.]kubernetes[.]io/(name|component|managed-by)$)'))
                type: object
              wording:
                description: |-
                  Wording of error messages that DynamoDB changed in 2026. `classic`: the old one. Absent, or `current`: the new one. Caches and
                  sidecars in front of the cluster use the same.
                enum:
                - classic
                - current
                type: string
            type: object
            x-kubernetes-validations:
            - fieldPath: .nodesPerRack
              message: "nodesPerRack: two nodes are worse than one, because neither can go on without the other: use one, or three or more"
              rule: self.racks.size() * self.nodesPerRack != 2
            - message: "audit.destination: store needs spec.backup"
              rule: "!has(self.audit) || !has(self.audit.destination) || self.audit.destination != 'store' || has(self.backup)"
            - message: "lineage: needs spec.backup"
              rule: "!has(self.lineage) || has(self.backup)"
            - message: "encryption.serviceAccountName: must equal backup.serviceAccountName, because a pod has one service account"
              rule: "!has(self.backup) || !has(self.backup.serviceAccountName) || !has(self.encryption) || !has(self.encryption.serviceAccountName) || self.backup.serviceAccountName == self.encryption.serviceAccountName"
          status:
            default:
              observedGeneration: -1
            description: Observed state of the storage cluster.
            properties:
              admittedGuests:
                description: The number of admitted guests. Absent without `spec.guests`.
                format: int64
                type: integer
              archiveAge:
                description: |-
                  How much of the newest writes the backup store lacks: `<5m`, `<1h`, `<1d` or `>1d`. Absent without point-in-time recovery, and
                  while a node does not serve.
                type: string
              backupLocation:
                description: |-
                  URL of the cluster's folder with its backups. To bring the tables back after the loss of this cluster, name it in
                  `spec.restore` of another one.
                type: string
              clusterId:
                description: Id that the storage nodes generated when they formed the cluster.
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
              diskUsedPercent:
                description: How full the fullest disk is, in steps of five percent. The node's reserve counts as used.
                format: int64
                type: integer
              drainObstacle:
                description: Why the disruption budget lets no ready pod go, so that `kubectl drain` waits. Absent while one pod may go.
                type: string
              endpoint:
                description: URL of the DynamoDB API.
                type: string
              enforcedPrefixes:
                description: The prefixes of the guests whose quotas the storage nodes enforce. Only these guests may create tables through the API.
                items:
                  type: string
                type: array
              fencedNodes:
                description: The storage nodes of the annotation `stator.dev/fenced-nodes` that the operator keeps from running.
                items:
                  type: string
                type: array
              guests:
                description: Whether each of `spec.guests` is admitted.
                items:
                  description: Whether a guest is admitted.
                  properties:
                    namespace:
                      description: The namespace.
                      type: string
                    problem:
                      description: "Why the guest is not admitted. Absent: it is."
                      type: string
                    tablePrefix:
                      description: The prefix that the operator has checked.
                      type: string
                  required:
                  - namespace
                  - tablePrefix
                  type: object
                type: array
              hibernatingSince:
                description: When the operator began to follow the annotation `stator.dev/hibernation`, RFC 3339. Absent while the cluster is awake.
                format: date-time
                type: string
              image:
                description: Image in the present template of the pods.
                type: string
              lineage:
                description: How the cluster stands to the earlier clusters in its backup store.
                properties:
                  clusterId:
                    description: The cluster that this status is about.
                    type: string
                  failed:
                    description: The first 100 tables whose restore has failed. Their Tables wait until somebody restores them, or accepts the loss.
                    items:
                      description: A table that does not come back.
                      properties:
                        reason:
                          description: Why it does not.
                          type: string
                        tableName:
                          description: Name of the table.
                          type: string
                      required:
                      - reason
                      - tableName
                      type: object
                    type: array
                  loss:
                    description: Which data of its predecessors the cluster lacks. The condition `DataLost` shows it.
                    type: string
                  obsoleteRestore:
                    description: A `spec.restore` that an earlier cluster has carried out already.
                    properties:
                      location:
                        description: "URL of the lost cluster's folder: its destination, and the id that its `status.clusterId` had."
                        maxLength: 1024
                        minLength: 8
                        pattern: ^(s3|gs|az|file)://[^\s]+$
                        type: string
                      restoreDateTime:
                        description: "The second to which all tables return. Absent: the latest that they have in common."
                        format: date-time
                        type: string
                    required:
                    - location
                    type: object
                  phase:
                    description: |-
                      `Searching`: a new cluster looks for predecessors, or waits for a decision. `Unrecorded`: the same for a cluster that serves
                      already. `Restoring`: Tables wait for its restore. `Provisional`: it serves, but has not replaced its predecessors.
                      `Established`: it is the latest of its lineage.
                    enum:
                    - Searching
                    - Unrecorded
                    - Restoring
                    - Provisional
                    - Established
                    type: string
                  predecessors:
                    description: The folders of the earlier clusters.
                    items:
                      description: The folder of an earlier cluster, as it was when this one began.
                      properties:
                        folder:
                          description: The name of the folder in the backup store.
                          type: string
                        lastMarker:
                          description: The number of its newest marker. A greater one shows that the earlier cluster has gone on writing.
                          format: int64
                          type: integer
                      required:
                      - folder
                      - lastMarker
                      type: object
                    type: array
                  problem:
                    description: Why the operator cannot read or write the records in the backup store.
                    type: string
                  restore:
                    description: The restore that the operator has chosen.
                    properties:
                      location:
                        description: "URL of the lost cluster's folder: its destination, and the id that its `status.clusterId` had."
                        maxLength: 1024
                        minLength: 8
                        pattern: ^(s3|gs|az|file)://[^\s]+$
                        type: string
                      restoreDateTime:
                        description: "The second to which all tables return. Absent: the latest that they have in common."
                        format: date-time
                        type: string
                    required:
                    - location
                    type: object
                  store:
                    description: The backup store that this status is about. The operator searches again when the nodes get another one.
                    type: string
                  unrelated:
                    description: The folders that named no owner when this cluster began. They do not hold up its successors.
                    items:
                      type: string
                    type: array
                required:
                - clusterId
                - phase
                type: object
              nodes:
                default: 0
                description: Number of storage nodes that the spec asks for, with those that `spec.autoscaling` has added.
                format: int64
                type: integer
              observedGeneration:
                description: The generation of the spec that the operator has seen when it wrote this status.
                format: int64
                type: integer
              progress:
                description: Progress of a start, of an update, or of new nodes. Absent when all nodes are ready.
                properties:
                  nodes:
                    description: The highest number of nodes that were ready with the present template at the same time.
                    format: int64
                    type: integer
                  since:
                    description: When that number was reached, RFC 3339. After ten minutes without progress the condition `Degraded` becomes true.
                    format: date-time
                    type: string
                  step:
                    description: "What the nodes are counted for: the reason of the conditions, such as `Starting`, `RollingUpdate` or `AddingNodes`."
                    type: string
                required:
                - nodes
                - since
                - step
                type: object
              readyNodes:
                default: 0
                description: Number of storage nodes that can serve.
                format: int64
                type: integer
              replacement:
                description: |-
                  The storage node that has lost its volume and gets new copies from the others. Absent when every replica group has all its
                  copies.
                properties:
                  completeGroups:
                    description: The highest number of replica groups that had all their copies.
                    format: int64
                    type: integer
                  node:
                    description: Name of the node and of its pod.
                    type: string
                  since:
                    description: When that number was reached, RFC 3339.
                    format: date-time
                    type: string
                required:
                - completeGroups
                - node
                - since
                type: object
              resize:
                description: The change of the number of nodes, as long as copies of data are made or moved for it.
                properties:
                  copies:
                    description: The lowest number of copies of replica groups that were still to be moved or made.
                    format: int64
                    type: integer
                  leaving:
                    description: The node that leaves. Absent while the cluster makes copies for new nodes.
                    type: string
                  since:
                    description: When that number was reached, RFC 3339.
                    format: date-time
                    type: string
                required:
                - copies
                - since
                type: object
              restore:
                description: The lost cluster whose tables this one began with.
                properties:
                  acceptedAt:
                    description: When the storage nodes accepted it.
                    format: date-time
                    type: string
                  fromBackups:
                    description: The tables that return to a backup, because they have no point-in-time recovery or the backup is newer. Up to 100 of them.
                    items:
                      description: A table that returns to its last backup.
                      properties:
                        restoreDateTime:
                          description: The moment to which it returns.
                          format: date-time
                          type: string
                        tableName:
                          description: Name of the table.
                          type: string
                      required:
                      - restoreDateTime
                      - tableName
                      type: object
                    type: array
                  notRestored:
                    description: The tables that do not come back, up to 100 of them.
                    items:
                      description: A table that does not come back.
                      properties:
                        reason:
                          description: Why it does not.
                          type: string
                        tableName:
                          description: Name of the table.
                          type: string
                      required:
                      - reason
                      - tableName
                      type: object
                    type: array
                  restore:
                    description: The `spec.restore` that was carried out. Another one is carried out anew.
                    properties:
                      location:
                        description: "URL of the lost cluster's folder: its destination, and the id that its `status.clusterId` had."
                        maxLength: 1024
                        minLength: 8
                        pattern: ^(s3|gs|az|file)://[^\s]+$
                        type: string
                      restoreDateTime:
                        description: "The second to which all tables return. Absent: the latest that they have in common."
                        format: date-time
                        type: string
                    required:
                    - location
                    type: object
                  restoredTo:
                    description: The second to which the tables with point-in-time recovery return, with all its writes. Absent if there is no such table.
                    format: date-time
                    type: string
                  tables:
                    description: Number of tables that come back.
                    format: int64
                    type: integer
                required:
                - acceptedAt
                - restore
                - tables
                type: object
              tls:
                description: How far `spec.tls` is applied.
                properties:
                  secretName:
                    description: The Secret whose `ca.crt` clients must trust.
                    type: string
                  serverName:
                    description: A name in the certificate of every node.
                    type: string
                  stage:
                    description: "`Offered`: the nodes begin to accept TLS. `Preferred`: clients use it. `Required`: the nodes refuse plain text once they are updated."
                    enum:
                    - Offered
                    - Preferred
                    - Required
                    type: string
                required:
                - secretName
                - serverName
                - stage
                type: object
              unprotectedTables:
                description: The tables that a restore of this cluster would not bring back. Absent without a backup store, or while the nodes do not say.
                properties:
                  count:
                    description: Their number.
                    format: int64
                    type: integer
                  names:
                    description: The first 20 names.
                    items:
                      type: string
                    type: array
                required:
                - count
                type: object
              unwellNodes:
                description: The storage nodes that do not serve, with the reason that they report.
                items:
                  description: A storage node that does not serve.
                  properties:
                    name:
                      description: Name of the node and of its pod.
                      type: string
                    reason:
                      description: Why the node is in this state.
                      type: string
                    state:
                      description: "`Missing`, `NotReady`, `Fenced`, `Bootstrapping`, `NotVoting` or `Unreachable`."
                      type: string
                  required:
                  - name
                  - state
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              updatedNodes:
                default: 0
                description: Number of storage nodes that run the present image and settings.
                format: int64
                type: integer
              volumeSize:
                description: The size that all volumes have reached. `spec.volume.size` can go back to it.
                maxLength: 30
                type: string
            type: object
        required:
        - spec
        title: StorageCluster
        type: object
        x-kubernetes-validations:
        - message: "metadata.name: at most 40 characters, so that the names of pods and volumes fit"
          rule: self.metadata.name.size() <= 40
        - message: "metadata.name: must be a DNS label (a-z, 0-9, -), since Services carry it"
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - fieldPath: .spec.volume.size
          message: "volume.size: a volume cannot shrink; a size that the volumes have not reached can go back to status.volumeSize"
          rule: "!quantity(self.spec.volume.size).isLessThan(quantity(oldSelf.spec.volume.size)) || (has(oldSelf.status) && has(oldSelf.status.volumeSize) && !quantity(self.spec.volume.size).isLessThan(quantity(oldSelf.status.volumeSize)))"
    served: true
    storage: true
    subresources:
      status: {}
