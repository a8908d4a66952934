{{- if lt (int .Values.nodes) 1 }}{{ fail "nodes is the number of nodes: at least 1" }}{{ end }}
{{- if not (has .Values.antiAffinity (list "soft" "hard")) }}{{ fail "antiAffinity is soft or hard" }}{{ end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "chronik.name" . }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "chronik.name" . }}-nodes
  replicas: {{ .Values.nodes }}
  # A node's id is the number of its pod.
  ordinals:
    start: 1
  # The first start needs all nodes at once. Updates still replace one pod after the other.
  podManagementPolicy: Parallel
  # Without a partition, Kubernetes makes a pod that can't start again from the template before, and an update never repairs it.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      partition: 0
  selector:
    matchLabels: {{- include "chronik.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "chronik.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        # Changed settings restart the nodes.
        checksum/config: {{ include (print $.Template.BasePath "/config.yaml") . | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      automountServiceAccountToken: false
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ . }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "chronik.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "chronik.selector" . | nindent 20 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "chronik.selector" . | nindent 14 }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: chronik
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: ["--config", "/etc/chronik/chronik.toml"]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: CHRONIK_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            {{- if not (include "chronik.setting" (list .Values "rack")) }}
            # Empty before Kubernetes 1.35, which gives pods their zone.
            - name: CHRONIK_RACK
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            {{- end }}
            - name: CHRONIK_PEERS
              valueFrom:
                configMapKeyRef:
                  name: {{ include "chronik.name" . }}-peers
                  key: peers
            - name: CHRONIK_RAFT_ADDR
              value: 0.0.0.0:5001
            - name: CHRONIK_ADVERTISED_RAFT_ADDR
              value: $(POD_NAME).{{ include "chronik.domain" . }}:5001
            {{- if not (include "chronik.setting" (list .Values "advertised-kafka-addr")) }}
            - name: CHRONIK_ADVERTISED_KAFKA_ADDR
              value: $(POD_NAME).{{ include "chronik.domain" . }}:{{ include "chronik.kafkaPort" . }}
            {{- end }}
            # For the chronik command in the pod.
            - name: CHRONIK_BROKERS
              value: $(POD_NAME).{{ include "chronik.domain" . }}:{{ include "chronik.kafkaPort" . }}
            {{- if or .Values.tls.secretName (include "chronik.setting" (list .Values "kafka-addr")) }}
            - name: CHRONIK_KAFKA_ADDR
              value: {{ include "chronik.kafkaAddr" . | quote }}
            {{- end }}
            {{- if .Values.tls.secretName }}
            - name: CHRONIK_CERTS_DIR
              value: /etc/chronik-certs/node
            - name: CHRONIK_CLIENT_CERTS_DIR
              value: /etc/chronik-certs/client
            {{- end }}
            {{- if and .Values.podMonitor.enabled (not .Values.tls.secretName) (not (include "chronik.setting" (list .Values "metrics-access"))) }}
            - name: CHRONIK_METRICS_ACCESS
              value: everyone
            {{- end }}
            {{- if include "chronik.tokenSecret" . }}
            - name: CHRONIK_METRICS_TOKEN_FILE
              value: /etc/chronik-metrics/token
            {{- end }}
            # The image has variables for these settings, which would override the file.
            # Its variable for data-dir stays: another directory would be empty after an update.
            {{- range $name := list "admin-addr" "advertised-kafka-addr" "metrics-access" }}
            {{- with include "chronik.setting" (list $.Values $name) }}
            - name: CHRONIK_{{ $name | upper | replace "-" "_" }}
              value: {{ quote . }}
            {{- end }}
            {{- end }}
            {{- with .Values.linksSecretName }}
            - name: CHRONIK_LINKS_DIR
              value: /etc/chronik-links
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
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
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: ["ALL"]
          volumeMounts:
            - name: data
              mountPath: /data
            - name: config
              mountPath: /etc/chronik
            {{- with .Values.linksSecretName }}
            - name: links
              mountPath: /etc/chronik-links
              readOnly: true
            {{- end }}
            {{- if .Values.tls.secretName }}
            - name: certs
              mountPath: /etc/chronik-certs/node
              subPathExpr: $(POD_NAME)
              readOnly: true
            - name: certs
              mountPath: /etc/chronik-certs/client
              subPath: client
              readOnly: true
            {{- end }}
            {{- if include "chronik.tokenSecret" . }}
            - name: metrics-token
              mountPath: /etc/chronik-metrics
              readOnly: true
            {{- end }}
      volumes:
        {{- with .Values.linksSecretName }}
        - name: links
          secret:
            secretName: {{ . }}
        {{- end }}
        - name: config
          configMap:
            name: {{ include "chronik.name" . }}
        {{- if .Values.tls.secretName }}
        - name: certs
          secret:
            secretName: {{ .Values.tls.secretName }}
            defaultMode: 0440
            items:
              {{- range $id := untilStep 1 (int (add1 .Values.nodes)) 1 }}
              {{- $dir := printf "%s-%d" (include "chronik.name" $) $id }}
              - {key: ca.crt, path: {{ $dir }}/ca.crt}
              - {key: node-{{ $id }}.crt, path: {{ $dir }}/node.crt}
              - {key: node-{{ $id }}.key, path: {{ $dir }}/node.key}
              {{- end }}
              - {key: ca.crt, path: client/ca.crt}
              - {key: client.crt, path: client/client.crt}
              - {key: client.key, path: client/client.key}
        {{- end }}
        {{- with include "chronik.tokenSecret" . }}
        - name: metrics-token
          secret:
            secretName: {{ . }}
            defaultMode: 0440
            items:
              - {key: token, path: token}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {{- include "chronik.selector" . | nindent 10 }}
      spec:
        accessModes: ["ReadWriteOnce"]
        {{- with .Values.persistence.storageClassName }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
