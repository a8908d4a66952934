{{- if include "chronik.readsZone" . }}
{{- $role := printf "%s:%s:zones" .Release.Namespace (include "chronik.name" .) | quote }}
# Lets each pod read the zone of its machine.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $role }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: ["nodes"]
    verbs: ["get"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $role }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $role }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "chronik.serviceAccount" . }}, namespace: {{ quote .Release.Namespace }}}
{{- if not .Values.serviceAccountName }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "chronik.serviceAccount" . }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
{{- end }}
{{- end }}
