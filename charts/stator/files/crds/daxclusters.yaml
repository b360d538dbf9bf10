# Generated from operator/resources/src/crd by `cargo run --bin crdgen`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
    stator.dev/schema-release: "6000"
  name: daxclusters.stator.dev
spec:
  group: stator.dev
  names:
    categories:
    - stator
    kind: DaxCluster
    plural: daxclusters
    shortNames:
    - dax
    singular: daxcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.replicas
      name: Replicas
      type: integer
    - jsonPath: .status.readyReplicas
      name: Ready-Replicas
      type: integer
    - jsonPath: .status.primary
      name: Primary
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .status.endpoint
      name: Endpoint
      priority: 1
      type: string
    - jsonPath: .status.image
      name: Image
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A DAX-compatible cache in front of a storage cluster or of any other DynamoDB endpoint.
        properties:
          spec:
            description: Desired state of a cache cluster.
            properties:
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
                - message: "destination: a cache has no store"
                  rule: "!has(self.destination) || self.destination == 'stdout'"
              coherent:
                default: false
                description: |-
                  Show writes that bypass the cache within a second. Stator reports those of every table; with another upstream, a table needs
                  a stream. A table has no hits while its changes are not known, as when the database has no leader.
                type: boolean
              env:
                description: Further environment variables, as in a container. They override other variables, but not the flags that the operator sets.
                items:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                type: array
              fillConsistency:
                default: strong
                description: |-
                  How the cache reads an item that it does not hold. `strong`: consistently. `eventual`: at half the cost, and the item may be
                  older than the last write.
                enum:
                - strong
                - eventual
                type: string
              freshQueries:
                description: |-
                  Let a Query of a table or a local index, and a Scan of a table, see every write that was acknowledged through the cache. A miss
                  then costs a strongly consistent read. Absent: false.
                type: boolean
              image:
                description: "Image of the cache nodes. Absent: the image of the operator's version."
                type: string
              imagePullPolicy:
                description: When kubelets pull the image.
                enum:
                - Always
                - IfNotPresent
                - Never
                type: string
              itemTTL:
                description: |-
                  How long the cache may serve an item after it was read or written through the cache: a number and ms, s, m or h. Sidecars
                  take the time for their own cache. Absent: 5m, but no limit on the nodes of a coherent cache in front of Stator.
                pattern: ^[0-9]{1,9}(ms|s|m|h)$
                type: string
              logFilter:
                description: Log filter of the cache nodes at start, as in `RUST_LOG`.
                type: string
              memory:
                default: 256Mi
                description: Memory for cached items and query results, as a Kubernetes quantity.
                pattern: ^[0-9]+(Ki|Mi|Gi|Ti|k|M|G|T)?$
                type: string
              nodeSelector:
                additionalProperties:
                  type: string
                description: Labels that a Kubernetes node must have to run the pods.
                type: object
              podAnnotations:
                additionalProperties:
                  type: string
                description: Further annotations of the pods. They override the chart's `pods.annotations`.
                type: object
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
              queryTTL:
                description: |-
                  How long the cache may serve a result of Query or Scan: a number and ms, s, m or h. Sidecars take the time for their own
                  cache. Absent: as for `itemTTL`.
                pattern: ^[0-9]{1,9}(ms|s|m|h)$
                type: string
              replicas:
                default: 1
                description: "Number of cache nodes: one primary, and replicas that take over from it."
                format: int32
                type: integer
                x-kubernetes-validations:
                - message: "replicas must be between 1 and 11: one primary and up to ten replicas"
                  rule: self >= 1 && self <= 11
              resources:
                description: |-
                  Requests and limits of each cache node, as in a container. Absent: requests for a little processor time
                  and for the memory that fits `memory`.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              service:
                description: The Service of the cache. Its NetworkPolicy still admits only the pods of this namespace and of the storage cluster's guests.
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
              tls:
                default: {}
                description: |-
                  The certificate with which cache nodes serve clients under TLS, on port 9111. The operator's CA is `ca.crt` of the Secret
                  `NAME-dax-tls`.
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
              upstream:
                description: "The DynamoDB endpoint behind the cache. Absent: the storage cluster of the same name."
                properties:
                  callersSecretName:
                    description: Secret with a member `credentials.json` that lists the callers which the cache accepts.
                    maxLength: 253
                    minLength: 1
                    type: string
                  credentialsSecretName:
                    description: Secret with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY` for that endpoint.
                    maxLength: 253
                    minLength: 1
                    type: string
                  endpoint:
                    description: URL of any DynamoDB endpoint.
                    maxLength: 1024
                    minLength: 8
                    pattern: ^https?://
                    type: string
                  region:
                    description: Region of that endpoint.
                    maxLength: 64
                    minLength: 1
                    pattern: ^[a-z0-9-]+$
                    type: string
                  serviceAccountName:
                    description: |-
                      Service account of the cache nodes, to which a cloud gives a role at that endpoint. The nodes use the role if there is no
                      `credentialsSecretName`.
                    maxLength: 253
                    minLength: 1
                    type: string
                  storageCluster:
                    description: A `StorageCluster` of the same namespace.
                    maxLength: 40
                    minLength: 1
                    pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                    type: string
                type: object
                x-kubernetes-validations:
                - message: exactly one of storageCluster and endpoint must be given
                  rule: has(self.storageCluster) != has(self.endpoint)
                - message: endpoint also needs region, callersSecretName, and credentialsSecretName or serviceAccountName
                  rule: "!has(self.endpoint) || (has(self.region) && (has(self.credentialsSecretName) || has(self.serviceAccountName)) && has(self.callersSecretName))"
                - message: "serviceAccountName needs endpoint: a storage cluster gives its cache a key"
                  rule: has(self.endpoint) || !has(self.serviceAccountName)
              volume:
                description: |-
                  A claim for each cache node, for the attribute lists of DAX clients. Cannot be added or changed. Absent: a new cache keeps the
                  lists in its storage cluster, and has no claims. With `upstream.endpoint` or `image`, it has claims of 1Gi.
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
                - message: "volume cannot be changed: claim templates are immutable"
                  rule: self == oldSelf
            type: object
          status:
            default:
              observedGeneration: -1
            description: Observed state of the cache cluster.
            properties:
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
              endpoint:
                description: URL for clients.
                type: string
              image:
                description: Image in the present template of the pods.
                type: string
              observedGeneration:
                description: The generation of the spec that the operator has seen when it wrote this status.
                format: int64
                type: integer
              primary:
                description: Pod of the primary, through which all writes go.
                type: string
              progress:
                description: Progress of a start or of an update. Absent when all nodes are ready.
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
              readyReplicas:
                default: 0
                description: Number of cache nodes that can serve.
                format: int64
                type: integer
              replicas:
                default: 0
                description: Number of cache nodes that the spec asks for.
                format: int64
                type: integer
              tlsEndpoint:
                description: URL for clients of the native DAX protocol under TLS.
                type: string
            type: object
        required:
        - spec
        title: DaxCluster
        type: object
        x-kubernetes-validations:
        - message: "metadata.name: at most 40 characters, so that the names of pods and volumes fit"
          rule: self.metadata.name.size() <= 40
        - message: "metadata.name: must be a DNS label (a-z, 0-9, -), since Services carry it"
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - message: "spec.volume cannot be added: claim templates are immutable"
          rule: "!has(self.spec.volume) || has(oldSelf.spec.volume)"
        - message: "spec.coherent needs fillConsistency strong: an eventual read could bring back an item that the upstream has reported as changed"
          rule: "!self.spec.coherent || self.spec.fillConsistency == 'strong'"
    served: true
    storage: true
    subresources:
      scale:
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
