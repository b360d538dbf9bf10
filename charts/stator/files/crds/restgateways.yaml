# Generated from operator/resources/src/crd by `cargo run --bin crdgen`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
    stator.dev/schema-release: "6000"
  name: restgateways.stator.dev
spec:
  group: stator.dev
  names:
    categories:
    - stator
    kind: RestGateway
    plural: restgateways
    shortNames:
    - ddbgateway
    singular: restgateway
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .status.endpoint
      name: Endpoint
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Serves tables as REST routes, to callers with a bearer token. Its Service is NAME-gateway.
        properties:
          spec:
            description: Serves tables as REST routes.
            properties:
              allowedOrigins:
                description: "The origins of the web pages that may call the routes, or `*`. Absent: none."
                items:
                  pattern: ^(\*|[a-z-]+://[-a-z0-9_.:\[\]]+)$
                  type: string
                maxItems: 50
                type: array
              replicas:
                default: 1
                description: Number of pods.
                format: int32
                maximum: 64.0
                minimum: 1.0
                type: integer
              resources:
                description: Resources of each pod, as in a container.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              role:
                description: The `Role` of this namespace that each caller assumes with its token. It must trust the issuer of the tokens.
                maxLength: 253
                minLength: 1
                pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                type: string
              roleArn:
                description: "In place of `role`: an IAM role that no object declares."
                maxLength: 2048
                pattern: ^arn:[a-z-]+:iam::[0-9]{12}:role/.+$
                type: string
              routes:
                description: The routes. Their tables must be in one `StorageCluster`.
                items:
                  description: The path of one table or index.
                  properties:
                    attributes:
                      description: "The only attributes beside the key that the route shows and changes. Absent: all. Without a value, the gateway is refused."
                      items:
                        maxLength: 255
                        minLength: 1
                        type: string
                      maxItems: 99
                      nullable: true
                      type: array
                      x-kubernetes-list-type: set
                    index:
                      description: A secondary index of that `Table`, to query in its place.
                      maxLength: 255
                      minLength: 3
                      type: string
                    methods:
                      description: Any of `GET`, `PUT`, `PATCH` and `DELETE`.
                      items:
                        maxLength: 6
                        pattern: ^(GET|PUT|PATCH|DELETE)$
                        type: string
                      maxItems: 4
                      minItems: 1
                      type: array
                      x-kubernetes-list-type: set
                    path:
                      description: The path, such as `/orders`. The values of the key follow it.
                      maxLength: 255
                      pattern: ^(/[.]*[-a-zA-Z0-9_][-a-zA-Z0-9_.]*)+$
                      type: string
                    table:
                      description: A `Table` of this namespace.
                      maxLength: 253
                      minLength: 1
                      pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                      type: string
                    types:
                      additionalProperties:
                        enum:
                        - S
                        - "N"
                        - B
                        - SS
                        - NS
                        - BS
                        - BOOL
                        - L
                        - M
                        type: string
                      description: DynamoDB's types of attributes, such as `SS` for a set of strings. Those of keys come from the `Table`.
                      type: object
                  required:
                  - methods
                  - path
                  - table
                  type: object
                  x-kubernetes-validations:
                  - message: an index has only the method GET
                    rule: "!has(self.index) || self.methods == ['GET']"
                maxItems: 100
                minItems: 1
                type: array
                x-kubernetes-list-map-keys:
                - path
                x-kubernetes-list-type: map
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
            required:
            - routes
            type: object
            x-kubernetes-validations:
            - message: exactly one of role and roleArn must be given
              rule: has(self.role) != has(self.roleArn)
          status:
            default:
              observedGeneration: -1
            description: Observed state of the gateway.
            properties:
              conditions:
                description: The state of the object. `Ready` says that the pods serve these routes, and that `role` is ready. It says nothing about `roleArn`.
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
                description: The URL of the Service.
                type: string
              observedGeneration:
                description: The generation of the spec that the operator has seen when it wrote this status.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: RestGateway
        type: object
        x-kubernetes-validations:
        - message: "metadata.name: at most 50 letters, digits and hyphens, the first a letter, so that it can name a Service"
          rule: self.metadata.name.matches('^[a-z][-a-z0-9]{0,49}$')
    served: true
    storage: true
    subresources:
      status: {}
