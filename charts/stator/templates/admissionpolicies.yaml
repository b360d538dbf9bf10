{{- if .Values.webhook.enabled }}
# The API server evaluates these policies itself, so they also hold while no operator runs.
{{- $name := include "stator.name" . }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-deletion-protection
  labels: {{- include "stator.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [stator.dev], apiVersions: ["*"], operations: [DELETE], resources: [storageclusters]}
  validations:
    # A namespace that is being deleted loses its pods and volumes anyway, and would only be stuck.
    - expression: >-
        !oldObject.spec.?deletionProtectionEnabled.orValue(false) || namespaceObject.status.phase == 'Terminating'
      message: "spec.deletionProtectionEnabled: set it to false before you delete this StorageCluster"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-annotations
  labels: {{- include "stator.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - {apiGroups: [stator.dev], apiVersions: ["*"], operations: [CREATE, UPDATE], resources: ["*"]}
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
      - {apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments, statefulsets, daemonsets]}
      - {apiGroups: [batch], apiVersions: [v1], operations: [CREATE], resources: [jobs]}
  variables:
    - name: kind
      expression: "request.kind.group == 'stator.dev' ? request.kind.kind : 'Pod'"
    - name: given
      expression: >-
        request.kind.group in ['apps', 'batch']
        ? dyn(object).spec.template.?metadata.?annotations.orValue({}) : dyn(object).metadata.?annotations.orValue({})
    # The annotations that have an effect, by kind. docs/reference/kubernetes.md explains them.
    - name: known
      expression: >-
        {
          'Table': ['services.k8s.aws/deletion-policy', 'services.k8s.aws/read-only', 'services.k8s.aws/adoption-policy',
            'services.k8s.aws/adoption-fields', 'stator.dev/accept-loss'],
          'Backup': ['services.k8s.aws/deletion-policy', 'services.k8s.aws/read-only'],
          'GlobalTable': ['services.k8s.aws/read-only'],
          'StorageCluster': ['stator.dev/accept-loss', 'stator.dev/paused', 'stator.dev/hibernation', 'stator.dev/fenced-nodes'],
          'DaxCluster': ['stator.dev/paused'],
          'Pod': ['stator.dev/identity', 'stator.dev/role', 'stator.dev/aws-variables', 'stator.dev/dax-sidecar',
            'stator.dev/dax-sidecar-credentials', 'stator.dev/dax-sidecar-ca', 'stator.dev/dax-sidecar-memory',
            'stator.dev/dax-sidecar-cpu-request', 'stator.dev/dax-sidecar-cpu-limit',
            'stator.dev/dax-sidecar-memory-request', 'stator.dev/dax-sidecar-memory-limit']
        }[?variables.kind].orValue([])
    # The operator itself writes the hash, and its record of newer fields.
    - name: unknown
      expression: >-
        variables.given.filter(name, !(name in variables.known) && !(name in ['stator.dev/applied-hash', 'stator.dev/newer-fields'])
          && (name.startsWith('stator.dev/') || (variables.kind != 'Pod' && name.contains('services.k8s.aws/'))))
  validations:
    - expression: size(variables.unknown) == 0
      messageExpression: "'the annotation ' + string(variables.unknown[0]) + ' has no effect on a ' + variables.kind"
{{- range $policy, $action := dict "deletion-protection" "Deny" "annotations" "Warn" }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-{{ $policy }}
  labels: {{- include "stator.labels" $ | nindent 4 }}
spec:
  policyName: {{ $name }}-{{ $policy }}
  validationActions: [{{ $action }}]
  {{- with $.Values.watchNamespaces }}
  matchResources:
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: In, values: {{ toJson . }}}
  {{- end }}
{{- end }}
{{- end }}
