{{/* The labels of Jobs' pods. The Services and the disruption budget must not take them for nodes. */}}
{{- define "chronik.jobSelector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}-job
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{/* The beginning of a Job's pod, which the caller continues below spec. A sidecar would keep the Job from ending. */}}
{{- define "chronik.jobPod" -}}
{{- $noSidecar := dict "sidecar.istio.io/inject" "false" "linkerd.io/inject" "disabled" -}}
{{- $labels := omit (.Values.podLabels | default dict) "sidecar.istio.io/inject" -}}
metadata:
  labels: {{- merge (include "chronik.jobSelector" . | fromYaml) $labels | toYaml | nindent 4 }}
  annotations: {{- mergeOverwrite $noSidecar (.Values.jobs.podAnnotations | default dict) | toYaml | nindent 4 }}
spec:
  restartPolicy: Never
  {{- include "chronik.clientPod" (list .Values .Values.jobs) | nindent 2 }}
{{- end -}}

{{/* What the spec of a Job's or the table writer's pod has. The argument is that of chronik.scheduling. */}}
{{- define "chronik.clientPod" -}}
{{ include "chronik.everyPod" . }}
{{- include "chronik.clientPlacement" . }}
{{- end -}}

{{- define "chronik.jobContainer" -}}
{{ include "chronik.everyContainer" . }}
terminationMessagePolicy: FallbackToLogsOnError
resources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {cpu: 500m, memory: 512Mi}
{{- end -}}

{{/* The container of a Job that is a client of the cluster. The caller may continue the list of mounts. */}}
{{- define "chronik.clientContainer" -}}
{{ include "chronik.jobContainer" . }}
{{- include "chronik.clientAccess" . }}
{{- end -}}

{{/* The addresses of all nodes' first listener. */}}
{{- define "chronik.brokers" -}}
{{- $brokers := list -}}
{{- $port := (include "chronik.ownListener" . | fromJson).port -}}
{{- range until (int .Values.nodes) -}}
{{- $brokers = append $brokers (printf "%s-%d.%s:%s" (include "chronik.name" $) (add1 .) (include "chronik.domain" $) $port) -}}
{{- end -}}
{{- join "," $brokers -}}
{{- end -}}

{{/* The variables and mounts with which a container reaches the cluster. */}}
{{- define "chronik.clientAccess" }}
env:
  - name: CHRONIK_BROKERS
    value: {{ include "chronik.brokers" . }}
  {{- include "chronik.loginEnv" . | indent 2 }}
volumeMounts:
  {{- include "chronik.loginMounts" . | indent 2 }}
{{- end -}}
