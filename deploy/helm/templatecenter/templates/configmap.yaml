apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "templatecenter.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "templatecenter.labels" . | nindent 4 }}
data: {{- include "templatecenter.files" . | nindent 2 }}
