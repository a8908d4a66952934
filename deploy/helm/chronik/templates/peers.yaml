# Apart from the settings, so that another number of nodes restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "chronik.name" . }}-peers
  labels: {{- include "chronik.labels" . | nindent 4 }}
data:
  peers: {{ include "chronik.peers" . | quote }}
