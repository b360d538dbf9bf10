{{- if .Values.networkPolicies.enabled }}
# The operator serves only its ops port and the webhook.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "stator.name" . }}
  labels: {{- include "stator.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "stator.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 9092
          protocol: TCP
        {{- if .Values.webhook.enabled }}
        - port: {{ include "stator.webhookPort" . }}
          protocol: TCP
        {{- end }}
{{- end }}
