{{/*
Compares the values with what runs, and returns JSON. It finds nothing in helm template and Argo CD.

  before    the number of nodes so far, 0 if nothing was found
  repair    the checks are turned off
  repairs   the checksums of all values of repair, this one included
  restarts  pods would be replaced
  running   the highest number of a pod whose node runs, if any
  ready     the numbers of the ready pods
  stuck     the UIDs of the outdated pods that don't run, by name; Kubernetes replaces only the last pod by itself
  claims    the numbers of the new pods whose volumes exist already
  opens     the protection that the pods would lose, if any
  size      the size of new volumes so far
*/}}
{{- define "chronik.change" -}}
{{- /* Several templates ask, and must get the same answer. Helm gives them all the same map as .Release. */ -}}
{{- $name := include "chronik.name" . -}}
{{- $key := print "change of " $name -}}
{{- if not (hasKey .Release $key) }}{{ $_ := set .Release $key (include "chronik.lookUpChange" .) }}{{ end -}}
{{- get .Release $key -}}
{{- end -}}

{{- define "chronik.lookUpChange" -}}
{{- $name := include "chronik.name" . -}}
{{- $namespace := .Release.Namespace -}}
{{- $nodes := int .Values.nodes -}}
{{- $checksum := include "chronik.podChecksum" . -}}
{{- $set := lookup "apps/v1" "StatefulSet" $namespace $name -}}
{{- /* The StatefulSet is scaled to 0 for a recovery, and deleted for larger volumes. */ -}}
{{- $record := lookup "v1" "ConfigMap" $namespace (print $name "-peers") -}}
{{- $peers := dig "data" "peers" "" $record | splitList "," | compact -}}
{{- $before := max (dig "spec" "replicas" 0 $set) (len $peers) | int -}}
{{- $change := dict "before" $before "restarts" false "ready" list "stuck" dict "claims" list -}}
{{- $repairs := dig "metadata" "annotations" "chronik/repair" "" $record | splitList "," | compact -}}
{{- with .Values.repair -}}
  {{- $sum := toJson . | sha256sum | trunc 12 -}}
  {{- $_ := set $change "repair" (has $sum $repairs | not) -}}
  {{- $repairs = append $repairs $sum | uniq -}}
{{- end -}}
{{- $_ := set $change "repairs" $repairs -}}
{{- with (($set.spec).template | default (lookup "v1" "Pod" $namespace (print $name "-1"))).spec -}}
  {{- $had := "" -}}
  {{- range .containers }}{{ if eq .name "chronik" }}{{ $had = toJson .env }}{{ end }}{{ end -}}
  {{- $has := print (include "chronik.nodeEnv" $) (toJson $.Values.extraEnv) -}}
  {{- range $protection, $sign := dict "TLS" "CHRONIK_CERTS_DIR" "logins" "(?i)sasl_(ssl|plaintext)://" -}}
    {{- if and (regexMatch $sign $had) (not (regexMatch $sign $has)) }}{{ $_ := set $change "opens" $protection }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- with $set -}}
  {{- $_ := set $change "size" (first .spec.volumeClaimTemplates).spec.resources.requests.storage -}}
  {{- $_ := set $change "restarts" (dig "metadata" "annotations" "checksum/pod" "" .spec.template | ne $checksum) -}}
{{- end -}}
{{- range $id := untilStep 1 (int (add1 $nodes)) 1 -}}
  {{- $podName := printf "%s-%d" $name $id -}}
  {{- if le $id $before -}}
    {{- with $pod := lookup "v1" "Pod" $namespace $podName -}}
      {{- $outdated := dig "metadata" "annotations" "checksum/pod" "" . | ne $checksum -}}
      {{- if and $outdated (not $set) }}{{ $_ := set $change "restarts" true }}{{ end -}}
      {{- $runs := false -}}
      {{- range .status.containerStatuses }}{{ if eq .name "chronik" }}{{ $runs = hasKey .state "running" }}{{ end }}{{ end -}}
      {{- if $runs -}}
        {{- $_ := set $change "running" (toString $id) -}}
      {{- else if and $outdated (lt $id $nodes) -}}
        {{- $_ := set $change.stuck $podName .metadata.uid -}}
      {{- end -}}
      {{- range .status.conditions -}}
        {{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) -}}
          {{- $_ := set $change "ready" (append $change.ready (toString $id)) -}}
        {{- end -}}
      {{- end -}}
    {{- end -}}
  {{- else if and $before (lookup "v1" "PersistentVolumeClaim" $namespace (print "data-" $podName) | dig "status" "phase" "" | eq "Bound") -}}
    {{- $_ := set $change "claims" (append $change.claims (toString $id)) -}}
  {{- end -}}
{{- end -}}
{{- toJson $change -}}
{{- end -}}

