{{- if .Values.webhook.enabled }}
# Adds a cache to pods that request one by an annotation. While no operator runs, pods are created without it (`Ignore`).
# Also adds roles. Those pods are refused meanwhile (`Fail`), because their SDK would call AWS.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "stator.name" . }}-webhook
  labels: {{- include "stator.labels" . | nindent 4 }}
spec:
  selector: {{- include "stator.selector" . | nindent 4 }}
  ports:
    - name: webhook
      port: 443
      targetPort: webhook
      protocol: TCP
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: {{ include "stator.name" . }}
  labels: {{- include "stator.labels" . | nindent 4 }}
webhooks:
  - name: dax-sidecar.stator.dev
    admissionReviewVersions: [v1]
    # The operator adds `caBundle`, the authority of the certificate that it makes.
    clientConfig:
      service:
        name: {{ include "stator.name" . }}-webhook
        namespace: {{ .Release.Namespace }}
        path: /inject-dax
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods]
        scope: Namespaced
    # Kubernetes needs these pods to run the operator.
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: NotIn
          values: [kube-system]
        {{- with .Values.watchNamespaces }}
        - key: kubernetes.io/metadata.name
          operator: In
          values: {{ toJson . }}
        {{- end }}
    # The API server calls the operator only for pods with the annotation, so the operator's own pod never waits for it.
    matchConditions:
      - name: asks-for-a-cache
        expression: "has(object.metadata.annotations) && 'stator.dev/dax-sidecar' in object.metadata.annotations"
    failurePolicy: Ignore
    reinvocationPolicy: IfNeeded
    sideEffects: None
    timeoutSeconds: 5
  - name: identity.stator.dev
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: {{ include "stator.name" . }}-webhook
        namespace: {{ .Release.Namespace }}
        path: /inject-dax
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods]
        scope: Namespaced
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: NotIn
          values: [kube-system]
        {{- with .Values.watchNamespaces }}
        - key: kubernetes.io/metadata.name
          operator: In
          values: {{ toJson . }}
        {{- end }}
    matchConditions:
      - name: asks-for-a-role
        expression: "has(object.metadata.annotations) && 'stator.dev/identity' in object.metadata.annotations && object.metadata.annotations['stator.dev/identity'] != 'false'"
    failurePolicy: Fail
    reinvocationPolicy: IfNeeded
    sideEffects: None
    timeoutSeconds: 5
  # Keeps the custom resource definitions of a later release during a rollback, so that no object loses a field.
  - name: schemas.stator.dev
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: {{ include "stator.name" . }}-webhook
        namespace: {{ .Release.Namespace }}
        path: /keep-schemas
    rules:
      - apiGroups: [apiextensions.k8s.io]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [customresourcedefinitions]
        scope: Cluster
    # An upgrade, and any other definition, never waits for the operator.
    matchConditions:
      - name: returns-to-an-earlier-release
        expression: >-
          [object, oldObject].all(it, has(it.metadata.annotations) && 'stator.dev/schema-release' in it.metadata.annotations)
          && int(object.metadata.annotations['stator.dev/schema-release']) < int(oldObject.metadata.annotations['stator.dev/schema-release'])
    failurePolicy: Fail
    sideEffects: None
    timeoutSeconds: 10
{{- end }}
