{{/* The name of everything that belongs to the release. */}}
{{- define "chronik.name" -}}
{{- if contains .Chart.Name .Release.Name -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name .Chart.Name | trunc 40 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "chronik.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "chronik.labels" -}}
{{ include "chronik.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-" }}
{{- end -}}

{{/* The domain in which every pod has a name of its own. */}}
{{- define "chronik.domain" -}}
{{ include "chronik.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* All nodes, as --peers names them. Pods with empty volumes form a cluster only if none of these belongs to one. */}}
{{- define "chronik.peers" -}}
{{- $peers := list -}}
{{- range $id := untilStep 1 (int (add1 .Values.nodes)) 1 -}}
{{- $peers = append $peers (printf "%d@%s-%d.%s:5001" $id (include "chronik.name" $) $id (include "chronik.domain" $)) -}}
{{- end -}}
{{- join "," $peers -}}
{{- end -}}

{{/* A setting as TOML. Numbers keep all their digits. */}}
{{- define "chronik.value" -}}
{{- if or (kindIs "string" .) (kindIs "slice" .) }}{{ toJson . }}{{ else }}{{ toJson . | quote }}{{ end -}}
{{- end -}}

{{/* The text of a setting, or nothing. The argument is a list of the values and its name. */}}
{{- define "chronik.setting" -}}
{{- $value := get (default dict (first .).settings) (last .) | default "" -}}
{{- kindIs "slice" $value | ternary (join "," $value) (toString $value) -}}
{{- end -}}

{{/* The listeners for Kafka clients. With tls, an address without a protocol gets TLS. */}}
{{- define "chronik.kafkaAddr" -}}
{{- $given := include "chronik.setting" (list .Values "kafka-addr") | default "0.0.0.0:9092" -}}
{{- range $i, $addr := splitList "," $given -}}
{{- if $i }},{{ end -}}
{{- if and $.Values.tls.secretName (not (contains "://" $addr)) }}ssl://{{ end -}}
{{- trim $addr -}}
{{- end -}}
{{- end -}}

{{/* The port in an address, or in the first of several. */}}
{{- define "chronik.port" -}}
{{- $first := splitList "," . | first | splitList "?" | first -}}
{{- $first | trim | regexFind ":[0-9]+$" | trimPrefix ":" | required "addresses in settings need a port" -}}
{{- end -}}

{{- define "chronik.kafkaPort" -}}
{{ include "chronik.kafkaAddr" . | include "chronik.port" }}
{{- end -}}

{{- define "chronik.adminPort" -}}
{{ include "chronik.setting" (list .Values "admin-addr") | default ":9644" | include "chronik.port" }}
{{- end -}}

{{/* The fixed ports of the listeners after the first one, each once, as a JSON array. */}}
{{- define "chronik.otherKafkaPorts" -}}
{{- $ports := list -}}
{{- range include "chronik.kafkaAddr" . | splitList "," -}}
{{- $ports = append $ports (include "chronik.port" .) -}}
{{- end -}}
{{- without (uniq $ports | rest) "0" | toJson -}}
{{- end -}}

{{/* The name of the secret with Prometheus's token, or nothing if it needs none. */}}
{{- define "chronik.tokenSecret" -}}
{{- if and .Values.podMonitor.enabled .Values.tls.secretName -}}
{{- .Values.podMonitor.tokenSecretName | default (printf "%s-metrics" (include "chronik.name" .)) -}}
{{- end -}}
{{- end -}}
