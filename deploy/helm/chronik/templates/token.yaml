{{- $name := include "chronik.tokenSecret" . }}
{{- if and $name (not .Values.podMonitor.tokenSecretName) }}
# The token with which Prometheus reads the metrics. An upgrade keeps it.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
data:
  token: {{ lookup "v1" "Secret" .Release.Namespace $name | dig "data" "token" (randAlphaNum 40 | b64enc) | quote }}
{{- end }}
