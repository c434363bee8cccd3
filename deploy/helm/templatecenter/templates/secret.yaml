{{- if not .Values.existingSecret }}
{{- $name := include "templatecenter.name" . }}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "templatecenter.labels" . | nindent 4 }}
  annotations:
    # Stays like the volumes, so that clients' token is valid after a reinstallation.
    helm.sh/resource-policy: keep
data:
  {{- range list "cluster-secret" "api-token" }}
  {{ . }}: {{ get $kept . | default (randAlphaNum 48 | b64enc) | quote }}
  {{- end }}
{{- end }}
