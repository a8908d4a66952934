{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "chronik.name" . }}
  labels:
    {{- include "chronik.labels" . | nindent 4 }}
    {{- with .Values.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {{- include "chronik.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: admin
      path: /metrics
      {{- with include "chronik.tokenSecret" . }}
      scheme: https
      tlsConfig:
        # Prometheus asks pods at their IP addresses, which their certificates do not name.
        insecureSkipVerify: true
      authorization:
        credentials: {name: {{ . }}, key: token}
      {{- end }}
{{- end }}
