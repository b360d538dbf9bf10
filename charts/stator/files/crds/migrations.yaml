# Generated from operator/resources/src/crd by `cargo run --bin crdgen`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
    stator.dev/schema-release: "6000"
  name: migrations.stator.dev
spec:
  group: stator.dev
  names:
    categories:
    - stator
    kind: Migration
    plural: migrations
    shortNames:
    - ddbmigration
    singular: migration
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.tableName
      name: Table
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .status.copiedItems
      name: Copied
      type: integer
    - jsonPath: .status.lagSeconds
      name: Lag
      type: integer
    - jsonPath: .status.pauseSeconds
      name: Pause
      priority: 1
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Copies a table into or out of a storage cluster while its application runs.
        properties:
          spec:
            description: Copies a table between a storage cluster of this namespace and another DynamoDB endpoint.
            properties:
              capacityPercent:
                description: The share of the source table's read capacity that the migration may use.
                format: int32
                maximum: 100.0
                minimum: 1.0
                type: integer
              enableStream:
                default: false
                description: Allows enabling the stream of the source table. The migration changes nothing else there.
                type: boolean
              finish:
                default: false
                description: |-
                  Set this once all writers of the source table have stopped. The migration then compares the tables, and ends. If it notices
                  further writes, it asks again: unset this field, and set it once more. Unsetting it cancels nothing.
                type: boolean
              fullComparison:
                default: false
                description: |-
                  Compares all items after the writers have stopped, instead of those that the stream has named. Their pause then lasts a scan of
                  the source.
                type: boolean
              resources:
                description: Resources of the worker, as in a container.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              scheduling:
                description: Where the pods run.
                properties:
                  affinity:
                    description: The affinity of the pods, as in a pod's spec.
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
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a Kubernetes node must have to run the pods.
                    type: object
                  tolerations:
                    description: Taints that the pods tolerate, as in a pod.
                    items:
                      description: A taint that a pod tolerates.
                      properties:
                        effect:
                          description: "The effect of the taint. Absent: all effects."
                          enum:
                          - NoSchedule
                          - PreferNoSchedule
                          - NoExecute
                          type: string
                        key:
                          description: "The key of the taint. Absent: all keys."
                          type: string
                        operator:
                          description: "How the taint's value is compared. Absent: `Equal`."
                          enum:
                          - Equal
                          - Exists
                          type: string
                        tolerationSeconds:
                          description: "For how long a pod stays after a `NoExecute` taint. Absent: no limit."
                          format: int64
                          type: integer
                        value:
                          description: The value of the taint, for `Equal`.
                          type: string
                      type: object
                    type: array
                type: object
              segments:
                description: Number of segments to scan in parallel.
                format: int32
                maximum: 256.0
                minimum: 1.0
                type: integer
              source:
                description: Where the table comes from.
                properties:
                  credentialsSecretName:
                    description: |-
                      A Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`. The worker follows a
                      renewal of it.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                  endpoint:
                    description: URL of the DynamoDB API, such as `https://dynamodb.eu-west-1.amazonaws.com`. A cluster of another namespace is refused.
                    maxLength: 300
                    pattern: ^https?://[a-zA-Z0-9.:\[\]-]+/?$
                    type: string
                  region:
                    description: The Region that requests are signed for.
                    maxLength: 64
                    minLength: 1
                    pattern: ^[a-z0-9-]+$
                    type: string
                  streamsEndpoint:
                    description: "For a source: URL of the Streams API, if it is neither Amazon's nor at `endpoint`."
                    maxLength: 300
                    pattern: ^https?://[a-zA-Z0-9.:\[\]-]+/?$
                    type: string
                  tableName:
                    description: "Name of the table there. Cannot be changed. Absent: `spec.tableName`."
                    maxLength: 255
                    minLength: 3
                    pattern: ^[a-zA-Z0-9_.-]+$
                    type: string
                  tlsSecretName:
                    description: "A Secret with `ca.crt`. Absent: the public CAs."
                    maxLength: 253
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                required:
                - credentialsSecretName
                - endpoint
                - region
                type: object
                x-kubernetes-validations:
                - message: "tableName: cannot be changed"
                  rule: has(self.tableName) == has(oldSelf.tableName) && (!has(self.tableName) || self.tableName == oldSelf.tableName)
              storageCluster:
                default: default
                description: A `StorageCluster` of this namespace. Cannot be changed.
                maxLength: 40
                minLength: 1
                pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                type: string
                x-kubernetes-validations:
                - message: Value is immutable once set
                  rule: self == oldSelf
              tableName:
                description: Name of the table in the storage cluster. Cannot be changed.
                maxLength: 255
                minLength: 3
                pattern: ^[a-zA-Z0-9_.-]+$
                type: string
                x-kubernetes-validations:
                - message: Value is immutable once set
                  rule: self == oldSelf
              target:
                description: Where the table goes. The migration keeps its state there, so the operator calls this endpoint too.
                properties:
                  credentialsSecretName:
                    description: |-
                      A Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`. The worker follows a
                      renewal of it.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                  endpoint:
                    description: URL of the DynamoDB API, such as `https://dynamodb.eu-west-1.amazonaws.com`. A cluster of another namespace is refused.
                    maxLength: 300
                    pattern: ^https?://[a-zA-Z0-9.:\[\]-]+/?$
                    type: string
                  region:
                    description: The Region that requests are signed for.
                    maxLength: 64
                    minLength: 1
                    pattern: ^[a-z0-9-]+$
                    type: string
                  streamsEndpoint:
                    description: "For a source: URL of the Streams API, if it is neither Amazon's nor at `endpoint`."
                    maxLength: 300
                    pattern: ^https?://[a-zA-Z0-9.:\[\]-]+/?$
                    type: string
                  tableName:
                    description: "Name of the table there. Cannot be changed. Absent: `spec.tableName`."
                    maxLength: 255
                    minLength: 3
                    pattern: ^[a-zA-Z0-9_.-]+$
                    type: string
                  tlsSecretName:
                    description: "A Secret with `ca.crt`. Absent: the public CAs."
                    maxLength: 253
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                required:
                - credentialsSecretName
                - endpoint
                - region
                type: object
                x-kubernetes-validations:
                - message: "tableName: cannot be changed"
                  rule: has(self.tableName) == has(oldSelf.tableName) && (!has(self.tableName) || self.tableName == oldSelf.tableName)
            required:
            - tableName
            type: object
            x-kubernetes-validations:
            - message: exactly one of source and target must be given
              rule: has(self.source) != has(self.target)
            - message: the direction of a migration cannot be changed
              rule: has(self.source) == has(oldSelf.source)
            - fieldPath: .target
              message: "streamsEndpoint: only a source has one"
              rule: "!has(self.target) || !has(self.target.streamsEndpoint)"
            - fieldPath: .tableName
              message: "tableName: this table holds the state of triggers and migrations"
              rule: self.tableName != 'stator-consumers'
          status:
            default:
              observedGeneration: -1
            description: Observed state of the migration.
            properties:
              comparedItems:
                description: Items that the latest comparison has read.
                format: int64
                type: integer
              comparison:
                description: "The comparison after the writers' stop: `Incremental` or `Full`. Before the stop, the one that would run."
                type: string
              conditions:
                description: The state of the object. `Ready` is true once the phase is `Done`.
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
              copiedItems:
                description: Items that the scan has copied.
                format: int64
                type: integer
              estimatedItems:
                description: The source's estimate of its items.
                format: int64
                type: integer
              fullComparisonReason:
                description: Why the comparison is `Full`.
                type: string
              lagSeconds:
                description: How far the target is behind the source, rounded down to a multiple of 5.
                format: int64
                type: integer
              message:
                description: The worker's last message.
                type: string
              observedGeneration:
                description: The generation of the spec that the operator has seen when it wrote this status.
                format: int64
                type: integer
              pauseSeconds:
                description: An estimate of how long the writers would pause if they stopped now, rounded up to a multiple of 5.
                format: int64
                type: integer
              phase:
                description: |-
                  `Preparing`, `Copying`, `Replaying`, `ReadyToSwitch`, `Comparing`, `Done`, `Failed`, or `Unknown` if the worker has not
                  reported within a minute.
                type: string
              repairedItems:
                description: Items that the comparisons have repaired.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: Migration
        type: object
        x-kubernetes-validations:
        - message: "metadata.name: at most 50 characters, so that the name of the worker fits"
          rule: self.metadata.name.size() <= 50
    served: true
    storage: true
    subresources:
      status: {}
