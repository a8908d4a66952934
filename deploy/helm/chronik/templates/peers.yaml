# Apart from the settings, so that another number of nodes restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "chronik.name" . }}-peers
  labels: {{- include "chronik.labels" . | nindent 4 }}
  {{- with .Values.repair }}
  # Tells later upgrades that this value of repair is used up.
  annotations:
    chronik/repair: {{ toJson . | sha256sum | quote }}
  {{- end }}
data:
  peers: {{ include "chronik.peers" . | quote }}
