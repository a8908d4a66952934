apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "chronik.name" . }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
data:
  chronik.toml: |
    {{- range $name, $value := omit (.Values.settings | default dict) "data-dir" }}
    {{ $name }} = {{ include "chronik.value" $value }}
    {{- end }}
    {{- range $name, $value := include "chronik.oidcSettings" . | fromJson }}
    {{ $name }} = {{ include "chronik.value" $value }}
    {{- end }}

    [kafka-config]
    {{- if and .Values.zones.followerFetching (not (hasKey (.Values.kafkaConfig | default dict) "replica.selector.class")) }}
    "replica.selector.class" = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
    {{- end }}
    {{- if and .Values.zones.mustSurviveLoss (not (hasKey (.Values.kafkaConfig | default dict) "rack.fault.tolerance.required")) }}
    "rack.fault.tolerance.required" = "true"
    {{- end }}
    {{- range $name, $value := .Values.kafkaConfig }}
    {{ toJson $name }} = {{ include "chronik.value" $value }}
    {{- end }}
