{{- /* The rules for the objects of one namespace. They are in the ClusterRole, or in a Role for each of `watchNamespaces`. */}}
{{- define "stator.namespacedRules" }}
  # The controllers watch these.
  - apiGroups: [stator.dev]
    resources: [tables, globaltables, backups, scheduledbackups, storageclusters, daxclusters, roles, policies, accesskeys, triggers, migrations, restgateways]
    verbs: [get, list, watch]
  # The finalizer of a Table, and the spec of one that adopts a table.
  - apiGroups: [stator.dev]
    resources: [tables]
    verbs: [patch]
  # The Tables of a GlobalTable, and its finalizer.
  - apiGroups: [stator.dev]
    resources: [tables]
    verbs: [create]
  - apiGroups: [stator.dev]
    resources: [globaltables]
    verbs: [patch]
  # Their finalizers.
  - apiGroups: [stator.dev]
    resources: [triggers, migrations]
    verbs: [patch]
  # The backups of a schedule, and the finalizers of all.
  - apiGroups: [stator.dev]
    resources: [backups]
    verbs: [create, patch, delete]
  # Owner references that block their owner's deletion, where the API server asks for this right.
  - apiGroups: [stator.dev]
    resources: [storageclusters/finalizers, daxclusters/finalizers, accesskeys/finalizers, triggers/finalizers, migrations/finalizers, restgateways/finalizers]
    verbs: [update]
  # The clusters `default`, created for the first Table of a namespace, and those of a GlobalTable's local Regions.
  - apiGroups: [stator.dev]
    resources: [storageclusters, daxclusters]
    verbs: [create, patch]
  # Conditions.
  - apiGroups: [stator.dev]
    resources:
      - tables/status
      - globaltables/status
      - backups/status
      - scheduledbackups/status
      - storageclusters/status
      - daxclusters/status
      - roles/status
      - policies/status
      - accesskeys/status
      - triggers/status
      - migrations/status
      - restgateways/status
    verbs: [patch]
  # For `tls.issuerRef`.
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, patch]
  # Children, by server-side apply. It needs `patch`, and `create` for new objects.
  # The StatefulSet of a rack is deleted when its last storage node has left, and made anew around its pods when volumes grow.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  # The workers of Triggers, Migrations and RestGateways.
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, create, patch]
  # A watch reports a Service that has changed, so that the operator need not read them all in each resync.
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list, watch, create, patch]
  # The list of storage nodes, and the settings that sidecars take from their DaxCluster.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, create, patch]
  # Cache nodes get the right to hold the Lease of their cluster. Kubernetes lets only a holder of a right grant it.
  - apiGroups: [""]
    resources: [serviceaccounts]
    verbs: [get, create, patch]
  - apiGroups: [rbac.authorization.k8s.io]
    resources: [roles, rolebindings]
    verbs: [get, create, patch]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, patch, update]
  {{- if .Values.networkPolicies.enabled }}
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, create, patch]
  {{- else }}
  # To delete the policies that exist from before they were switched off.
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, delete]
  {{- end }}
  # A cluster's keys are created once and read again. The list of callers, certificates and the Secrets of AccessKeys are patched.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch]
  # The volumes of a deleted cluster, and the one for backups. Claims grow, and they are deleted when their storage node has left.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, patch, delete]
  # Rolling updates evict outdated pods one at a time, and delete those that do not run or whose cluster has never formed.
  # A fence deletes the pod of its node, and takes its scheduling gate off the other pods of the rack.
  # Pods that lack a grant are listed, and lose their label when they have one.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, patch, delete]
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # To say why a StatefulSet cannot create a pod.
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
{{- end }}
# The comment of each rule says what the operator needs it for. It may delete only
# - pods, one at a time during a rolling update, and those of fenced storage nodes,
# - the StatefulSet and the volume claims of storage nodes that have left their cluster,
# - backups that a schedule no longer keeps,
# - the Deployments of workers that must not run,
# - network policies, when they are switched off.
# It reads Secrets by name and cannot list them.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "stator.name" . }}
  labels: {{- include "stator.labels" . | nindent 4 }}
rules:
  # The issuer and the public keys of service account tokens.
  - nonResourceURLs: [/.well-known/openid-configuration, /openid/v1/jwks]
    verbs: [get]
  # To say why a volume keeps its pod from being scheduled, whether a kube node is left that can reach it, and which kube node
  # has stopped answering. Also to count the kube nodes and zones for a new cluster.
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [list]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
  - apiGroups: [""]
    resources: [nodes]
    verbs: [list]
  # The deletion policy of a namespace.
  - apiGroups: [""]
    resources: [namespaces]
    {{- with .Values.watchNamespaces }}
    resourceNames: {{ toJson . }}
    {{- end }}
    verbs: [get]
{{- if .Values.webhook.enabled }}
  # The authority of the webhook's certificate.
  - apiGroups: [admissionregistration.k8s.io]
    resources: [mutatingwebhookconfigurations]
    resourceNames: [{{ include "stator.name" . }}]
    verbs: [get, patch]
{{- end }}
{{- if not .Values.watchNamespaces }}
{{- include "stator.namespacedRules" . }}
{{- end }}
{{- range .Values.watchNamespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "stator.name" $ }}-manager
  namespace: {{ quote . }}
  labels: {{- include "stator.labels" $ | nindent 4 }}
rules:
{{- include "stator.namespacedRules" $ }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "stator.name" $ }}-manager
  namespace: {{ quote . }}
  labels: {{- include "stator.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "stator.name" $ }}-manager
subjects:
  - kind: ServiceAccount
    name: {{ include "stator.name" $ }}
    namespace: {{ $.Release.Namespace }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "stator.name" . }}
  labels: {{- include "stator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "stator.name" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "stator.name" . }}
    namespace: {{ .Release.Namespace }}
---
# The lease of the leading operator.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "stator.name" . }}
  labels: {{- include "stator.labels" . | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ include "stator.name" . }}]
    verbs: [get, update]
  {{- if .Values.watchNamespaces }}
  # The key of the guests' sessions, which must outlive the namespace of their cluster.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [stator-session-key]
    verbs: [get]
  {{- end }}
  {{- if and .Values.watchNamespaces .Values.webhook.enabled }}
  # The webhook's certificate and its authority.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ include "stator.name" . }}-webhook-tls, {{ include "stator.name" . }}-webhook-ca]
    verbs: [get, patch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "stator.name" . }}
  labels: {{- include "stator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "stator.name" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "stator.name" . }}
    namespace: {{ .Release.Namespace }}
---
# For people: Kubernetes' roles `edit` and `view` include the custom resources.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Name }}-edit
  labels:
    {{- include "stator.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [stator.dev]
    resources: [tables, globaltables, backups, scheduledbackups, storageclusters, daxclusters, triggers, migrations, restgateways]
    verbs: [create, delete, deletecollection, patch, update]
  - apiGroups: [stator.dev]
    resources: [daxclusters/scale]
    verbs: [get, patch, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Name }}-view
  labels:
    {{- include "stator.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [stator.dev]
    resources: [tables, globaltables, backups, scheduledbackups, storageclusters, daxclusters, roles, policies, accesskeys, triggers, migrations, restgateways]
    verbs: [get, list, watch]
---
# As with Kubernetes' own Roles, `admin` may write these, and `edit` may not.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Name }}-admin
  labels:
    {{- include "stator.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [stator.dev]
    resources: [roles, policies, accesskeys]
    verbs: [create, delete, deletecollection, patch, update]
