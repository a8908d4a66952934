{{/* The variables of a node, without extraEnv. */}}
{{- define "chronik.nodeEnv" -}}
- name: POD_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- name: CHRONIK_NODE_ID
  valueFrom:
    fieldRef:
      fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
{{- if not (or (include "chronik.setting" (list .Values "rack")) (include "chronik.readsZone" .)) }}
# Empty before Kubernetes 1.35, which gives pods their zone.
- name: CHRONIK_RACK
  valueFrom:
    fieldRef:
      fieldPath: metadata.labels['topology.kubernetes.io/zone']
{{- end }}
- name: CHRONIK_PEERS
  valueFrom:
    configMapKeyRef:
      name: {{ include "chronik.name" . }}-peers
      key: peers
- name: CHRONIK_RAFT_ADDR
  value: 0.0.0.0:5001
- name: CHRONIK_ADVERTISED_RAFT_ADDR
  value: $(POD_NAME).{{ include "chronik.domain" . }}:5001
{{- if not (include "chronik.setting" (list .Values "advertised-kafka-addr")) }}
- name: CHRONIK_ADVERTISED_KAFKA_ADDR
  value: $(POD_NAME).{{ include "chronik.domain" . }}:{{ include "chronik.kafkaPort" . }}
{{- end }}
- name: CHRONIK_KAFKA_ADDR
  value: {{ include "chronik.kafkaAddr" . | quote }}
{{- if include "chronik.tls" . }}
- name: CHRONIK_CERTS_DIR
  value: /etc/chronik-certs/{{ if .Values.tls.secretName }}node{{ else }}nodes/$(CHRONIK_NODE_ID){{ end }}
{{- end }}
{{- if .Values.admin.secretName }}
- name: CHRONIK_BOOTSTRAP_USER_FILE
  value: /etc/chronik-prepared/admins
{{- end }}
{{- $own := include "chronik.ownListener" . | fromJson }}
{{- if and (include "chronik.tls" .) $own.tls (not $own.sasl) (not (hasKey (.Values.kafkaConfig | default dict) "super.users")) }}
- name: CHRONIK_BOOTSTRAP_USER_CERT
  value: /etc/chronik-certs/client/client.crt
{{- end }}
{{- with .Values.bucket.url }}
- name: CHRONIK_REMOTE_URL
  value: {{ quote . }}
{{- end }}
{{- with .Values.bucket.replicationUrl }}
- name: CHRONIK_REMOTE_REPLICATION_URL
  value: {{ quote . }}
{{- end }}
{{- with include "chronik.httpAddr" . }}
- name: CHRONIK_HTTP_ADDR
  value: {{ quote . }}
{{- end }}
{{- if and .Values.podMonitor.enabled (not (include "chronik.tls" .)) (not (include "chronik.setting" (list .Values "metrics-access"))) }}
{{- /* An empty value replaces the image's, and admits Prometheus without showing it the names of topics and groups. */}}
- name: CHRONIK_METRICS_ACCESS
  value: {{ if include "chronik.protected" . }}""{{ else }}everyone{{ end }}
{{- end }}
{{- if include "chronik.tokenSecret" . }}
- name: CHRONIK_METRICS_TOKEN_FILE
  value: /etc/chronik-metrics/token
{{- end }}
# The image has variables for these settings, which would override the file.
# Its variable for data-dir stays: another directory would be empty after an update.
{{- range $name := list "admin-addr" "advertised-kafka-addr" "metrics-access" }}
{{- with include "chronik.setting" (list $.Values $name) }}
- name: CHRONIK_{{ $name | upper | replace "-" "_" }}
  value: {{ quote . }}
{{- end }}
{{- end }}
{{- if .Values.keytabSecretName }}
- name: CHRONIK_KERBEROS_KEYTAB
  value: /etc/chronik-kerberos/keytab
{{- end }}
{{- with .Values.linksSecretName }}
- name: CHRONIK_LINKS_DIR
  value: /etc/chronik-links
{{- end }}
# For the chronik command in the pod.
- name: CHRONIK_BROKERS
  value: $(POD_NAME).{{ include "chronik.domain" . }}:{{ (include "chronik.ownListener" . | fromJson).port }}
{{- include "chronik.loginEnv" . }}
{{- end -}}

{{/* The variables with which the chronik command logs in, in nodes and in Jobs. */}}
{{- define "chronik.loginEnv" -}}
{{- $listener := include "chronik.ownListener" . | fromJson }}
{{- if and (include "chronik.tls" .) (or $listener.tls (include "chronik.hasEnv" (list .Values "CHRONIK_BROKERS"))) }}
- name: CHRONIK_CLIENT_CERTS_DIR
  value: /etc/chronik-certs/client
{{- end }}
{{- if and $listener.sasl .Values.admin.secretName }}
- name: CHRONIK_USER
  valueFrom:
    secretKeyRef: {name: {{ .Values.admin.secretName }}, key: username, optional: true}
- name: CHRONIK_PASSWORD_FILE
  value: /etc/chronik-admin/password
{{- end }}
{{- end -}}
