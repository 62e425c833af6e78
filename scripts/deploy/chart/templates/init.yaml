{{- /* Not a hook: `helm install --wait` runs those after the nodes are ready, which needs this. */ -}}
# Each revision has its own, because an upgrade may have to repair an installation that has failed.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-init{{ if .Release.IsUpgrade }}-{{ .Release.Revision }}{{ end }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  template:
    metadata:
      labels: {{- include "quorate.labels" . | nindent 8 }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      restartPolicy: OnFailure
      containers:
        - name: init
          {{- include "quorate.container" . | nindent 10 }}
          args:
            - init
            - --rpc-addr={{ .Release.Name }}-0.{{ include "quorate.domain" . }}:26258
            - --certs-dir=/etc/quorate/certs
            - --timeout=10m
          volumeMounts:
            - {name: certs, mountPath: /etc/quorate/certs, readOnly: true}