{{- define "chronik.override" }}For a repair that can't wait, add: --set repair=$(date +%s){{ end -}}

{{/* Refuses the changes whose harm Kubernetes' own objects show. check.yaml asks the nodes about the others. */}}
{{- define "chronik.guard" -}}
{{- $change := include "chronik.change" . | fromJson -}}
{{- if and $change.size (ne (include "chronik.bytes" $change.size) (include "chronik.bytes" .Values.persistence.size)) -}}
  {{- fail (include "chronik.otherSize" .) -}}
{{- end -}}
{{- if not $change.repair -}}
  {{- with or (include "chronik.opens" .) (include "chronik.podIsDown" .) (include "chronik.missingCertificate" .) -}}
    {{- fail (printf "\n\n%s\nNothing was changed. %s" . (include "chronik.override" $)) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Kubernetes replaces pods from the highest number down, and does not look at those below. A pod serves before it is ready. */}}
{{- define "chronik.podIsDown" -}}
{{- $change := include "chronik.change" . | fromJson -}}
{{- if and $change.restarts $change.ready -}}
  {{- $name := include "chronik.name" . -}}
  {{- $down := list -}}
  {{- range untilStep 1 (int $change.running) 1 -}}
    {{- if not (has (toString .) $change.ready) }}{{ $down = append $down (printf "%s-%d" $name .) }}{{ end -}}
  {{- end -}}
  {{- with $down -}}
Pod {{ first . }} is not ready, and this upgrade would stop {{ $name }}-{{ $change.running }} too, which can take the majority away.
Repeat it when all pods are ready. This shows what they wait for:

  kubectl --namespace {{ $.Release.Namespace }} describe pod {{ join " " . }}
{{ end -}}
{{- end -}}
{{- end -}}

{{/* This holds without a ready pod too, because the volumes may have records. */}}
{{- define "chronik.opens" -}}
{{- $change := include "chronik.change" . | fromJson -}}
{{- if $change.opens -}}
This upgrade would turn {{ $change.opens }} off. To keep the earlier values, add --reuse-values or your file of values.
{{- end -}}
{{- end -}}

{{- define "chronik.missingCertificate" -}}
{{- with and .Values.tls.secretName (lookup "v1" "Secret" .Release.Namespace .Values.tls.secretName).data -}}
  {{- $data := . -}}
  {{- $missing := list -}}
  {{- range $i := until (int $.Values.nodes) -}}
    {{- range list "crt" "key" -}}
      {{- $key := printf "node-%d.%s" (add1 $i) . -}}
      {{- if not (hasKey $data $key) }}{{ $missing = append $missing $key }}{{ end -}}
    {{- end -}}
  {{- end -}}
  {{- with $missing -}}
The secret {{ $.Values.tls.secretName }} lacks {{ join ", " . }}. Add them first, or use tls.certManager for cert-manager's secrets.
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "chronik.otherSize" -}}
{{- $change := include "chronik.change" . | fromJson -}}
{{- $name := include "chronik.name" . -}}
{{- $size := .Values.persistence.size -}}
{{- if lt (include "chronik.bytes" $size | int64) (include "chronik.bytes" $change.size | int64) -}}
persistence.size is {{ $size }}, but the volumes have {{ $change.size }}, and can't shrink. Add: --set persistence.size={{ $change.size }}
{{- else }}

Kubernetes does not enlarge the volumes of a StatefulSet. Run these commands, which stop no pod, and repeat the upgrade:

  kubectl --namespace {{ .Release.Namespace }} patch pvc {{ range until (int $change.before) }}data-{{ $name }}-{{ add1 . }} {{ end -}}
    --patch '{"spec":{"resources":{"requests":{"storage":"{{ $size }}"}}}}'
  kubectl --namespace {{ .Release.Namespace }} delete statefulset {{ $name }} --cascade=orphan
{{- end -}}
{{- end -}}

{{/* A quantity in bytes. Kubernetes rewrites quantities, such as 1024Gi to 1Ti. */}}
{{- define "chronik.bytes" -}}
{{- $units := dict "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 -}}
{{- $unit := toString . | regexFind "[A-Za-z]+$" -}}
{{- if and $unit (not (hasKey $units $unit)) }}{{ fail (printf "persistence.size is a quantity such as 50Gi, not %s" .) }}{{ end -}}
{{- mulf (toString . | trimSuffix $unit) (get $units $unit | default 1) | int64 -}}
{{- end -}}
