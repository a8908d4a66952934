{{/*
Where a pod may run, apart from affinity and spreading. The argument is a list of the values and the pod's own, such as
those below jobs. An own value replaces the general one even if it is empty.
*/}}
{{- define "chronik.scheduling" -}}
{{- $own := last . | default dict -}}
{{- range $key := list "priorityClassName" "imagePullSecrets" "nodeSelector" "tolerations" "schedulerName" "runtimeClassName" }}
{{- with hasKey $own $key | ternary (get $own $key) (get (first $) $key) }}
{{ dict $key . | toYaml }}
{{- end }}
{{- end }}
{{- end -}}

{{/*
The affinity and spreading of a pod that is no node, with the argument of chronik.scheduling. It inherits only the
nodeAffinity, because rules that keep the nodes apart could leave no machine for it.
*/}}
{{- define "chronik.clientPlacement" -}}
{{- $own := last . | default dict -}}
{{- $inherited := pick ((first .).affinity | default dict) "nodeAffinity" -}}
{{- with hasKey $own "affinity" | ternary $own.affinity $inherited }}
affinity: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $own.topologySpreadConstraints }}
topologySpreadConstraints: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* The affinity and spreading of the nodes: the chart's own rules, and those of the values. */}}
{{- define "chronik.nodePlacement" -}}
{{- $affinity := include "chronik.antiAffinity" . -}}
{{- with .Values.affinity -}}
  {{- $merged := deepCopy . -}}
  {{- $apart := $merged.podAntiAffinity | default dict -}}
  {{- range $kind, $terms := (fromYaml $affinity).podAntiAffinity -}}
    {{- $_ := set $apart $kind (concat $terms (get $apart $kind | default list)) -}}
  {{- end -}}
  {{- $affinity = set $merged "podAntiAffinity" $apart | toYaml -}}
{{- end -}}
affinity: {{- $affinity | nindent 2 }}
topologySpreadConstraints: {{- include "chronik.spread" . | trim | nindent 2 }}
{{- end -}}

{{- define "chronik.antiAffinity" -}}
podAntiAffinity:
  {{- if eq .Values.antiAffinity "hard" }}
  requiredDuringSchedulingIgnoredDuringExecution:
    - topologyKey: kubernetes.io/hostname
      labelSelector:
        matchLabels: {{- include "chronik.selector" . | nindent 10 }}
  {{- else }}
  preferredDuringSchedulingIgnoredDuringExecution:
    - weight: 100
      podAffinityTerm:
        topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {{- include "chronik.selector" . | nindent 12 }}
  {{- end }}
{{- end -}}

{{/* Kubernetes allows one constraint for each pair of topologyKey and whenUnsatisfiable, so the values may replace the chart's. */}}
{{- define "chronik.spread" -}}
{{- $zoneKey := "topology.kubernetes.io/zone" -}}
{{- $hard := eq .Values.zones.spread "hard" -}}
{{- $otherwise := ternary "DoNotSchedule" "ScheduleAnyway" $hard -}}
{{- $replaced := false -}}
{{- range .Values.topologySpreadConstraints -}}
  {{- if and (eq .topologyKey $zoneKey) (eq .whenUnsatisfiable $otherwise) }}{{ $replaced = true }}{{ end -}}
{{- end -}}
{{- if and $hard $replaced -}}
  {{- fail "zones.spread=hard and topologySpreadConstraints both require a spread over zones: remove one of them" -}}
{{- end -}}

{{- if not $replaced }}
- topologyKey: {{ $zoneKey }}
  maxSkew: 1
  {{- if $hard }}
  minDomains: 3
  {{- /* Otherwise a zone with only tainted machines counts as empty, and limits every other zone to one pod. */}}
  nodeTaintsPolicy: Honor
  {{- end }}
  whenUnsatisfiable: {{ $otherwise }}
  labelSelector:
    matchLabels: {{- include "chronik.selector" . | nindent 6 }}
{{- end }}

{{- range .Values.topologySpreadConstraints }}
{{- $constraint := deepCopy . }}
{{- if not .labelSelector }}
{{- $_ := set $constraint "labelSelector" (dict "matchLabels" (include "chronik.selector" $ | fromYaml)) }}
{{- end }}
{{ list $constraint | toYaml }}
{{- end }}
{{- end -}}
