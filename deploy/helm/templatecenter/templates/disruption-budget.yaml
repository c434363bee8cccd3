apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "templatecenter.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "templatecenter.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "templatecenter.selector" . | nindent 6 }}
