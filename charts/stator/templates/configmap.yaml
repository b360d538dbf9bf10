{{- $storageCluster := .Values.storageCluster }}
{{- if not (kindIs "invalid" $storageCluster.accountId) }}
{{- $storageCluster = merge (dict "accountId" (include "stator.accountId" .)) $storageCluster }}
{{- end }}
{{- /* Without a request, Kubernetes would request the whole limit. */}}
{{- $resources := $storageCluster.resources | default dict }}
{{- if and (hasKey ($resources.limits | default dict) "cpu") (not (hasKey ($resources.requests | default dict) "cpu")) }}
{{- $storageCluster = mergeOverwrite (deepCopy $storageCluster) (dict "resources" (dict "requests" (dict "cpu" "250m"))) }}
{{- end }}
{{- /* A volume without a size would get that of a storage node. */}}
{{- $cache := deepCopy (.Values.daxCluster.spec | default dict) }}
{{- if kindIs "map" $cache.volume }}
{{- $_ := set $cache.volume "size" ($cache.volume.size | default "1Gi") }}
{{- end }}
{{- /* A coherent cache needs strong fills. */}}
{{- if eq (toString $cache.fillConsistency) "eventual" }}
{{- $_ := set $cache "coherent" false }}
{{- end }}
# The operator's defaults, for everything that a manifest leaves open.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "stator.name" . }}
  labels: {{- include "stator.labels" . | nindent 4 }}
data:
  defaults.yaml: |
    storageNodeImage: {{ include "stator.image" (list . "storage-node") | quote }}
    daxProxyImage: {{ include "stator.image" (list . "dax-proxy") | quote }}
    imagePullPolicy: {{ .Values.images.pullPolicy | quote }}
    imagePullSecrets: {{ include "stator.pullSecrets" . }}
    networkPolicies: {{ .Values.networkPolicies.enabled }}
    operatorNamespace: {{ .Release.Namespace | quote }}
    operatorPodLabels: {{ fromYaml (include "stator.selector" .) | toJson }}
    {{- /* Only what is set: `images.tag` may name an older operator, which refuses unknown keys. */}}
    {{- with .Values.clusterDomain }}
    clusterDomain: {{ quote . }}
    {{- end }}
    {{- $pods := .Values.pods | default dict }}
    {{- if not $pods.defaultLimits }}
    {{- $pods = omit $pods "defaultLimits" }}
    {{- end }}
    {{- if or (values $pods | compact) (hasKey $pods "ipv6") }}
    pods: {{ toJson $pods }}
    {{- end }}
    {{- if eq (toString .Values.createDefaultClusters) "false" }}
    createDefaultClusters: false
    {{- end }}
    storageCluster: {{ $storageCluster | toJson }}
    daxCluster:
      enabled: {{ .Values.daxCluster.enabled }}
      spec: {{ $cache | toJson }}
