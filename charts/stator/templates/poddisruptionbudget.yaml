{{- if gt (int .Values.operator.replicas) 1 }}
# A drain leaves one operator running, so that the webhook keeps answering.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "stator.name" . }}
  labels: {{- include "stator.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "stator.selector" . | nindent 6 }}
{{- end }}
