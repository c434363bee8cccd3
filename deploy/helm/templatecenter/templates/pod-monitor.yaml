{{- with .Values.metrics.podMonitor }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "templatecenter.name" $ }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- merge (include "templatecenter.labels" $ | fromYaml) .labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "templatecenter.selector" $ | nindent 6 }}
  podMetricsEndpoints:
    - port: api
      scheme: {{ include "templatecenter.scheme" $ }}
      interval: {{ .interval }}
      {{- with .tlsConfig }}
      tlsConfig: {{- toYaml . | nindent 8 }}
      {{- end }}
      relabelings:
        # The alerts expect a job for each cluster, whose name begins with templatecenter.
        - targetLabel: job
          replacement: templatecenter/{{ $.Release.Namespace }}/{{ $.Release.Name }}
        # A pod's address changes at each restart.
        - targetLabel: instance
          sourceLabels: [__meta_kubernetes_pod_name]
{{- end }}
{{- end }}
