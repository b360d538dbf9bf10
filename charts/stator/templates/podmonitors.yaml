{{- $values := dig "podMonitors" dict (.Values.monitoring | default dict) }}
{{- if $values.enabled }}
{{- $clusters := dict "any" true }}
{{- with $values.namespaces }}
{{- $clusters = dict "matchNames" . }}
{{- end }}
{{- $monitors := list
  (dict "job" "storage" "component" "storage-node" "clusterLabel" "stator_dev_storage_cluster")
  (dict "job" "cache" "component" "dax-proxy" "clusterLabel" "stator_dev_dax_cluster")
  (dict "job" "worker" "component" "worker" "clusterLabel" "stator_dev_worker_of")
  (dict "job" "operator") }}
{{- range $monitors }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $.Release.Name }}-{{ .job }}
  labels: {{- include "stator.monitoringLabels" (list $ $values.labels) | nindent 4 }}
spec:
  {{- if .component }}
  namespaceSelector: {{- toYaml $clusters | nindent 4 }}
  selector:
    matchLabels:
      app.kubernetes.io/name: stator
      app.kubernetes.io/component: {{ .component }}
  {{- else }}
  namespaceSelector:
    matchNames: [{{ $.Release.Namespace | quote }}]
  selector:
    matchLabels: {{- include "stator.selector" $ | nindent 6 }}
  {{- end }}
  podMetricsEndpoints:
    - port: ops
      path: /metrics
      {{- with $values.interval }}
      interval: {{ . | quote }}
      {{- end }}
      {{- if not .component }}
      # The operator's metrics of a schedule or cluster name that object's namespace.
      honorLabels: true
      {{- end }}
      # The labels that the alerts and the dashboards go by.
      relabelings:
        - {action: replace, targetLabel: job, replacement: "stator-{{ .job }}"}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        {{- with .clusterLabel }}
        - {action: replace, targetLabel: stator_cluster, sourceLabels: [__meta_kubernetes_pod_label_{{ . }}]}
        {{- end }}
{{- end }}
{{- end }}
