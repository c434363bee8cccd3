{{- $name := include "templatecenter.name" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "templatecenter.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "templatecenter.selector" . | nindent 4 }}
  ports:
    - name: {{ include "templatecenter.scheme" . }}
      port: {{ .Values.service.port }}
      targetPort: api
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-members
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "templatecenter.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # A pod becomes ready only after the others have reached it.
  publishNotReadyAddresses: true
  selector: {{- include "templatecenter.selector" . | nindent 4 }}
  ports:
    - { name: members, port: 7331, targetPort: members }
    - { name: chunks, port: 7341, targetPort: chunks }
