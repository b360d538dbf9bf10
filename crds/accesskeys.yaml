# Generated from operator/resources/src/crd by `cargo run --bin crdgen`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
    stator.dev/schema-release: "6000"
  name: accesskeys.stator.dev
spec:
  group: stator.dev
  names:
    categories:
    - stator
    kind: AccessKey
    plural: accesskeys
    shortNames:
    - ddbkey
    singular: accesskey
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
        description: An IAM user whose access key the operator keeps in the Secret of the same name.
        properties:
          spec:
            description: Desired state of an access key.
            properties:
              inlinePolicies:
                additionalProperties:
                  type: string
                description: JSON documents by name.
                type: object
              overlapSeconds:
                description: "How long the previous key stays valid. It also stays while a pod of this namespace has it in its environment. Absent: 86400."
                format: int32
                minimum: 0.0
                type: integer
              permissionsBoundary:
                description: ARN of the managed policy that limits all others.
                type: string
              policies:
                description: ARNs of managed policies.
                items:
                  type: string
                type: array
              policyRefs:
                description: "`Policy` objects of this namespace and storage cluster."
                items:
                  properties:
                    from:
                      description: The object that is referred to.
                      properties:
                        name:
                          description: Name of the object.
                          type: string
                      required:
                      - name
                      type: object
                  required:
                  - from
                  type: object
                type: array
              revision:
                default: 0
                description: Change this number to rotate the key.
                format: int32
                minimum: 0.0
                type: integer
              rotateAfterDays:
                description: "The operator rotates a key of this age. Absent: never."
                format: int32
                maximum: 3650.0
                minimum: 1.0
                type: integer
              stator:
                default: {}
                description: Where the key is valid.
                properties:
                  storageCluster:
                    description: "The `StorageCluster`: `NAME` in this namespace, or `NAMESPACE/NAME` as its guest. Absent: `default`."
                    maxLength: 104
                    minLength: 1
                    pattern: ^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z]([-a-z0-9]{0,38}[a-z0-9])?$
                    type: string
                type: object
            type: object
            x-kubernetes-validations:
            - message: "policies, policyRefs and permissionsBoundary: not allowed for a guest; use inlinePolicies"
              rule: "!(has(self.stator) && has(self.stator.storageCluster) && self.stator.storageCluster.contains('/')) || !(has(self.policies) || has(self.policyRefs) || has(self.permissionsBoundary))"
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
        title: AccessKey
        type: object
        x-kubernetes-validations:
        - message: "metadata.name: at most 54 characters, so that the name of the user fits"
          rule: self.metadata.name.size() <= 54
    served: true
    storage: true
    subresources:
      status: {}
