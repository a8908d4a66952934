{{- define "chronik.nodeMounts" -}}
- {name: data, mountPath: /data}
- {name: config, mountPath: /etc/chronik}
{{- if or .Values.admin.secretName (include "chronik.readsZone" .) }}
- {name: prepared, mountPath: /etc/chronik-prepared, readOnly: true}
{{- end }}
{{- if .Values.tls.secretName }}
# Each pod sees its own key only.
- {name: certs, mountPath: /etc/chronik-certs/node/ca.crt, subPath: ca.crt, readOnly: true}
- {name: certs, mountPath: /etc/chronik-certs/node/node.crt, subPathExpr: node-$(CHRONIK_NODE_ID).crt, readOnly: true}
- {name: certs, mountPath: /etc/chronik-certs/node/node.key, subPathExpr: node-$(CHRONIK_NODE_ID).key, readOnly: true}
{{- else if include "chronik.tls" . }}
# Kubernetes shows renewed certificates only in a volume that is mounted whole.
- {name: certs, mountPath: /etc/chronik-certs/nodes, readOnly: true}
{{- end }}
{{- range $name, $listener := .Values.listeners }}
{{- if ($listener).certificateSecretName }}
- {name: listener-{{ $name }}, mountPath: /etc/chronik-certs/listener-{{ $name }}, readOnly: true}
{{- end }}
{{- end }}
{{- if include "chronik.tokenSecret" . }}
- {name: metrics-token, mountPath: /etc/chronik-metrics, readOnly: true}
{{- end }}
{{- if or .Values.oidc.clientSecretName .Values.oidc.caSecretName }}
- {name: chronik-oidc, mountPath: /etc/chronik-oidc, readOnly: true}
{{- end }}
{{- if include "chronik.issuerFiles" . }}
- {name: chronik-issuers, mountPath: /etc/chronik-issuers, readOnly: true}
{{- end }}
{{- if .Values.keytabSecretName }}
- {name: chronik-kerberos, mountPath: /etc/chronik-kerberos, readOnly: true}
{{- end }}
{{- if .Values.linksSecretName }}
- {name: links, mountPath: /etc/chronik-links, readOnly: true}
{{- end }}
{{- include "chronik.loginMounts" . }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "chronik.nodeVolumes" -}}
- name: config
  configMap:
    name: {{ include "chronik.name" . }}
{{- if or .Values.admin.secretName (include "chronik.readsZone" .) }}
- name: prepared
  emptyDir: {medium: Memory}
{{- end }}
{{- if include "chronik.readsZone" . }}
- name: account
  projected:
    sources:
      - serviceAccountToken: {path: token}
      - configMap: {name: kube-root-ca.crt}
{{- end }}
{{- if .Values.tls.secretName }}
- name: certs
  secret:
    secretName: {{ .Values.tls.secretName }}
    defaultMode: 0440
{{- else if include "chronik.tls" . }}
# The list has room for a multiple of 16 nodes, so that a further node changes no pod.
- name: certs
  projected:
    defaultMode: 0440
    sources:
      {{- range $i := div (add .Values.nodes 15) 16 | mul 16 | int | until }}
      {{- $id := add1 $i }}
      - secret:
          name: {{ include "chronik.name" $ }}-{{ $id }}-tls
          optional: {{ gt $i 0 }}
          items: [{key: ca.crt, path: {{ $id }}/ca.crt}, {key: tls.crt, path: {{ $id }}/node.crt}, {key: tls.key, path: {{ $id }}/node.key}]
      {{- end }}
{{- end }}
{{- range $name, $listener := .Values.listeners }}
{{- with ($listener).certificateSecretName }}
- name: listener-{{ $name }}
  projected:
    defaultMode: 0440
    sources:
      - secret:
          name: {{ . }}
          items: [{key: tls.crt, path: node.crt}, {key: tls.key, path: node.key}]
      # The authority of clients' certificates is the cluster's own, if it has one.
      - secret:
          name: {{ include "chronik.clientSecret" $ | default . }}
          optional: true
          items: [{key: ca.crt, path: ca.crt}]
{{- end }}
{{- end }}
{{- with include "chronik.tokenSecret" . }}
- name: metrics-token
  secret:
    secretName: {{ . }}
    defaultMode: 0440
    items:
      - {key: token, path: token}
{{- end }}
{{- if or .Values.oidc.clientSecretName .Values.oidc.caSecretName }}
- name: chronik-oidc
  projected:
    defaultMode: 0440
    sources:
      {{- with .Values.oidc.clientSecretName }}
      - secret:
          name: {{ . }}
          items: [{key: client-secret, path: client-secret}]
      {{- end }}
      {{- with .Values.oidc.caSecretName }}
      - secret:
          name: {{ . }}
          items: [{key: ca.crt, path: ca.crt}]
      {{- end }}
{{- end }}
{{- with include "chronik.issuerFiles" . }}
- name: chronik-issuers
  projected:
    defaultMode: 0440
    sources: {{- trim . | nindent 6 }}
{{- end }}
{{- with .Values.keytabSecretName }}
- name: chronik-kerberos
  secret:
    secretName: {{ . }}
    defaultMode: 0440
    items: [{key: keytab, path: keytab}]
{{- end }}
{{- with .Values.linksSecretName }}
- name: links
  secret:
    secretName: {{ . }}
{{- end }}
{{- include "chronik.loginVolumes" (dict "root" . "optional" false) }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* The secret with the certificate of the chronik command, or nothing. */}}
{{- define "chronik.clientSecret" -}}
{{- if include "chronik.tls" . }}{{ .Values.tls.secretName | default (print (include "chronik.name" .) "-client-tls") }}{{ end -}}
{{- end -}}

{{/* The files with which the chronik command logs in, in nodes and in Jobs. */}}
{{- define "chronik.loginMounts" -}}
{{- if include "chronik.tls" . }}
- {name: client, mountPath: /etc/chronik-certs/client, readOnly: true}
{{- end }}
{{- if .Values.admin.secretName }}
- {name: admin, mountPath: /etc/chronik-admin, readOnly: true}
{{- end }}
{{- end -}}

{{/* The argument has root, and optional for a pod that must start before the secrets exist. */}}
{{- define "chronik.loginVolumes" -}}
{{- with include "chronik.clientSecret" .root }}
{{- $key := empty $.root.Values.tls.secretName | ternary "tls" "client" }}
- name: client
  secret:
    secretName: {{ . }}
    optional: {{ $.optional }}
    defaultMode: 0440
    items: [{key: ca.crt, path: ca.crt}, {key: {{ $key }}.crt, path: client.crt}, {key: {{ $key }}.key, path: client.key}]
{{- end }}
{{- with (.root.Values.admin).secretName }}
- name: admin
  secret:
    secretName: {{ . }}
    optional: {{ $.optional }}
    defaultMode: 0440
    items: [{key: password, path: password}]
{{- end }}
{{- end -}}
