{{- $pods := .Values.pods | default dict -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "stator.name" . }}
  labels: {{- include "stator.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.operator.replicas }}
  selector:
    matchLabels: {{- include "stator.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- mergeOverwrite (dict) ($pods.labels | default dict) (.Values.operator.labels | default dict) (fromYaml (include "stator.selector" .)) | toYaml | nindent 8 }}
      annotations:
        {{- with mergeOverwrite (dict) ($pods.annotations | default dict) (.Values.operator.annotations | default dict) }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        # The operator reads its defaults only when it starts, so a change has to restart it.
        # The ConfigMap's labels do not count: under Flux they change with every Git revision.
        checksum/defaults: {{ (include (print $.Template.BasePath "/configmap.yaml") . | fromYaml).data | toJson | sha256sum }}
    spec:
      serviceAccountName: {{ include "stator.name" . }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      {{- if .Values.images.pullSecrets }}
      imagePullSecrets: {{ include "stator.pullSecrets" . }}
      {{- end }}
      {{- with .Values.operator.priorityClassName | default $pods.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.operator.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        {{- if not $pods.platformUserIds }}
        runAsUser: 65532
        runAsGroup: 65532
        {{- end }}
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 20
      containers:
        - name: operator
          image: {{ include "stator.image" (list . "operator") | quote }}
          imagePullPolicy: {{ include "stator.imagesAreLocal" . | eq "true" | ternary "Never" .Values.images.pullPolicy }}
          args: [run]
          env:
            - name: STATOR_DEFAULTS_FILE
              value: /etc/stator/defaults.yaml
            - name: STATOR_WORKER_IMAGE
              value: {{ include "stator.image" (list . "operator") | quote }}
            - name: STATOR_LEASE_NAME
              value: {{ include "stator.name" . }}
            - name: STATOR_RESYNC_SECONDS
              value: {{ .Values.operator.resyncSeconds | quote }}
            {{- with .Values.watchNamespaces }}
            - name: STATOR_WATCH_NAMESPACES
              value: {{ join "," . | quote }}
            {{- end }}
            - name: STATOR_LOG_FILTER
              value: {{ .Values.operator.logFilter | quote }}
            {{- if .Values.webhook.enabled }}
            - name: STATOR_WEBHOOK_SERVICE
              value: {{ include "stator.name" . }}-webhook
            - name: STATOR_WEBHOOK_PORT
              value: {{ include "stator.webhookPort" . | quote }}
            - name: STATOR_WEBHOOK_CONFIGURATION
              value: {{ include "stator.name" . }}
            {{- end }}
            - name: STATOR_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: STATOR_POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: STATOR_POD_IPS
              valueFrom: {fieldRef: {fieldPath: status.podIPs}}
            {{- /* Server-side apply refuses two variables of one name. */}}
            {{- $overridden := list "STATOR_LOG_FILTER" }}
            {{- range .Values.operator.env }}
            {{- $overridden = append $overridden .name }}
            {{- end }}
            {{- range $pods.env }}
            {{- if not (has .name $overridden) }}
            - {{ toJson . }}
            {{- end }}
            {{- end }}
            {{- with .Values.operator.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: ops
              containerPort: 9092
            {{- if .Values.webhook.enabled }}
            - name: webhook
              containerPort: {{ include "stator.webhookPort" . }}
            {{- end }}
          livenessProbe:
            httpGet: {path: /livez, port: ops}
            periodSeconds: 10
            failureThreshold: 6
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: ops}
            periodSeconds: 2
          resources: {{- toYaml .Values.operator.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: defaults
              mountPath: /etc/stator
              readOnly: true
      volumes:
        - name: defaults
          configMap:
            name: {{ include "stator.name" . }}
