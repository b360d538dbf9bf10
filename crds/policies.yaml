# Generated from operator/resources/src/crd by `cargo run --bin crdgen`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
    stator.dev/schema-release: "6000"
  name: policies.stator.dev
spec:
  group: stator.dev
  names:
    categories:
    - stator
    kind: Policy
    plural: policies
    shortNames:
    - ddbpolicy
    singular: policy
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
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
        description: A managed IAM policy in a storage cluster.
        properties:
          spec:
            description: Desired state of a managed policy.
            properties:
              name:
                description: "Name in IAM. Absent: the name of this object."
                maxLength: 128
                minLength: 1
                pattern: ^[a-zA-Z0-9_+=,.@-]+$
                type: string
              policyDocument:
                description: The policy, as a JSON document.
                type: string
              stator:
                default: {}
                description: Fields that ACK does not have.
                properties:
                  storageCluster:
                    description: "The `StorageCluster` of this namespace. Absent: `default`."
                    maxLength: 40
                    minLength: 1
                    pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                    type: string
                type: object
            required:
            - policyDocument
            type: object
          status:
            default:
              observedGeneration: -1
            description: Observed state in IAM.
            properties:
              accessKeyID:
                description: "For an `AccessKey`: the key that its Secret last held."
                type: string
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
            type: object
        required:
        - spec
        title: Policy
        type: object
    served: true
    storage: true
    subresources:
      status: {}
