{{/* Tells whether a running pod would be replaced. */}}
{{- define "chronik.podChecksum" -}}
{{ include "chronik.pod" (dict "root" . "checksum" "") | fromYaml | toJson | sha256sum }}
{{- end -}}

{{/* The pod of a node. It must not depend on the number of nodes. The argument has root and checksum. */}}
{{- define "chronik.pod" -}}
{{- with .root -}}
{{- $stopWait := int .Values.stopWaitSeconds -}}
metadata:
  labels:
    {{- include "chronik.labels" . | nindent 4 }}
    {{- with .Values.podLabels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  annotations:
    # Changed settings restart the nodes.
    checksum/config: {{ include (print .Template.BasePath "/config.yaml") . | sha256sum }}
    checksum/pod: {{ quote $.checksum }}
    {{- with .Values.podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  terminationGracePeriodSeconds: {{ add .Values.terminationGracePeriodSeconds $stopWait }}
  automountServiceAccountToken: false
  {{- with include "chronik.serviceAccount" . }}
  serviceAccountName: {{ . }}
  {{- end }}
  {{- include "chronik.everyPod" (list .Values dict) | nindent 2 }}
  {{- include "chronik.nodePlacement" . | nindent 2 }}
  {{- if or .Values.admin.secretName (include "chronik.readsZone" .) }}
  initContainers: {{- include "chronik.prepare" . | nindent 4 }}
  {{- end }}
  containers:
    - name: chronik
      {{- include "chronik.everyContainer" . | nindent 6 }}
      args: ["--config", "/etc/chronik{{ if include "chronik.readsZone" . }}-prepared{{ end }}/chronik.toml"]
      {{- with .Values.bucket.secretName }}
      envFrom:
        - secretRef: {name: {{ . }}}
      {{- end }}
      env:
        {{- /* Server-side apply refuses a name that comes twice. */}}
        {{- range include "chronik.nodeEnv" . | fromYamlArray }}
        {{- if not (and (hasPrefix "CHRONIK_" .name) (include "chronik.hasEnv" (list $.root.Values .name))) }}
        {{- list . | toYaml | nindent 8 }}
        {{- end }}
        {{- end }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - name: kafka
          containerPort: {{ include "chronik.kafkaPort" . }}
        - name: peers
          containerPort: 5001
        - name: admin
          containerPort: {{ include "chronik.adminPort" . }}
        {{- with include "chronik.setting" (list .Values "schema-registry-addr") }}
        - name: schemas
          containerPort: {{ include "chronik.port" . }}
        {{- end }}
        {{- with include "chronik.httpAddr" . }}
        - name: gateway
          containerPort: {{ include "chronik.port" . }}
        {{- end }}
      {{- if $stopWait }}
      # The node goes on serving while a majority depends on it.
      lifecycle:
        preStop:
          exec:
            command: ["/usr/bin/chronik", "pod", "hold", "--for", "{{ $stopWait }}s"]
      {{- end }}
      # An update goes on with the next pod when this one is ready, which it is not before all replicas are in sync again. That may take as long as it
      # takes: the probe never gives up, because a restart would only delay it.
      startupProbe:
        exec:
          command: ["/usr/bin/chronik", "cluster", "restart-ready", "--timeout", "20s"]
        periodSeconds: 5
        timeoutSeconds: 30
        failureThreshold: 10000000
      readinessProbe:
        httpGet:
          path: /readyz
          port: admin
        periodSeconds: 5
        timeoutSeconds: 5
      livenessProbe:
        httpGet:
          path: /healthz
          port: admin
        periodSeconds: 10
        timeoutSeconds: 10
        failureThreshold: 6
      {{- with .Values.resources }}
      resources: {{- toYaml . | nindent 8 }}
      {{- end }}
      volumeMounts: {{- include "chronik.nodeMounts" . | nindent 8 }}
  volumes: {{- include "chronik.nodeVolumes" . | nindent 4 }}
{{- end -}}
{{- end -}}

{{/* The container that writes the node's zone and first administrator to files. Only it sees the token for Kubernetes. */}}
{{- define "chronik.prepare" -}}
- name: prepare
  {{- include "chronik.everyContainer" . | nindent 2 }}
  command:
    - /usr/bin/chronik
    - pod
    - prepare
    - /etc/chronik-prepared
    {{- if .Values.admin.secretName }}
    - --admin=$(ADMIN)
    - --admin-password-file=/etc/chronik-admin/password
    {{- end }}
    {{- if include "chronik.readsZone" . }}
    - --zone-of=$(MACHINE)
    - --settings=/etc/chronik/chronik.toml
    {{- end }}
  env:
    - name: MACHINE
      valueFrom:
        fieldRef: {fieldPath: spec.nodeName}
    {{- with .Values.admin.secretName }}
    - name: ADMIN
      valueFrom:
        secretKeyRef: {name: {{ . }}, key: username}
    {{- end }}
  {{- with .Values.resources }}
  resources: {{- toYaml . | nindent 4 }}
  {{- end }}
  volumeMounts:
    - {name: prepared, mountPath: /etc/chronik-prepared}
    {{- if .Values.admin.secretName }}
    - {name: admin, mountPath: /etc/chronik-admin, readOnly: true}
    {{- end }}
    {{- if include "chronik.readsZone" . }}
    - {name: config, mountPath: /etc/chronik}
    - {name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
    {{- end }}
{{- end -}}
