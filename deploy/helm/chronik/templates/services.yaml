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
    - name: kafka
      port: 9092
      targetPort: kafka
    {{- with include "chronik.setting" (list .Values "schema-registry-addr") }}
    - name: schemas
      port: 8081
      targetPort: schemas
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
