{{- include "holdfast.validate" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "holdfast.name" . }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
data:
  holdfast.yaml: {{ include "holdfast.config" . | quote }}
  {{- /* Always present, because an outdated pod may run its init containers again. */}}
  restore.mjs: {{ .Files.Get "files/restore.mjs" | quote }}
{{- if .Values.auth.password }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "holdfast.name" . }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
data:
  password: {{ .Values.auth.password | toString | b64enc | quote }}
{{- end }}
