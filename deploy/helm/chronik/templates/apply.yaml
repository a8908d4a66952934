{{- with $file := .Values.apply.file }}
{{- $name := print (include "chronik.name" $) "-apply" }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "chronik.labels" $ | nindent 4 }}
data:
  cluster.yaml: {{ kindIs "string" $file | ternary $file (toYaml $file) | toJson }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{- include "chronik.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # A node that restarts may fail an attempt.
  backoffLimit: 2
  activeDeadlineSeconds: 1800
  ttlSecondsAfterFinished: 86400
  template:
    {{- include "chronik.jobPod" $ | nindent 4 }}
      automountServiceAccountToken: false
      {{- with $.Values.serviceAccountName }}
      serviceAccountName: {{ . }}
      {{- end }}
      initContainers:
        # Topics that are created before all nodes have joined would get too few replicas.
        - name: await
          command: ["/usr/bin/chronik", "pod", "await", "--nodes={{ $.Values.nodes }}"]
          {{- include "chronik.clientContainer" $ | nindent 10 }}
      containers:
        - name: apply
          command:
            - /usr/bin/chronik
            - apply
            - -f=/etc/chronik-apply/cluster.yaml
            - --execute
            - --timeout=2m
            {{- range $flag := list "prune" "pruneAll" "allowDataLoss" "allowMovingKeys" }}
            {{- if eq (get $.Values.apply $flag | toString) "true" }}
            - --{{ kebabcase $flag }}
            {{- end }}
            {{- end }}
          {{- with $.Values.apply.secretName }}
          envFrom:
            - secretRef: {name: {{ . }}}
          {{- end }}
          {{- include "chronik.clientContainer" $ | nindent 10 }}
            - {name: file, mountPath: /etc/chronik-apply}
      volumes:
        - name: file
          configMap: {name: {{ $name }}}
        {{- include "chronik.loginVolumes" (dict "root" $ "optional" false) | indent 8 }}
{{- end }}
