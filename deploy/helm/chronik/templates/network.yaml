{{- /* Values that are reused from release e197422 have no networkPolicy. */}}
{{- $policy := .Values.networkPolicy | default dict }}
{{- if dig "enabled" true $policy }}
# Only nodes reach the port for nodes. You decide which programs may use the other ports.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "chronik.name" . }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "chronik.selector" . | nindent 6 }}
  policyTypes: ["Ingress"]
  ingress:
    - ports:
        - port: peers
      from:
        - podSelector:
            matchLabels: {{- include "chronik.selector" . | nindent 14 }}
    - ports:
        - port: kafka
        {{- with include "chronik.setting" (list .Values "schema-registry-addr") }}
        - port: schemas
        {{- end }}
        {{- range include "chronik.otherKafkaPorts" . | fromJsonArray }}
        - port: {{ . }}
        {{- end }}
      {{- with $policy.clients }}
      from: {{- toYaml . | nindent 8 }}
        - podSelector:
            matchLabels: {{- include "chronik.selector" $ | nindent 14 }}
      {{- end }}
    - ports:
        - port: admin
      {{- with $policy.monitoring }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- with $policy.extraIngress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
