{{- /*
Restricts an alert's expression to some series, so that several releases can share a Prometheus. The argument is a list of
the expression and the label matchers.
*/ -}}
{{- define "chronik.scopedExpression" -}}
{{- $matchers := last . -}}
{{- $expression := regexReplaceAll `\b(chronik_\w+)\{` (first .) (printf "${1}{%s, " $matchers) -}}
{{- $expression = regexReplaceAll `\b(chronik_\w+)([^\w{]|$)` $expression (printf "${1}{%s}${2}" $matchers) -}}
{{- regexReplaceAllLiteral `\bup\{[^}]*\}` $expression (printf "up{%s}" $matchers) -}}
{{- end -}}

{{- /*
Rules to add to the groups of alerts.yml. Prometheus has no target for a pod that is Pending or evicted, so its up is
missing instead of 0. Only the chart knows how many there should be.
*/ -}}
{{- define "chronik.podRules" -}}
{{- $runbook := "https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikpodmissing" -}}
chronik-availability:
  - alert: ChronikPodMissing
    expr: {{ int .Values.nodes }} - (count(up{}) or vector(0)) > 0
    for: 5m
    labels:
      severity: critical
      job: {{ include "chronik.job" . | quote }}
    annotations:
      summary: '{{ "{{ $value }}" }} nodes of {{ include "chronik.job" . }} have no running pod'
      description: The pods are Pending or evicted, or Prometheus does not select their PodMonitor. Check kubectl describe pod.
      runbook_url: {{ $runbook }}
chronik-tables:
  - alert: ChronikPodMissing
    expr: absent(up{})
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: The table writer of {{ include "chronik.job" . }} has no running pod
      description: Its tables are not being written. Check kubectl describe pod.
      runbook_url: {{ $runbook }}
{{- end -}}

{{- $values := .Values.prometheusRule }}
{{- if $values.enabled }}
{{- if not .Values.podMonitor.enabled }}{{ fail "prometheusRule needs podMonitor.enabled=true, because its rules select that PodMonitor's series" }}{{ end }}

{{- $job := include "chronik.job" . }}
{{- $disabled := $values.disabled | default list }}
{{- if kindIs "string" $disabled }}{{ $disabled = list $disabled }}{{ end }}
{{- $unknown := $disabled }}
{{- $podRules := include "chronik.podRules" . | fromYaml }}
{{- $groups := list }}
{{- range $group := (include "chronik.monitoringFile" (list . "alerts.yml") | fromYaml).groups }}
  {{- $forTables := eq $group.name "chronik-tables" }}
  {{- $matchers := ternary (printf `job="iceberg-tables", source_job=%q` $job) (printf "job=%q" $job) $forTables }}

  {{- $rules := list }}
  {{- range $rule := concat $group.rules (get $podRules $group.name | default list) }}
    {{- $unknown = without $unknown $rule.alert }}
    {{- $_ := set $rule "expr" (include "chronik.scopedExpression" (list $rule.expr $matchers)) }}
    {{- /* Aggregations drop the namespace, by which Alertmanager routes. */}}
    {{- $_ := mergeOverwrite $rule.labels (dict "namespace" $.Release.Namespace) (include "chronik.strings" $values.alertLabels | fromYaml) }}
    {{- if not (has $rule.alert $disabled) }}{{ $rules = append $rules $rule }}{{ end }}
  {{- end }}

  {{- if and $rules (or (not $forTables) $.Values.tables.topics) }}
    {{- $groups = append $groups (set $group "rules" $rules) }}
  {{- end }}
{{- end }}
{{- with $unknown }}{{ fail (printf "prometheusRule.disabled: there is no alert %s" (first .)) }}{{ end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "chronik.name" . }}
  labels:
    {{- include "chronik.labels" . | nindent 4 }}
    {{- with $values.labels }}
    {{- include "chronik.strings" . | nindent 4 }}
    {{- end }}
spec:
  groups: {{- toYaml $groups | nindent 4 }}
{{- end }}
