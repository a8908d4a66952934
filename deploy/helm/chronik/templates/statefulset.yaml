{{- include "chronik.validate" . }}
{{- include "chronik.guard" . }}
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
  template: {{- include "chronik.pod" (dict "root" . "checksum" (include "chronik.podChecksum" .)) | nindent 4 }}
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
