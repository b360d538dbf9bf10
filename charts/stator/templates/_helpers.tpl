{{/* The name of everything that belongs to the operator. */}}
{{- define "stator.name" -}}
{{- printf "%s-operator" .Release.Name | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{- define "stator.selector" -}}
app.kubernetes.io/name: stator
app.kubernetes.io/component: operator
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "stator.labels" -}}
{{ include "stator.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | replace "+" "_" | trunc 63 | trimAll "-_." | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimAll "-_." }}
{{- end -}}

{{/* monitoringLabels ROOT LABELS: ours and the user's. `--set` makes a number of 1, and a label is always text. */}}
{{- define "stator.monitoringLabels" -}}
{{- $labels := include "stator.labels" (first .) | fromYaml -}}
{{- $_ := set $labels "app.kubernetes.io/component" "monitoring" -}}
{{- range $name, $value := last . -}}
{{- $_ := set $labels $name (toString $value) -}}
{{- end -}}
{{- toYaml $labels -}}
{{- end -}}

{{/* image NAME: registry/stator-NAME:tag */}}
{{- define "stator.image" -}}
{{- $root := index . 0 -}}
{{- $registry := default "local" $root.Values.images.registry | trimSuffix "/" -}}
{{- printf "%s/stator-%s:%s" $registry (index . 1) (default $root.Chart.AppVersion $root.Values.images.tag) -}}
{{- end -}}

{{/* Whether the images have no registry. They are never pulled then: at Docker Hub `local/…` belongs to somebody else. */}}
{{- define "stator.imagesAreLocal" -}}
{{- if eq (default "local" .Values.images.registry | trimSuffix "/") "local" }}true{{ end -}}
{{- end -}}

{{/* `helm upgrade --reuse-values` may bring values without it. */}}
{{- define "stator.webhookPort" -}}
{{- .Values.webhook.port | default 9443 | int -}}
{{- end -}}

{{- define "stator.pullSecrets" -}}
{{- $secrets := list -}}
{{- range .Values.images.pullSecrets -}}
{{- $secrets = append $secrets (kindIs "string" . | ternary (dict "name" .) .) -}}
{{- end -}}
{{- toJson $secrets -}}
{{- end -}}

{{/* The account as text. YAML reads digits without quotes as a number, and as an octal number if the first is a zero. */}}
{{- define "stator.accountId" -}}
{{- $account := .Values.storageCluster.accountId -}}
{{- if kindIs "string" $account -}}
{{- $account -}}
{{- else if or (eq (int64 $account) 0) (ge (int64 $account) 100000000000) -}}
{{- printf "%012d" (int64 $account) -}}
{{- else -}}
{{- fail (printf "storageCluster.accountId: %d has fewer than 12 digits; put it in quotes, so that zeros at its beginning count" (int64 $account)) -}}
{{- end -}}
{{- end -}}
