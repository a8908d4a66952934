# The address that clients start with. Pods are ready when the whole cluster is in sync. Clients do not wait for that.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "chronik.name" . }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  publishNotReadyAddresses: true
  selector: {{- include "chronik.selector" . | nindent 4 }}
  ports:
    {{- $taken := list "9092" }}
    - name: kafka
      port: 9092
      targetPort: kafka
    {{- with include "chronik.setting" (list .Values "schema-registry-addr") }}
    - name: schemas
      port: 8081
      targetPort: schemas
    {{- $taken = append $taken "8081" }}
    {{- end }}
    {{- if include "chronik.httpAddr" . }}
    - name: gateway
      port: 8082
      targetPort: gateway
    {{- $taken = append $taken "8082" }}
    {{- end }}
    {{- range include "chronik.otherKafkaPorts" . | fromJsonArray }}
    {{- if not (has . $taken) }}
    - name: kafka-{{ . }}
      port: {{ . }}
    {{- end }}
    {{- end }}
---
# A name for every node. Nodes need each other's names before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "chronik.name" . }}-nodes
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "chronik.selector" . | nindent 4 }}
  ports:
    - name: kafka
      port: {{ include "chronik.kafkaPort" . }}
      targetPort: kafka
    {{- range include "chronik.otherKafkaPorts" . | fromJsonArray }}
    - name: kafka-{{ . }}
      port: {{ . }}
    {{- end }}
    - name: peers
      port: 5001
      targetPort: peers
    - name: admin
      port: {{ include "chronik.adminPort" . }}
      targetPort: admin
{{- if .Values.oidc.consoleUrl }}
---
# The backend for an Ingress. It includes unready pods, because the console is needed most while the cluster is out of sync.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "chronik.name" . }}-console
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  publishNotReadyAddresses: true
  selector: {{- include "chronik.selector" . | nindent 4 }}
  ports:
    - name: {{ include "chronik.tls" . | empty | ternary "http" "https" }}
      port: 9644
      targetPort: admin
{{- end }}
