# Apart from the settings, so that another number of nodes restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "chronik.name" . }}-peers
  labels: {{- include "chronik.labels" . | nindent 4 }}
  {{- with (include "chronik.change" . | fromJson).repairs }}
  # Tells later upgrades that these values of repair are used up.
  annotations:
    chronik/repair: {{ join "," . | quote }}
  {{- end }}
data:
  peers: {{ include "chronik.peers" . | quote }}
