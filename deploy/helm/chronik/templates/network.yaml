{{- $policy := .Values.networkPolicy }}
{{- if $policy.enabled }}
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
        {{- if include "chronik.httpAddr" . }}
        - port: gateway
        {{- end }}
        {{- range include "chronik.otherKafkaPorts" . | fromJsonArray }}
        - port: {{ . }}
        {{- end }}
      {{- with $policy.clients }}
      from: {{- toYaml . | nindent 8 }}
        - podSelector:
            matchLabels: {{- include "chronik.selector" $ | nindent 14 }}
        - podSelector:
            matchLabels: {{- include "chronik.jobSelector" $ | nindent 14 }}
        {{- if $.Values.tables.topics }}
        - podSelector:
            matchLabels: {{- include "chronik.tablesSelector" $ | nindent 14 }}
        {{- end }}
      {{- end }}
    {{- range .Values.listeners }}
    {{- if (.).external }}
    # Load balancers hide their clients' addresses, and admit them by sourceRanges.
    - ports:
        - port: {{ .port }}
    {{- end }}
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
