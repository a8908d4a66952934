{{- $stuck := (include "chronik.change" . | fromJson).stuck }}
{{- if and $stuck .Values.jobs.replacePods }}
{{- $name := print (include "chronik.name" .) "-replace" }}
# Deletes the pods that can't start with the earlier values. Kubernetes would first wait for the last pod, which
# waits for them. This is no hook, because helm upgrade --wait runs those only when all pods are ready.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ .Release.Revision }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  template:
    {{- include "chronik.jobPod" . | nindent 4 }}
      serviceAccountName: {{ $name }}
      containers:
        - name: replace
          command:
            - /usr/bin/chronik
            - pod
            - replace
            - {{ quote .Release.Namespace }}
            {{- range $pod, $uid := $stuck }}
            - {{ $pod }}={{ $uid }}
            {{- end }}
          {{- include "chronik.jobContainer" . | nindent 10 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
{{- with (lookup "v1" "ServiceAccount" .Release.Namespace (.Values.serviceAccountName | default "default")).imagePullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: ["pods"]
    resourceNames: {{ keys $stuck | sortAlpha | toJson }}
    verbs: ["delete"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}
{{- end }}
