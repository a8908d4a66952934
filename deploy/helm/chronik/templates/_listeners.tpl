{{/* The listeners for Kafka clients, as --kafka-addr takes them. */}}
{{- define "chronik.kafkaAddr" -}}
{{- if kindIs "slice" .Values.listeners }}{{ fail "listeners is a map by name, such as {public: {port: 9094, protocol: sasl_ssl}}" }}{{ end -}}
{{- if include "chronik.setting" (list .Values "kafka-addr") -}}
  {{- include "chronik.listenersOfSettings" . -}}
{{- else -}}
  {{- include "chronik.listener" (list . "default" ((.Values.listeners).default | default dict)) -}}
{{- end -}}
{{- range $name, $listener := .Values.listeners -}}
  {{- if and $listener (ne $name "default") }},{{ include "chronik.listener" (list $ $name $listener) }}{{ end -}}
{{- end -}}
{{- end -}}

{{/*
One element of the value listeners. The argument is a list of the root, its name and its values. The default
listener is named after its protocol, because all nodes must agree on the name.
*/}}
{{- define "chronik.listener" -}}
{{- $root := first . -}}
{{- $name := index . 1 -}}
{{- $listener := last . -}}
{{- $port := $listener.port | default 9092 -}}
{{- $protocol := $listener.protocol | default (include "chronik.tls" $root | empty | ternary "plaintext" "ssl") -}}
{{- $options := list -}}
{{- if ne $name "default" -}}
  {{- $host := ($listener.external).host | default (print "$(POD_NAME)." (include "chronik.domain" $root)) -}}
  {{- $advertised := print (replace "{node}" "$(CHRONIK_NODE_ID)" $host) ":" (($listener.external).port | default $port) -}}
  {{- $options = list (print "name=" $name) (print "advertised=" $advertised) -}}
  {{- if and $listener.external (not (contains "{node}" $host)) }}{{ $options = append $options "mode=one-address" }}{{ end -}}
{{- end -}}
{{- with $listener.clientAuth }}{{ $options = append $options (print "client-auth=" .) }}{{ end -}}
{{- if $listener.certificateSecretName }}{{ $options = append $options (print "certs=/etc/chronik-certs/listener-" $name) }}{{ end -}}
{{ lower $protocol }}://0.0.0.0:{{ $port }}{{ with $options }}?{{ join "&" . }}{{ end }}
{{- end -}}

{{/*
The listeners in settings.kafka-addr. With tls, an address without a protocol gets TLS. The server gives
--advertised-kafka-addr only to the first listener without an address of its own, so the others get the pod's name.
*/}}
{{- define "chronik.listenersOfSettings" -}}
{{- $unusedAddress := or (include "chronik.setting" (list .Values "advertised-kafka-addr")) (include "chronik.hasEnv" (list .Values "CHRONIK_ADVERTISED_KAFKA_ADDR")) -}}
{{- range $i, $addr := include "chronik.setting" (list .Values "kafka-addr") | splitList "," -}}
  {{- $addr = trim $addr -}}
  {{- if $i }},{{ end -}}
  {{- if and (include "chronik.tls" $) (not (contains "://" $addr)) }}ssl://{{ end -}}
  {{- $addr -}}
  {{- if not (contains "advertised=" $addr) -}}
    {{- if and $i (not $unusedAddress) (regexMatch `^(\w+://)?(0\.0\.0\.0|\[::\])?:` $addr) -}}
      {{- contains "?" $addr | ternary "&" "?" }}advertised=$(POD_NAME).{{ include "chronik.domain" $ }}:{{ include "chronik.port" $addr -}}
    {{- end -}}
    {{- $unusedAddress = "" -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Whether a listener uses TLS or authentication, or the nodes' own configs enforce ACLs. */}}
{{- define "chronik.protected" -}}
{{- $configs := .Values.kafkaConfig | default dict -}}
{{- $mode := get $configs "authorizer.mode" | default (get $configs "authorizer.class.name" | empty | ternary "off" "enforce") -}}
{{- if or (include "chronik.kafkaAddr" . | regexMatch "(?i)(ssl|sasl_plaintext)://") (eq (toString $mode) "enforce") }}true{{ end -}}
{{- end -}}

{{- define "chronik.kafkaPort" -}}
{{ include "chronik.kafkaAddr" . | include "chronik.port" }}
{{- end -}}

{{/* The fixed ports of the listeners after the first one, each once, as a JSON array. */}}
{{- define "chronik.otherKafkaPorts" -}}
{{- $ports := list -}}
{{- range include "chronik.kafkaAddr" . | splitList "," -}}
  {{- $ports = append $ports (include "chronik.port" .) -}}
{{- end -}}
{{- without (uniq $ports | rest) "0" | toJson -}}
{{- end -}}

{{/* The listener of probes and Jobs, which is the first one, as JSON with port, tls and sasl. */}}
{{- define "chronik.ownListener" -}}
{{- $addr := include "chronik.kafkaAddr" . | lower -}}
{{- dict "port" (include "chronik.port" $addr) "tls" (regexMatch "^(sasl_)?ssl:" $addr) "sasl" (hasPrefix "sasl_" $addr) | toJson -}}
{{- end -}}
