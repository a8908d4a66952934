{{- /* The load balancers of listeners: one for each node if the host has {node} in it, and else one for all. */}}
{{- range $name, $listener := .Values.listeners }}
{{- with $external := ($listener).external }}
{{- $perNode := contains "{node}" (toString .host) }}
{{- range $i := ternary (int $.Values.nodes) 1 $perNode | until }}
{{- $id := add1 $i | toString }}
{{- $annotations := dict }}
{{- if not (regexMatch "^[0-9.]+$" (toString $external.host | replace "{node}" $id)) }}
{{- $annotations = dict "external-dns.alpha.kubernetes.io/hostname" $external.host }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "chronik.name" $ }}-{{ $name }}{{ if $perNode }}-{{ $id }}{{ end }}
  labels: {{- include "chronik.labels" $ | nindent 4 }}
  annotations:
    {{- range $key, $value := mergeOverwrite $annotations ($external.annotations | default dict) }}
    {{ $key }}: {{ toString $value | replace "{node}" $id | quote }}
    {{- end }}
spec:
  type: LoadBalancer
  {{- with $external.loadBalancerClass }}
  loadBalancerClass: {{ . }}
  {{- end }}
  {{- with $external.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  # A node serves clients before its pod is ready, and while its pod waits to stop.
  publishNotReadyAddresses: true
  selector:
    {{- include "chronik.selector" $ | nindent 4 }}
    {{- if $perNode }}
    apps.kubernetes.io/pod-index: {{ quote $id }}
    {{- end }}
  ports:
    - name: kafka
      port: {{ $external.port | default $listener.port }}
      targetPort: {{ $listener.port }}
{{- end }}
{{- end }}
{{- end }}
