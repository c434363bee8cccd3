{{- if (.Values.ingress).enabled -}}
{{- $name := include "templatecenter.name" . -}}
{{- $scheme := include "templatecenter.scheme" . -}}
{{- $ingress := .Values.ingress -}}
{{- if not $ingress.hosts -}}
{{- fail "set ingress.hosts: the daemon responds only to the names that it knows" -}}
{{- end -}}
{{- /* By default, ingress-nginx limits a body to 1 MB and the wait for a response to a minute. */ -}}
{{- $annotations := dict -}}
{{- range $key, $value := dict "proxy-body-size" "0" "proxy-request-buffering" "off" "proxy-read-timeout" "86400" "proxy-send-timeout" "86400" "backend-protocol" (upper $scheme) -}}
{{- $_ := set $annotations (printf "nginx.ingress.kubernetes.io/%s" $key) $value -}}
{{- end -}}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "templatecenter.labels" . | nindent 4 }}
  annotations: {{- mergeOverwrite $annotations ($ingress.annotations | default dict) | toYaml | nindent 4 }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with $ingress.tlsSecret }}
  tls:
    - secretName: {{ quote . }}
      hosts: {{- toYaml $ingress.hosts | nindent 8 }}
  {{- end }}
  rules:
    {{- range $ingress.hosts }}
    - host: {{ quote . }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ $name }}
                port:
                  name: {{ $scheme }}
    {{- end }}
{{- end }}
