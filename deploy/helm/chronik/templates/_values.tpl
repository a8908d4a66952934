{{/* Refuses values with which the pods would not start. */}}
{{- define "chronik.validate" -}}
{{- if lt (int .Values.nodes) 1 }}{{ fail "nodes is the number of nodes: at least 1" }}{{ end -}}
{{- if not (has .Values.antiAffinity (list "soft" "hard")) }}{{ fail "antiAffinity is soft or hard" }}{{ end -}}
{{- if and .Values.tls.secretName .Values.tls.certManager.enabled -}}
  {{- fail "set either tls.secretName or tls.certManager.enabled" -}}
{{- end -}}
{{- if and .Values.tls.certManager.issuerRef (not (include "chronik.tls" .)) -}}
  {{- fail "tls.certManager.issuerRef needs tls.certManager.enabled=true" -}}
{{- end -}}
{{- if regexMatch `^v?0\.[0-8](\.[0-9]+)?(-[a-z].*|@.*)?$` (toString .Values.image.tag) -}}
  {{- fail "this chart needs an image of release 0.9.0 or later: change image.tag" -}}
{{- end -}}
{{- range $name, $value := dict "openShift" .Values.openShift "zones.mustSurviveLoss" .Values.zones.mustSurviveLoss
    "prometheusRule.enabled" .Values.prometheusRule.enabled "grafanaDashboard.enabled" .Values.grafanaDashboard.enabled -}}
  {{- if and $value (not (kindIs "bool" $value)) }}{{ fail (printf "%s is true or false, without quotes" $name) }}{{ end -}}
{{- end -}}
{{- include "chronik.validateZones" . -}}
{{- include "chronik.validateListeners" . -}}
{{- include "chronik.validateOidc" . -}}
{{- $login := .Values.admin.secretName -}}
{{- range list "CHRONIK_USER" "CHRONIK_BROKERS" "CHRONIK_KAFKA_ADDR" -}}
  {{- $login = or $login (include "chronik.hasEnv" (list $.Values .)) -}}
{{- end -}}
{{- if and (include "chronik.ownListener" . | fromJson).sasl (not $login) -}}
  {{- fail "the first listener asks for passwords, so the pods' probes need a login: set admin.secretName to a secret with the keys username and password" -}}
{{- end -}}
{{- $chosen := or (include "chronik.tls" .) ((.Values.listeners).default).protocol (include "chronik.setting" (list .Values "kafka-addr")) (include "chronik.hasEnv" (list .Values "CHRONIK_KAFKA_ADDR")) -}}
{{- $asked := or .Values.admin.secretName .Values.keytabSecretName .Values.oidc.issuer .Values.oidc.serviceIssuers (include "chronik.kafkaAddr" . | contains "sasl_") -}}
{{- if and $asked (not $chosen) -}}
  {{- fail "the values ask for credentials, but the default listener would admit every client: set listeners.default.protocol to sasl_plaintext or sasl_ssl, or to plaintext to leave it open" -}}
{{- end -}}
{{- $peersDecided := or (include "chronik.tls" .) (include "chronik.setting" (list .Values "peer-tls")) (include "chronik.setting" (list .Values "certs-dir")) -}}
{{- range list "CHRONIK_PEER_TLS" "CHRONIK_CERTS_DIR" -}}
  {{- $peersDecided = or $peersDecided (include "chronik.hasEnv" (list $.Values .)) -}}
{{- end -}}
{{- if and (include "chronik.protected" .) (not $peersDecided) -}}
  {{- fail "the nodes restrict their clients, but any program that reaches their peer port could join the cluster and read every record: set tls.secretName or tls.certManager.enabled, or rely on the network policy with settings.peer-tls=off" -}}
{{- end -}}
{{- include "chronik.validateAnonymousProbes" . -}}
{{- end -}}

{{/* A new cluster enforces ACLs if any listener authenticates, and would deny the probes on a listener that does not. */}}
{{- define "chronik.validateAnonymousProbes" -}}
{{- $listeners := list -}}
{{- range include "chronik.kafkaAddr" . | lower | splitList "," -}}
  {{- $anonymous := and (hasPrefix "ssl:" .) (contains "client-auth=none" .) -}}
  {{- $listeners = append $listeners (and (regexMatch "^(sasl_|ssl:)" .) (not $anonymous)) -}}
{{- end -}}
{{- $configs := .Values.kafkaConfig | default dict -}}
{{- $decided := or (hasKey $configs "authorizer.mode") (contains "User:ANONYMOUS" (get $configs "super.users" | toString)) -}}
{{- if and .Release.IsInstall (not (first $listeners)) (has true $listeners) (not $decided) -}}
  {{- fail "a listener authenticates, so ACLs are enforced, and would deny the pods' anonymous probes: give listeners.default authentication too, or trust its clients with super.users: User:ANONYMOUS in kafkaConfig" -}}
{{- end -}}
{{- end -}}

{{- define "chronik.validateZones" -}}
{{- $spread := .Values.zones.spread -}}
{{- if not (has $spread (list "soft" "hard")) }}{{ fail "zones.spread is soft or hard" }}{{ end -}}
{{- if and (eq $spread "hard") (lt (int .Values.nodes) 3) }}{{ fail "zones.spread=hard needs at least 3 nodes, one for each zone" }}{{ end -}}
{{- end -}}

