{{- $values := .Values.grafanaDashboard }}
{{- if $values.enabled }}
{{- $job := include "chronik.job" . }}
{{- $name := printf "%s-%s" .Release.Namespace (include "chronik.name" .) }}

{{- /* Grafana rejects dashboards that share a uid or a title, so each release has its own, which opens on its cluster. */}}
{{- $dashboard := include "chronik.monitoringFile" (list . "dashboard.json") | mustFromJson }}
{{- $_ := set $dashboard "uid" (print "chronik-" (sha256sum $job | trunc 16)) }}
{{- $_ := set $dashboard "title" (printf "Chronik (%s)" $job) }}
{{- range $dashboard.templating.list }}
  {{- if eq .name "job" }}{{ $_ := set . "current" (dict "text" $job "value" $job) }}{{ end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  {{- with $values.namespace }}
  namespace: {{ quote . }}
  {{- end }}
  labels:
    {{- include "chronik.labels" . | nindent 4 }}
    {{- $values.labels | default (dict "grafana_dashboard" "1") | include "chronik.strings" | nindent 4 }}
  {{- with $values.annotations }}
  annotations: {{- include "chronik.strings" . | nindent 4 }}
  {{- end }}
data:
  {{ $name }}.json: {{ toJson $dashboard | toJson }}
{{- end }}
