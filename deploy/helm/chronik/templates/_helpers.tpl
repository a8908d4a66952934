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

{{/* The port in an address, or in the first of several. */}}
{{- define "chronik.port" -}}
{{- $first := splitList "," . | first | splitList "?" | first -}}
{{- $first | trim | regexFind ":[0-9]+$" | trimPrefix ":" | required "addresses in settings need a port" -}}
{{- end -}}

{{- define "chronik.adminPort" -}}
{{ include "chronik.setting" (list .Values "admin-addr") | default ":9644" | include "chronik.port" }}
{{- end -}}

{{/* The address of the HTTP gateway, or nothing. */}}
{{- define "chronik.httpAddr" -}}
{{- with include "chronik.setting" (list .Values "http-addr") }}{{ . }}{{ else }}{{ if .Values.http.enabled }}0.0.0.0:8082{{ end }}{{ end -}}
{{- end -}}

{{- define "chronik.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}

{{/* "true" if extraEnv has a variable. The argument is a list of the values and its name. */}}
{{- define "chronik.hasEnv" -}}
{{- range (first .).extraEnv }}{{ if eq .name (last $) }}true{{ end }}{{ end -}}
{{- end -}}

{{/* "true" if the nodes have certificates. */}}
{{- define "chronik.tls" -}}
{{- if or .Values.tls.secretName .Values.tls.certManager.enabled }}true{{ end -}}
{{- end -}}

{{/* "true" if the nodes read their zones from the Node objects. */}}
{{- define "chronik.readsZone" -}}
{{- if and .Values.zones.fromNodes (not (include "chronik.setting" (list .Values "rack"))) }}true{{ end -}}
{{- end -}}

{{- define "chronik.serviceAccount" -}}
{{- with .Values.serviceAccountName }}{{ . }}{{ else }}{{ if include "chronik.readsZone" . }}{{ include "chronik.name" . }}{{ end }}{{ end -}}
{{- end -}}

{{/* What the spec of every pod has, those of Jobs included. The argument is that of chronik.scheduling. */}}
{{- define "chronik.everyPod" -}}
securityContext: {{- include "chronik.podSecurityContext" (first .) | nindent 2 }}
{{- include "chronik.scheduling" . }}
{{- end -}}

{{/* The argument is the values. */}}
{{- define "chronik.podSecurityContext" -}}
{{- $context := include "chronik.defaultSecurityContext" . -}}
{{- with .podSecurityContext -}}
  {{- $merged := fromYaml $context -}}
  {{- range $key, $value := . -}}
    {{- if kindIs "invalid" $value }}{{ $_ := unset $merged $key }}{{ else }}{{ $_ := set $merged $key $value }}{{ end -}}
  {{- end -}}
  {{- $context = toYaml $merged -}}
{{- end -}}
{{- $context -}}
{{- end -}}

{{- define "chronik.defaultSecurityContext" -}}
runAsNonRoot: true
{{- if not .openShift }}
runAsUser: 65532
runAsGroup: 65532
fsGroup: 65532
{{- end }}
fsGroupChangePolicy: OnRootMismatch
seccompProfile:
  type: RuntimeDefault
{{- end -}}

{{- define "chronik.everyContainer" -}}
image: {{ include "chronik.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: ["ALL"]
{{- end -}}

{{/* The name of the secret with Prometheus's token, or nothing if it needs none. */}}
{{- define "chronik.tokenSecret" -}}
{{- if and .Values.podMonitor.enabled (include "chronik.tls" .) -}}
{{- .Values.podMonitor.tokenSecretName | default (printf "%s-metrics" (include "chronik.name" .)) -}}
{{- end -}}
{{- end -}}

{{/* The label "job" of the nodes' series, which the Prometheus operator derives from the PodMonitor. */}}
{{- define "chronik.job" -}}
{{ .Release.Namespace }}/{{ include "chronik.name" . }}
{{- end -}}

{{/* A file of deploy/monitoring, which Helm does not expand. The argument is a list of the root and the file's name. */}}
{{- define "chronik.monitoringFile" -}}
{{- $content := (first .).Files.Get (print "monitoring/" (last .)) -}}
{{- if not (contains "chronik_" $content) -}}
  {{- fail (printf "this copy of the chart lacks monitoring/%s, which is a symbolic link in the repository: use chronik-chart.tgz" (last .)) -}}
{{- end -}}
{{- $content -}}
{{- end -}}

{{/* Renders a map with its values as strings, as Kubernetes requires of labels and annotations. */}}
{{- define "chronik.strings" -}}
{{- $strings := dict -}}
{{- range $key, $value := . }}{{ $_ := set $strings $key (toString $value) }}{{ end -}}
{{- toYaml $strings -}}
{{- end -}}