{{- define "chronik.validateListeners" -}}
{{- $ports := list "5001" (include "chronik.adminPort" .) -}}
{{- range list (include "chronik.kafkaAddr" .) (include "chronik.httpAddr" .) (include "chronik.setting" (list .Values "schema-registry-addr")) | compact | join "," | splitList "," -}}
  {{- $ports = append $ports (include "chronik.port" .) -}}
{{- end -}}
{{- range $name, $listener := .Values.listeners -}}
{{- with $listener -}}
  {{- $protocol := .protocol | default "" | lower -}}
  {{- $problem := "" -}}
  {{- if not (regexMatch "^[a-z]([a-z0-9-]{0,13}[a-z0-9])?$" $name) -}}
    {{- $problem = "its name must have at most 15 small letters, digits and dashes" -}}
  {{- else if has $name (list "nodes" "ssl" "plaintext") -}}
    {{- $problem = "this name is taken, so choose another one" -}}
  {{- else if and (eq $name "default") (include "chronik.setting" (list $.Values "kafka-addr")) -}}
    {{- $problem = "settings.kafka-addr replaces it, so set only one of them" -}}
  {{- else if and (eq $name "default") (or .external .certificateSecretName) -}}
    {{- $problem = "the pods' probes use it, so give external and certificateSecretName to a further listener" -}}
  {{- else if and (ne $name "default") (not (and .port $protocol)) -}}
    {{- $problem = "it needs a port and a protocol" -}}
  {{- else if not (has $protocol (list "" "plaintext" "ssl" "sasl_plaintext" "sasl_ssl")) -}}
    {{- $problem = "its protocol must be plaintext, ssl, sasl_plaintext or sasl_ssl" -}}
  {{- else if and (hasSuffix "ssl" $protocol) (not (or .certificateSecretName (include "chronik.tls" $))) -}}
    {{- $problem = "TLS needs tls.secretName, tls.certManager or its own certificateSecretName" -}}
  {{- else if and (hasSuffix "plaintext" $protocol) (or .certificateSecretName .clientAuth) -}}
    {{- $problem = "certificateSecretName and clientAuth need the protocol ssl or sasl_ssl" -}}
  {{- else if and .external (not .external.host) -}}
    {{- $problem = "external needs the host that clients connect to" -}}
  {{- else if gt (sub (len $ports) (without $ports (toString .port) | len)) 1 -}}
    {{- $problem = printf "port %v is taken, so choose another one" .port -}}
  {{- end -}}
  {{- with $problem }}{{ fail (printf "listeners.%s: %s" $name .) }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* All values that the chart reads. Nothing is checked below a key without a map, and "*" stands for any name. */}}
{{- define "chronik.knownValues" -}}
{{- $scheduling := "affinity, nodeSelector, priorityClassName, runtimeClassName, schedulerName, tolerations, topologySpreadConstraints" -}}
{
  admin: {secretName},
  apply: {file, secretName, prune, pruneAll, allowDataLoss, allowMovingKeys},
  bucket: {url, replicationUrl, secretName},
  grafanaDashboard: {enabled, labels, annotations, namespace},
  http: {enabled},
  image: {repository, tag, pullPolicy},
  jobs: {podAnnotations, replacePods, {{ $scheduling }} },
  listeners: {"*": {port, protocol, clientAuth, certificateSecretName, external: {host, port, annotations, sourceRanges, loadBalancerClass} } },
  networkPolicy: {enabled, clients, monitoring, extraIngress},
  oidc: {issuer, clientId, clientSecretName, cliClientId, scopes, userClaim, groupsClaim, caSecretName, allowWithoutAcls, consoleUrl,
    serviceIssuers: {"*": {issuer, audience, userClaim, groupsClaim, keysUrl, caSecretName, kubernetes} } },
  persistence: {size, storageClassName},
  podDisruptionBudget: {maxUnavailable},
  podMonitor: {enabled, labels, tokenSecretName},
  prometheusRule: {enabled, labels, alertLabels, disabled},
  resources: {requests, limits, claims},
  tables: {topics, exclude, namespace, catalogSecretName, extraArgs, userSecretName, certificateSecretName, envSecretName,
    serviceAccountName, podAnnotations, resources, {{ $scheduling }} },
  tls: {secretName, certManager: {enabled, issuerRef} },
  zones: {fromNodes, followerFetching, mustSurviveLoss, spread},
  antiAffinity, clusterDomain, extraEnv, extraVolumeMounts, extraVolumes, global, imagePullSecrets, kafkaConfig,
  keytabSecretName, linksSecretName, nodes, openShift, podAnnotations, podLabels, podSecurityContext, repair, serviceAccountName,
  settings, stopWaitSeconds, terminationGracePeriodSeconds, {{ $scheduling }}
}
{{- end -}}

{{/* A line for each unknown value. The argument has given, known, and the path that leads to them. */}}
{{- define "chronik.unknownValues" -}}
{{- range $key, $value := .given -}}
  {{- $entry := hasKey $.known "*" | ternary "*" $key -}}
  {{- $below := get $.known $entry -}}
  {{- $unknown := not (hasKey $.known $entry) -}}
  {{- if and $value (kindIs "map" $value) (or $below $unknown) -}}
    {{- include "chronik.unknownValues" (dict "given" $value "known" ($below | default dict) "path" (print $.path $key ".")) -}}
  {{- else if $unknown -}}
    {{- print "\n  " $.path $key -}}
  {{- end -}}
{{- end -}}
{{- end -}}
