# Generated from operator/resources/src/crd by `cargo run --bin crdgen`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
    stator.dev/schema-release: "6000"
  name: triggers.stator.dev
spec:
  group: stator.dev
  names:
    categories:
    - stator
    kind: Trigger
    plural: triggers
    shortNames:
    - ddbtrigger
    singular: trigger
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.table
      name: Table
      type: string
    - jsonPath: .status.state
      name: State
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .status.lagSeconds
      name: Lag
      type: integer
    - jsonPath: .status.counts.delivered
      name: Delivered
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Delivers the changes of a table to an HTTP service, Kafka or an object store. For kubectl, its name is trigger.stator.dev.
        properties:
          spec:
            description: Delivers the changes of a table to a target.
            properties:
              batchSize:
                description: "The most records in a batch. Absent: 100, and 10000 for `files`."
                format: int32
                maximum: 10000.0
                minimum: 1.0
                type: integer
              bisectBatchOnFunctionError:
                description: Splits a failed batch in two before the retry.
                type: boolean
              destinationConfig:
                description: Where batches go that are given up.
                properties:
                  onFailure:
                    description: Gets the batches that are given up.
                    properties:
                      cloudEvents:
                        description: Posts the records as CloudEvents.
                        properties:
                          headersSecretName:
                            description: A Secret whose members become headers, such as `Authorization`.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          timeoutInSeconds:
                            description: How long a worker waits for an answer.
                            format: int32
                            maximum: 900.0
                            minimum: 1.0
                            type: integer
                          tlsSecretName:
                            description: A Secret with `ca.crt`, and optionally `tls.crt` and `tls.key`.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          url:
                            description: Its URL.
                            maxLength: 2048
                            pattern: ^https?://[^\s]+$
                            type: string
                        required:
                        - url
                        type: object
                      files:
                        description: Writes the records to an object store.
                        properties:
                          columns:
                            description: The types of Parquet columns. The other attributes get inferred types.
                            items:
                              description: A column of Parquet files.
                              properties:
                                name:
                                  description: Name of the attribute.
                                  maxLength: 255
                                  minLength: 1
                                  type: string
                                type:
                                  description: "`string`, `integer`, `decimal:SCALE`, `double`, `boolean`, `binary` or `json`."
                                  pattern: ^(string|integer|decimal:([12]?[0-9]|3[0-7])|double|boolean|binary|json)$
                                  type: string
                              required:
                              - name
                              - type
                              type: object
                            maxItems: 248
                            type: array
                            x-kubernetes-list-map-keys:
                            - name
                            x-kubernetes-list-type: map
                          credentialsSecretName:
                            description: A Secret like that of a backup store. It is required, so that a worker does not use the identity of its Kubernetes node.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          endpoint:
                            description: URL of the service, if it is not Amazon's, Google's or Azure's own.
                            maxLength: 1024
                            pattern: ^https?://[^\s]+$
                            type: string
                          format:
                            description: "`JSON` (the default) writes the changes. `PARQUET` writes a copy of the table and its changes, and is only for `target`."
                            enum:
                            - JSON
                            - PARQUET
                            type: string
                          region:
                            description: Region of the bucket.
                            maxLength: 64
                            minLength: 1
                            type: string
                          retireAfterSeconds:
                            description: "Renews a Parquet copy as it ages, and deletes the previous one, with its history, this long afterwards. Absent: no file is deleted."
                            format: int32
                            minimum: 0.0
                            type: integer
                          tlsSecretName:
                            description: A Secret with `ca.crt`.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          url:
                            description: "`s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`."
                            maxLength: 1024
                            pattern: ^(s3|gs|az)://[^/?#\s]+(/[^?#\s]*)?$
                            type: string
                        required:
                        - credentialsSecretName
                        - url
                        type: object
                      firehose:
                        description: Puts the same records into a Firehose stream.
                        properties:
                          approximateCreationDateTimePrecision:
                            description: "The unit of the records' times. Absent: `MILLISECOND`."
                            enum:
                            - MILLISECOND
                            - MICROSECOND
                            type: string
                          credentialsSecretName:
                            description: A Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          endpoint:
                            description: URL of the service, if it is not Amazon's own.
                            maxLength: 1024
                            pattern: ^https?://[^\s]+$
                            type: string
                          region:
                            description: "Region of the stream. Absent: that of its ARN."
                            maxLength: 64
                            minLength: 1
                            type: string
                          stream:
                            description: Name or ARN of the stream.
                            maxLength: 512
                            pattern: ^(arn:[a-z-]+:(kinesis|firehose):[-a-z0-9]+:[0-9]+:[a-z]+/)?[a-zA-Z0-9_.-]+$
                            type: string
                          tlsSecretName:
                            description: A Secret with `ca.crt`, and optionally `tls.crt` and `tls.key`.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                        required:
                        - credentialsSecretName
                        - stream
                        type: object
                        x-kubernetes-validations:
                        - message: region must be given, unless stream is an ARN
                          rule: has(self.region) || self.stream.startsWith('arn:')
                      http:
                        description: Posts each batch as Lambda's event.
                        properties:
                          headersSecretName:
                            description: A Secret whose members become headers, such as `Authorization`.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          timeoutInSeconds:
                            description: How long a worker waits for an answer.
                            format: int32
                            maximum: 900.0
                            minimum: 1.0
                            type: integer
                          tlsSecretName:
                            description: A Secret with `ca.crt`, and optionally `tls.crt` and `tls.key`.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          url:
                            description: Its URL.
                            maxLength: 2048
                            pattern: ^https?://[^\s]+$
                            type: string
                        required:
                        - url
                        type: object
                      kafka:
                        description: Produces the records to a topic.
                        properties:
                          brokers:
                            description: Bootstrap servers, as `HOST:PORT`.
                            items:
                              pattern: ^[^\s/]+:[0-9]+$
                              type: string
                            maxItems: 20
                            minItems: 1
                            type: array
                          credentialsSecretName:
                            description: A Secret with `username`, `password`, and optionally `mechanism`, for SASL.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          tls:
                            description: Whether the brokers use TLS.
                            type: boolean
                          tlsSecretName:
                            description: A Secret with `ca.crt`, and optionally `tls.crt` and `tls.key`.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          topic:
                            description: Name of the topic.
                            maxLength: 249
                            minLength: 1
                            pattern: ^[a-zA-Z0-9_.-]+$
                            type: string
                        required:
                        - brokers
                        - topic
                        type: object
                      kinesis:
                        description: Puts the records of DynamoDB's Kinesis destinations into a Kinesis data stream.
                        properties:
                          approximateCreationDateTimePrecision:
                            description: "The unit of the records' times. Absent: `MILLISECOND`."
                            enum:
                            - MILLISECOND
                            - MICROSECOND
                            type: string
                          credentialsSecretName:
                            description: A Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          endpoint:
                            description: URL of the service, if it is not Amazon's own.
                            maxLength: 1024
                            pattern: ^https?://[^\s]+$
                            type: string
                          region:
                            description: "Region of the stream. Absent: that of its ARN."
                            maxLength: 64
                            minLength: 1
                            type: string
                          stream:
                            description: Name or ARN of the stream.
                            maxLength: 512
                            pattern: ^(arn:[a-z-]+:(kinesis|firehose):[-a-z0-9]+:[0-9]+:[a-z]+/)?[a-zA-Z0-9_.-]+$
                            type: string
                          tlsSecretName:
                            description: A Secret with `ca.crt`, and optionally `tls.crt` and `tls.key`.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                        required:
                        - credentialsSecretName
                        - stream
                        type: object
                        x-kubernetes-validations:
                        - message: region must be given, unless stream is an ARN
                          rule: has(self.region) || self.stream.startsWith('arn:')
                    type: object
                    x-kubernetes-validations:
                    - message: exactly one of http, cloudEvents, kafka, kinesis, firehose and files must be given
                      rule: "[has(self.http), has(self.cloudEvents), has(self.kafka), has(self.kinesis), has(self.firehose), has(self.files)].filter(f, f).size() == 1"
                required:
                - onFailure
                type: object
              filterCriteria:
                description: "Which records the target gets. Absent: all. Without a value, the trigger is refused."
                nullable: true
                properties:
                  filters:
                    description: A record must match one of these.
                    items:
                      description: One filter.
                      properties:
                        pattern:
                          description: An event pattern, as a JSON document.
                          maxLength: 4096
                          minLength: 2
                          type: string
                      required:
                      - pattern
                      type: object
                    maxItems: 5
                    type: array
                required:
                - filters
                type: object
              functionResponseTypes:
                description: With `ReportBatchItemFailures`, the handler's answer may name the records that failed.
                items:
                  pattern: ^ReportBatchItemFailures$
                  type: string
                maxItems: 1
                type: array
              maximumBatchingWindowInSeconds:
                description: "How long a batch may wait for more records. Absent: 0, and 60 for `files`."
                format: int32
                maximum: 300.0
                minimum: 0.0
                type: integer
              maximumRecordAgeInSeconds:
                description: "The age at which a record is given up. Absent or -1: no limit."
                format: int32
                maximum: 604800.0
                minimum: -1.0
                type: integer
              maximumRetryAttempts:
                description: "Retries before a batch is given up. Absent or -1: no limit."
                format: int32
                maximum: 10000.0
                minimum: -1.0
                type: integer
              parallelizationFactor:
                description: "Concurrent batches for each shard. The changes of one item stay in order. Absent: 1."
                format: int32
                maximum: 10.0
                minimum: 1.0
                type: integer
              paused:
                default: false
                description: Stops the delivery, and keeps the checkpoints. The stream keeps its records for 24 hours.
                type: boolean
              replayFrom:
                description: |-
                  Reads the stream again from this time, once for each new value. It also clears `RecordsExpired` and `StreamGap`, and accepts a
                  new table of the same name.
                format: date-time
                type: string
              resources:
                description: Resources of each worker, as in a container.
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
              startingPosition:
                default: LATEST
                description: "Where a new trigger begins: `LATEST`, `TRIM_HORIZON` or `AT_TIMESTAMP`. Later, use `replayFrom`."
                enum:
                - LATEST
                - TRIM_HORIZON
                - AT_TIMESTAMP
                type: string
              startingPositionTimestamp:
                description: The time of `AT_TIMESTAMP`.
                format: date-time
                type: string
              table:
                description: A `Table` of this namespace that has a stream. Cannot be changed.
                maxLength: 253
                minLength: 1
                pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                type: string
                x-kubernetes-validations:
                - message: Value is immutable once set
                  rule: self == oldSelf
              target:
                description: Where the records go.
                properties:
                  cloudEvents:
                    description: Posts the records as CloudEvents.
                    properties:
                      headersSecretName:
                        description: A Secret whose members become headers, such as `Authorization`.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      timeoutInSeconds:
                        description: How long a worker waits for an answer.
                        format: int32
                        maximum: 900.0
                        minimum: 1.0
                        type: integer
                      tlsSecretName:
                        description: A Secret with `ca.crt`, and optionally `tls.crt` and `tls.key`.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      url:
                        description: Its URL.
                        maxLength: 2048
                        pattern: ^https?://[^\s]+$
                        type: string
                    required:
                    - url
                    type: object
                  files:
                    description: Writes the records to an object store.
                    properties:
                      columns:
                        description: The types of Parquet columns. The other attributes get inferred types.
                        items:
                          description: A column of Parquet files.
                          properties:
                            name:
                              description: Name of the attribute.
                              maxLength: 255
                              minLength: 1
                              type: string
                            type:
                              description: "`string`, `integer`, `decimal:SCALE`, `double`, `boolean`, `binary` or `json`."
                              pattern: ^(string|integer|decimal:([12]?[0-9]|3[0-7])|double|boolean|binary|json)$
                              type: string
                          required:
                          - name
                          - type
                          type: object
                        maxItems: 248
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      credentialsSecretName:
                        description: A Secret like that of a backup store. It is required, so that a worker does not use the identity of its Kubernetes node.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      endpoint:
                        description: URL of the service, if it is not Amazon's, Google's or Azure's own.
                        maxLength: 1024
                        pattern: ^https?://[^\s]+$
                        type: string
                      format:
                        description: "`JSON` (the default) writes the changes. `PARQUET` writes a copy of the table and its changes, and is only for `target`."
                        enum:
                        - JSON
                        - PARQUET
                        type: string
                      region:
                        description: Region of the bucket.
                        maxLength: 64
                        minLength: 1
                        type: string
                      retireAfterSeconds:
                        description: "Renews a Parquet copy as it ages, and deletes the previous one, with its history, this long afterwards. Absent: no file is deleted."
                        format: int32
                        minimum: 0.0
                        type: integer
                      tlsSecretName:
                        description: A Secret with `ca.crt`.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      url:
                        description: "`s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`."
                        maxLength: 1024
                        pattern: ^(s3|gs|az)://[^/?#\s]+(/[^?#\s]*)?$
                        type: string
                    required:
                    - credentialsSecretName
                    - url
                    type: object
                  firehose:
                    description: Puts the same records into a Firehose stream.
                    properties:
                      approximateCreationDateTimePrecision:
                        description: "The unit of the records' times. Absent: `MILLISECOND`."
                        enum:
                        - MILLISECOND
                        - MICROSECOND
                        type: string
                      credentialsSecretName:
                        description: A Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      endpoint:
                        description: URL of the service, if it is not Amazon's own.
                        maxLength: 1024
                        pattern: ^https?://[^\s]+$
                        type: string
                      region:
                        description: "Region of the stream. Absent: that of its ARN."
                        maxLength: 64
                        minLength: 1
                        type: string
                      stream:
                        description: Name or ARN of the stream.
                        maxLength: 512
                        pattern: ^(arn:[a-z-]+:(kinesis|firehose):[-a-z0-9]+:[0-9]+:[a-z]+/)?[a-zA-Z0-9_.-]+$
                        type: string
                      tlsSecretName:
                        description: A Secret with `ca.crt`, and optionally `tls.crt` and `tls.key`.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                    required:
                    - credentialsSecretName
                    - stream
                    type: object
                    x-kubernetes-validations:
                    - message: region must be given, unless stream is an ARN
                      rule: has(self.region) || self.stream.startsWith('arn:')
                  http:
                    description: Posts each batch as Lambda's event.
                    properties:
                      headersSecretName:
                        description: A Secret whose members become headers, such as `Authorization`.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      timeoutInSeconds:
                        description: How long a worker waits for an answer.
                        format: int32
                        maximum: 900.0
                        minimum: 1.0
                        type: integer
                      tlsSecretName:
                        description: A Secret with `ca.crt`, and optionally `tls.crt` and `tls.key`.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      url:
                        description: Its URL.
                        maxLength: 2048
                        pattern: ^https?://[^\s]+$
                        type: string
                    required:
                    - url
                    type: object
                  kafka:
                    description: Produces the records to a topic.
                    properties:
                      brokers:
                        description: Bootstrap servers, as `HOST:PORT`.
                        items:
                          pattern: ^[^\s/]+:[0-9]+$
                          type: string
                        maxItems: 20
                        minItems: 1
                        type: array
                      credentialsSecretName:
                        description: A Secret with `username`, `password`, and optionally `mechanism`, for SASL.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      tls:
                        description: Whether the brokers use TLS.
                        type: boolean
                      tlsSecretName:
                        description: A Secret with `ca.crt`, and optionally `tls.crt` and `tls.key`.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      topic:
                        description: Name of the topic.
                        maxLength: 249
                        minLength: 1
                        pattern: ^[a-zA-Z0-9_.-]+$
                        type: string
                    required:
                    - brokers
                    - topic
                    type: object
                  kinesis:
                    description: Puts the records of DynamoDB's Kinesis destinations into a Kinesis data stream.
                    properties:
                      approximateCreationDateTimePrecision:
                        description: "The unit of the records' times. Absent: `MILLISECOND`."
                        enum:
                        - MILLISECOND
                        - MICROSECOND
                        type: string
                      credentialsSecretName:
                        description: A Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      endpoint:
                        description: URL of the service, if it is not Amazon's own.
                        maxLength: 1024
                        pattern: ^https?://[^\s]+$
                        type: string
                      region:
                        description: "Region of the stream. Absent: that of its ARN."
                        maxLength: 64
                        minLength: 1
                        type: string
                      stream:
                        description: Name or ARN of the stream.
                        maxLength: 512
                        pattern: ^(arn:[a-z-]+:(kinesis|firehose):[-a-z0-9]+:[0-9]+:[a-z]+/)?[a-zA-Z0-9_.-]+$
                        type: string
                      tlsSecretName:
                        description: A Secret with `ca.crt`, and optionally `tls.crt` and `tls.key`.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                    required:
                    - credentialsSecretName
                    - stream
                    type: object
                    x-kubernetes-validations:
                    - message: region must be given, unless stream is an ARN
                      rule: has(self.region) || self.stream.startsWith('arn:')
                type: object
                x-kubernetes-validations:
                - message: exactly one of http, cloudEvents, kafka, kinesis, firehose and files must be given
                  rule: "[has(self.http), has(self.cloudEvents), has(self.kafka), has(self.kinesis), has(self.firehose), has(self.files)].filter(f, f).size() == 1"
              tumblingWindowInSeconds:
                description: "The length of the windows over which the handler keeps a state. Absent: none."
                format: int32
                maximum: 900.0
                minimum: 0.0
                type: integer
              workers:
                default: 1
                description: Number of pods. They share the shards.
                format: int32
                maximum: 32.0
                minimum: 1.0
                type: integer
            required:
            - table
            - target
            type: object
            x-kubernetes-validations:
            - fieldPath: .startingPositionTimestamp
              message: "startingPositionTimestamp: is needed for startingPosition AT_TIMESTAMP, and only for that"
              rule: (self.startingPosition == 'AT_TIMESTAMP') == has(self.startingPositionTimestamp)
            - fieldPath: .maximumRecordAgeInSeconds
              message: "maximumRecordAgeInSeconds: must be -1, or 60 to 604800"
              rule: "!has(self.maximumRecordAgeInSeconds) || self.maximumRecordAgeInSeconds == -1 || self.maximumRecordAgeInSeconds >= 60"
            - fieldPath: .tumblingWindowInSeconds
              message: "tumblingWindowInSeconds: needs target.http and a parallelizationFactor of 1"
              rule: "!has(self.tumblingWindowInSeconds) || self.tumblingWindowInSeconds == 0 || (has(self.target.http) && (!has(self.parallelizationFactor) || self.parallelizationFactor == 1))"
            - fieldPath: .functionResponseTypes
              message: "functionResponseTypes: needs target.http"
              rule: "!has(self.functionResponseTypes) || self.functionResponseTypes.size() == 0 || has(self.target.http)"
          status:
            default:
              observedGeneration: -1
            description: Observed state of the trigger.
            properties:
              blocked:
                description: The records that hold up their shards, up to 10 of them.
                items:
                  description: The first record of a batch that fails.
                  properties:
                    attempts:
                      description: Failed attempts so far.
                      format: int64
                      type: integer
                    batch:
                      description: The batch that begins with it. Any record of that batch may be at fault.
                      properties:
                        lastSequenceNumber:
                          description: The sequence number of its last record.
                          type: string
                        records:
                          description: How many records it has.
                          format: int64
                          type: integer
                      required:
                      - lastSequenceNumber
                      - records
                      type: object
                    message:
                      description: Why the last one failed.
                      type: string
                    sequenceNumber:
                      description: Its sequence number.
                      type: string
                    shardId:
                      description: Its shard.
                      type: string
                    since:
                      description: The time of the first one.
                      format: date-time
                      type: string
                  required:
                  - attempts
                  - message
                  - sequenceNumber
                  - shardId
                  - since
                  type: object
                type: array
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
              counts:
                additionalProperties:
                  format: int64
                  type: integer
                description: "Records so far: `delivered`, `filtered` and `givenUp`. Those of the last that no failure destination got are also `discarded`."
                type: object
              discarded:
                description: Records that were given up without a failure destination, until `stator trigger acknowledge`.
                format: int64
                type: integer
              expired:
                description: Set once records have left the stream unread.
                properties:
                  lastAt:
                    description: When a worker last noticed it.
                    format: date-time
                    type: string
                  times:
                    description: How often a shard has lost records.
                    format: int64
                    type: integer
                required:
                - lastAt
                - times
                type: object
              gap:
                description: Set once the trigger has gone on with a new stream.
                properties:
                  afterStreamArn:
                    description: The stream that ended.
                    type: string
                  until:
                    description: When the next stream began.
                    format: date-time
                    type: string
                required:
                - afterStreamArn
                - until
                type: object
              lagSeconds:
                description: The age of the oldest record that is not done, rounded down to a multiple of 5. Present only while the state is `Running`.
                format: int64
                type: integer
              lastError:
                description: The last failure. It stays after the trigger has recovered.
                properties:
                  at:
                    description: When it happened.
                    format: date-time
                    type: string
                  message:
                    description: What happened.
                    type: string
                required:
                - at
                - message
                type: object
              observedGeneration:
                description: The generation of the spec that the operator has seen when it wrote this status.
                format: int64
                type: integer
              state:
                description: "`Running`, `Paused`, or `Unknown` if no worker has reported within a minute."
                type: string
              storageCluster:
                description: The `StorageCluster` that holds the checkpoints.
                type: string
            type: object
        required:
        - spec
        title: Trigger
        type: object
        x-kubernetes-validations:
        - message: "metadata.name: at most 50 characters, so that the names of the workers fit"
          rule: self.metadata.name.size() <= 50
    served: true
    storage: true
    subresources:
      status: {}
