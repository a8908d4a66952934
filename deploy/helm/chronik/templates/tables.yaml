{{- define "chronik.tablesSelector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}-tables
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- if (.Values.tables).topics }}
{{- $tables := .Values.tables }}
{{- $name := print (include "chronik.name" .) "-tables" }}
{{- if regexMatch `^v?0\.[0-6](\.[0-9]+)?(-[a-z].*|@.*)?$` (toString .Values.image.tag) }}
{{- fail "tables needs an image of release 0.7.0 or later: change image.tag" }}
{{- end }}

{{- /* The writer authenticates like the chart's other clients, with its own secrets if it has any. */}}
{{- $client := dict "Values" (deepCopy .Values) "Release" .Release "Chart" .Chart }}
{{- with $tables.userSecretName }}
{{- if not (include "chronik.ownListener" $ | fromJson).sasl }}{{ fail "tables.userSecretName needs SASL on the first listener" }}{{ end }}
{{- $_ := set $client.Values "admin" (dict "secretName" .) }}
{{- end }}
{{- with $tables.certificateSecretName }}
{{- if not (include "chronik.tls" $) }}{{ fail "tables.certificateSecretName needs tls" }}{{ end }}
{{- $_ := set $client.Values "tls" (dict "secretName" .) }}
{{- end }}
{{- if not (include "chronik.ownListener" . | fromJson).sasl }}
{{- $_ := unset $client.Values "admin" }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  # A second writer is safe, but only repeats the first one's work.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- include "chronik.tablesSelector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "chronik.tablesSelector" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      {{- with $tables.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "chronik.clientPod" (list .Values $tables) | nindent 6 }}
      automountServiceAccountToken: false
      {{- with $tables.serviceAccountName }}
      serviceAccountName: {{ . }}
      {{- end }}
      containers:
        - name: tables
          {{- include "chronik.everyContainer" . | nindent 10 }}
          command:
            - /usr/bin/chronik
            - table
            - write-all
            - {{ join "," $tables.topics | quote }}
            - {{ required "tables.namespace must name the catalog's namespace for the tables" $tables.namespace | quote }}
            - --catalog=/etc/chronik-catalog/catalog.properties
            - --admin-addr=:9645
            {{- with $tables.exclude }}
            - {{ print "--exclude=" (join "," .) | quote }}
            {{- end }}
            {{- range $tables.extraArgs }}
            - {{ quote . }}
            {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          {{- $resources := dict "requests" (dict "cpu" "250m" "memory" "512Mi") "limits" (dict "memory" "1Gi") }}
          resources: {{- $tables.resources | default $resources | toYaml | nindent 12 }}
          ports:
            - {name: admin, containerPort: 9645}
          # Neither probe uses /readyz, because one failing table must not fail the upgrade of the whole release.
          readinessProbe:
            httpGet: {path: /healthz, port: admin}
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            timeoutSeconds: 5
            failureThreshold: 12
          {{- with $tables.envSecretName }}
          envFrom:
            - secretRef: {name: {{ . }}}
          {{- end }}
          {{- include "chronik.clientAccess" $client | trim | nindent 10 }}
            - {name: catalog, mountPath: /etc/chronik-catalog, readOnly: true}
      volumes:
        - name: catalog
          secret:
            secretName: {{ required "tables.catalogSecretName must name a secret with the key catalog.properties" $tables.catalogSecretName }}
            defaultMode: 0440
        {{- include "chronik.loginVolumes" (dict "root" $client "optional" false) | indent 8 }}
{{- $policy := .Values.networkPolicy | default dict }}
{{- if dig "enabled" true $policy }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "chronik.tablesSelector" . | nindent 6 }}
  policyTypes: ["Ingress"]
  ingress:
    - ports:
        - port: admin
      {{- with $policy.monitoring }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- with $policy.extraIngress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
{{- if .Values.podMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- include "chronik.labels" . | nindent 4 }}
    {{- with .Values.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {{- include "chronik.tablesSelector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: admin
      path: /metrics
      # The alerts take every job with "chronik" in its name for nodes.
      relabelings:
        - {action: replace, targetLabel: job, replacement: iceberg-tables}
        {{- if (.Values.prometheusRule).enabled }}
        - {action: replace, targetLabel: source_job, replacement: {{ include "chronik.job" . | quote }}}
        {{- end }}
{{- end }}
{{- end }}
