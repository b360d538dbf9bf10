# Generated from operator/src/crd by `cargo run --bin crdgen`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: globaltables.stator.dev
spec:
  group: stator.dev
  names:
    categories:
    - stator
    kind: GlobalTable
    plural: globaltables
    singular: globaltable
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.globalTableStatus
      name: Status
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A table with replicas in several Regions. Its controller comes in a later version; the status says so.
        properties:
          spec:
            description: A table with replicas in several Regions.
            properties:
              globalTableName:
                description: Name of the table, the same in every Region.
                maxLength: 255
                minLength: 3
                pattern: ^[a-zA-Z0-9_.-]+$
                type: string
              replicationGroup:
                description: The Regions that hold a replica.
                items:
                  description: One Region of a global table.
                  properties:
                    regionName:
                      description: Name of the Region.
                      type: string
                  type: object
                maxItems: 50
                type: array
            required:
            - globalTableName
            - replicationGroup
            type: object
          status:
            description: Observed state of the global table.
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
                      description: '`True`, `False` or `Unknown`.'
                      enum:
                      - 'True'
                      - 'False'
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
                description: When the global table was created.
                format: date-time
                type: string
              globalTableStatus:
                description: '`CREATING`, `ACTIVE`, `DELETING` or `UPDATING`.'
                type: string
              observedGeneration:
                description: The generation of the spec that the operator has seen when it wrote this status.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: GlobalTable
        type: object
    served: true
    storage: true
    subresources:
      status: {}
