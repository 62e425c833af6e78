{{- define "quorate.labels" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "quorate.nodeLabels" -}}
{{ include "quorate.labels" . }}
app.kubernetes.io/component: node
{{- end }}

{{- define "quorate.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The first three nodes are the seeds, so that adding a node restarts no other. */}}
{{- define "quorate.seeds" -}}
{{- range $node := until 3 -}}
{{ if $node }},{{ end }}{{ $.Release.Name }}-{{ $node }}.{{ include "quorate.domain" $ }}:26258
{{- end -}}
{{- end }}

{{/* Kubernetes gives a pod the zone of its machine as a label from 1.35 on. */}}
{{- define "quorate.hasZones" -}}
{{- if eq (toString .Values.zones) "auto" -}}
{{ if semverCompare ">=1.35.0-0" .Capabilities.KubeVersion.Version }}true{{ end }}
{{- else if .Values.zones -}}
true
{{- end -}}
{{- end }}

{{- define "quorate.pod" -}}
enableServiceLinks: false
automountServiceAccountToken: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
volumes:
  - name: certs
    secret:
      secretName: {{ .Values.secret | default (printf "%s-certs" .Release.Name) }}
      # 0440: a node refuses a key that others can read.
      defaultMode: 288
  - name: tmp
    emptyDir: {}
{{- end }}

{{- define "quorate.container" -}}
image: {{ .Values.image }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
