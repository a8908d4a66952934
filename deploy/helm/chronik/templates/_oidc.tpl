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
    "oidc-ca-file" (and .caSecretName "/etc/chronik-oidc/ca.crt")
    "oidc-allow-without-acls" .allowWithoutAcls
    "console-url" .consoleUrl -}}
  {{- range $name, $value := $all -}}
    {{- if $value }}{{ $_ := set $settings $name $value }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- toJson $settings -}}
{{- end -}}

{{- define "chronik.validateOidc" -}}
{{- with include "chronik.oidcSettings" . | fromJson -}}
  {{- $oidc := $.Values.oidc -}}
  {{- if not (and $oidc.issuer $oidc.clientId) -}}
    {{- fail "oidc needs oidc.issuer and oidc.clientId" -}}
  {{- end -}}
  {{- if not (and (kindIs "string" $oidc.clientId) (kindIs "string" ($oidc.cliClientId | default ""))) -}}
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
