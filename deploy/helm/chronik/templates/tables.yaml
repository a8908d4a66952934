{{- define "chronik.tablesSelector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}-tables
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- if .Values.tables.topics }}
{{- $tables := .Values.tables }}
{{- $name := print (include "chronik.name" .) "-tables" }}

{{- /* The writer never gets the administrator's secrets. Unless it has its own, an init container admits it. */}}
{{- $listener := include "chronik.ownListener" . | fromJson }}
{{- $tls := include "chronik.tls" . }}
{{- if and $tables.userSecretName (not $listener.sasl) }}{{ fail "tables.userSecretName needs SASL on the first listener" }}{{ end }}
{{- if and $tables.certificateSecretName (not $tls) }}{{ fail "tables.certificateSecretName needs tls" }}{{ end }}
{{- $newPassword := and $listener.sasl (not $tables.userSecretName) }}
{{- $clientAuth := include "chronik.kafkaAddr" . | splitList "," | first | regexFind "client-auth=[a-z]+" }}
{{- $needsCertificate := and $tls $listener.tls (or (eq $clientAuth "client-auth=required") (not (or $listener.sasl $clientAuth))) }}
{{- $newCertificate := and $needsCertificate (not $tables.certificateSecretName) }}
{{- if and $newCertificate (not .Values.tls.certManager.issuerRef) }}
{{- fail "the table writer must not have the administrator's certificate: give it its own in tables.certificateSecretName, and its ACLs (docs/tables.md)" }}
{{- end }}
{{- $admitted := or $newPassword (and $newCertificate (not $listener.sasl)) }}
{{- if and $admitted .Values.apply.file (eq (toString .Values.apply.pruneAll) "true") }}
{{- fail "apply.pruneAll would remove the table writer's user and ACLs: list them in apply.file, and set tables.userSecretName or tables.certificateSecretName" }}
{{- end }}
{{- $groupPrefix := "table-" }}
{{- range $tables.extraArgs }}
{{- if hasPrefix "--group-prefix=" (toString .) }}{{ $groupPrefix = trimPrefix "--group-prefix=" . }}{{ end }}
{{- end }}
{{- if $newCertificate }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  secretName: {{ $name }}-tls
  issuerRef: {{ toJson .Values.tls.certManager.issuerRef }}
  commonName: {{ $name }}
  privateKey: {algorithm: ECDSA}
  usages: ["digital signature", "client auth"]
---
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
      {{- if $admitted }}
      initContainers:
        - name: await
          command: ["/usr/bin/chronik", "pod", "await", "--nodes=1"]
          {{- include "chronik.clientContainer" . | nindent 10 }}
        - name: admit
          command:
            - /usr/bin/chronik
            - pod
            - admit-writer
            - {{ if not $newPassword }}CN={{ end }}{{ $name }}
            - {{ print "--topics=" (join "," $tables.topics) | quote }}
            - {{ print "--group-prefix=" $groupPrefix $tables.namespace "." | quote }}
            - --timeout=2m
            {{- if $newPassword }}
            - --new-password-file=/etc/chronik-writer/password
            {{- end }}
          {{- include "chronik.clientContainer" . | nindent 10 }}
            {{- if $newPassword }}
            - {name: writer, mountPath: /etc/chronik-writer}
            {{- end }}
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
          resources: {{- $tables.resources | toYaml | nindent 12 }}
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
          env:
            - name: CHRONIK_BROKERS
              value: {{ include "chronik.brokers" . }}
            {{- if and $tls $listener.tls }}
            - {name: CHRONIK_CLIENT_CERTS_DIR, value: /etc/chronik-certs/writer}
            {{- end }}
            {{- if $listener.sasl }}
            - name: CHRONIK_USER
              {{- with $tables.userSecretName }}
              valueFrom:
                secretKeyRef: {name: {{ . }}, key: username}
              {{- else }}
              value: {{ $name }}
              {{- end }}
            - {name: CHRONIK_PASSWORD_FILE, value: /etc/chronik-writer/password}
            {{- end }}
          volumeMounts:
            {{- if and $tls $listener.tls }}
            - {name: writer-tls, mountPath: /etc/chronik-certs/writer, readOnly: true}
            {{- end }}
            {{- if $listener.sasl }}
            - {name: writer, mountPath: /etc/chronik-writer, readOnly: true}
            {{- end }}
            - {name: catalog, mountPath: /etc/chronik-catalog, readOnly: true}
      volumes:
        - name: catalog
          secret:
            secretName: {{ required "tables.catalogSecretName must name a secret with the key catalog.properties" $tables.catalogSecretName }}
            defaultMode: 0440
        {{- if and $tls $listener.tls }}
        - name: writer-tls
          secret:
            defaultMode: 0440
            {{- if $tables.certificateSecretName }}
            secretName: {{ $tables.certificateSecretName }}
            items: [{key: ca.crt, path: ca.crt}, {key: client.crt, path: client.crt}, {key: client.key, path: client.key}]
            {{- else if $newCertificate }}
            secretName: {{ $name }}-tls
            items: [{key: ca.crt, path: ca.crt}, {key: tls.crt, path: client.crt}, {key: tls.key, path: client.key}]
            {{- else }}
            secretName: {{ include "chronik.clientSecret" . }}
            items: [{key: ca.crt, path: ca.crt}]
            {{- end }}
        {{- end }}
        {{- if $newPassword }}
        - {name: writer, emptyDir: {medium: Memory}}
        {{- else if $listener.sasl }}
        - name: writer
          secret:
            secretName: {{ $tables.userSecretName }}
            defaultMode: 0440
            items: [{key: password, path: password}]
        {{- end }}
        {{- if $admitted }}
        {{- include "chronik.loginVolumes" (dict "root" . "optional" false) | indent 8 }}
        {{- end }}
{{- $policy := .Values.networkPolicy }}
{{- if $policy.enabled }}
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
        {{- if .Values.prometheusRule.enabled }}
        - {action: replace, targetLabel: source_job, replacement: {{ include "chronik.job" . | quote }}}
        {{- end }}
{{- end }}
{{- end }}
