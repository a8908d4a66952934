{{- /*
Asks the nodes whether they can bear a change. Helm keeps the second Job for a later rollback to this revision,
so that one must not depend on what runs now.
*/}}
{{- $name := include "chronik.name" . }}
{{- $change := include "chronik.change" . | fromJson }}
{{- $shrinks := lt (int .Values.nodes) (int $change.before) }}
{{- $unseen := not $change.before }}
{{- $settings := get (include (print .Template.BasePath "/config.yaml") . | fromYaml).data "chronik.toml" }}
{{- $events := list "rollback" }}
{{- if and (not $change.repair) (or $unseen $shrinks (and $change.running (or $change.restarts $change.claims))) }}
{{- $events = prepend $events "upgrade" }}
{{- end }}
{{- range $event := $events }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-check-{{ $event }}
  labels: {{- include "chronik.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: pre-{{ $event }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 280
  ttlSecondsAfterFinished: 86400
  template:
    {{- include "chronik.jobPod" $ | nindent 4 }}
      automountServiceAccountToken: false
      {{- with $.Values.serviceAccountName }}
      serviceAccountName: {{ . }}
      {{- end }}
      containers:
        - name: check
          command:
            - /usr/bin/chronik
            - pod
            - check
            - --nodes={{ $.Values.nodes }}
            - --namespace={{ $.Release.Namespace }}
            - --set={{ $name }}
            - --domain={{ include "chronik.domain" $ }}
            - {{ print "--settings=" $settings | toJson }}
            {{- if eq $event "rollback" }}
            - >-
              --advice=For a repair that can't wait, add --no-hooks. In any case Helm now takes this rollback
              for one in progress, so clear that before your next helm command:
              kubectl --namespace {{ $.Release.Namespace }} delete secret --selector owner=helm,name={{ $.Release.Name }},status=pending-rollback
            {{- else }}
            - {{ print "--advice=" (include "chronik.override" $) | quote }}
            - --restarts={{ or $unseen $change.restarts }}
            - --shrinks={{ $shrinks }}
            {{- with $change.claims }}
            - --claims={{ join "," . }}
            {{- end }}
            {{- end }}
          {{- include "chronik.clientContainer" $ | nindent 10 }}
      volumes:
        {{- include "chronik.loginVolumes" (dict "root" $ "optional" true) | indent 8 }}
{{- end }}
