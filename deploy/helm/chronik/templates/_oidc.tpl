{{/* The server settings that follow from the value oidc, as JSON by flag name. */}}
{{- define "chronik.oidcSettings" -}}
{{- $settings := dict -}}
{{- with .Values.oidc -}}
  {{- $all := dict
    "oidc-issuer" .issuer
    "oidc-client-id" .clientId
    "oidc-client-secret-file" (and .clientSecretName "/etc/chronik-oidc/client-secret")
    "oidc-cli-client-id" .cliClientId
    "oidc-scopes" (join "," .scopes)
    "oidc-user-claim" .userClaim
    "oidc-groups-claim" .groupsClaim
    "oidc-service-issuer" (include "chronik.serviceIssuers" $)
    "oidc-ca-file" (and .caSecretName "/etc/chronik-oidc/ca.crt")
    "oidc-allow-without-acls" .allowWithoutAcls
    "console-url" .consoleUrl -}}
  {{- range $name, $value := $all -}}
    {{- if $value }}{{ $_ := set $settings $name $value }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- toJson $settings -}}
{{- end -}}

{{/* The value of --oidc-service-issuer. */}}
{{- define "chronik.serviceIssuers" -}}
{{- $entries := list -}}
{{- range $prefix, $values := .Values.oidc.serviceIssuers -}}
{{- with $values -}}
  {{- if not (and .issuer .audience) }}{{ fail (printf "oidc.serviceIssuers.%s needs issuer and audience" $prefix) }}{{ end -}}
  {{- $files := print "/etc/chronik-issuers/" $prefix -}}
  {{- $options := dict
    "audience" .audience
    "user-claim" .userClaim
    "groups-claim" .groupsClaim
    "keys" (or .keysUrl (and .kubernetes "https://kubernetes.default.svc/openid/v1/jwks"))
    "ca-file" (and (or .kubernetes .caSecretName) (print $files "-ca.crt"))
    "token-file" (and .kubernetes (print $files "-token")) -}}

  {{- $entry := print .issuer "?prefix=" (urlquery $prefix) -}}
  {{- range $name, $value := $options -}}
    {{- range kindIs "slice" $value | ternary $value (list $value) | compact -}}
      {{- $entry = print $entry "&" $name "=" (urlquery .) -}}
    {{- end -}}
  {{- end -}}
  {{- $entries = append $entries $entry -}}
{{- end -}}
{{- end -}}
{{- join "," $entries -}}
{{- end -}}

{{/* The sources of the volume with the files that --oidc-service-issuer names, or nothing. */}}
{{- define "chronik.issuerFiles" -}}
{{- range $prefix, $values := .Values.oidc.serviceIssuers }}
{{- if ($values).kubernetes }}
- serviceAccountToken: {path: {{ $prefix }}-token}
{{- end }}
{{- if ($values).caSecretName }}
- secret: {name: {{ $values.caSecretName }}, items: [{key: ca.crt, path: {{ $prefix }}-ca.crt}]}
{{- else if ($values).kubernetes }}
- configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: {{ $prefix }}-ca.crt}]}
{{- end }}
{{- end }}
{{- end -}}

{{- define "chronik.validateOidc" -}}
{{- with include "chronik.oidcSettings" . | fromJson -}}
  {{- $oidc := $.Values.oidc -}}
  {{- $onlyServices := and (hasKey . "oidc-service-issuer") (not (omit . "oidc-service-issuer" "oidc-groups-claim")) -}}
  {{- if not (or $onlyServices (and $oidc.issuer $oidc.clientId)) -}}
    {{- fail "oidc needs oidc.issuer and oidc.clientId" -}}
  {{- end -}}
  {{- if not (and (kindIs "string" ($oidc.clientId | default "")) (kindIs "string" ($oidc.cliClientId | default ""))) -}}
    {{- fail "put a numeric client id in quotes, or give it with --set-string, so that it keeps its digits" -}}
  {{- end -}}
  {{- if not (or (include "chronik.kafkaAddr" $ | lower | contains "sasl_") (include "chronik.hasEnv" (list $.Values "CHRONIK_KAFKA_ADDR"))) -}}
    {{- fail "oidc needs a listener with the protocol sasl_ssl" -}}
  {{- end -}}
  {{- range keys . | sortAlpha -}}
    {{- if hasKey ($.Values.settings | default dict) . }}{{ fail (printf "oidc sets %s, so remove it from settings" .) }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
