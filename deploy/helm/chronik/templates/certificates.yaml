{{- if and .Values.tls.certManager.enabled .Values.tls.certManager.issuerRef }}
{{- $name := include "chronik.name" . }}
# The certificate of the pods' own commands.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-client
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  secretName: {{ include "chronik.clientSecret" . }}
  issuerRef: {{ toJson .Values.tls.certManager.issuerRef }}
  commonName: {{ $name }}-client
  privateKey: {algorithm: ECDSA}
  usages: ["digital signature", "client auth"]
{{- range $i := until (int .Values.nodes) }}
{{- $id := add1 $i | toString }}
{{- $hosts := list (printf "%s-%s.%s" $name $id (include "chronik.domain" $)) }}
{{- range list $name (print $name "-nodes") }}
{{- $qualified := print . "." $.Release.Namespace }}
{{- $hosts = concat $hosts (list . $qualified (print $qualified ".svc") (print $qualified ".svc." $.Values.clusterDomain)) }}
{{- end }}
{{- $addresses := list }}
{{- range $.Values.listeners }}
{{- if and (.).external (not .certificateSecretName) }}
{{- $host := replace "{node}" $id .external.host }}
{{- if regexMatch "^[0-9.]+$" $host }}{{ $addresses = append $addresses $host }}{{ else }}{{ $hosts = append $hosts $host }}{{ end }}
{{- end }}
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-{{ $id }}
  labels: {{- include "chronik.labels" $ | nindent 4 }}
spec:
  secretName: {{ $name }}-{{ $id }}-tls
  issuerRef: {{ toJson $.Values.tls.certManager.issuerRef }}
  commonName: {{ $name }}-{{ $id }}
  privateKey: {algorithm: ECDSA}
  usages: ["digital signature", "server auth", "client auth"]
  # The second name keeps out the nodes of other releases with the same issuer.
  uris: ["chronik://node/{{ $id }}", "chronik://cluster/{{ $name }}.{{ $.Release.Namespace }}"]
  dnsNames: {{- uniq $hosts | toYaml | nindent 4 }}
  {{- with $addresses }}
  ipAddresses: {{ uniq . | toJson }}
  {{- end }}
{{- end }}
{{- end }}
