{{/* The name of the StatefulSet and of the API's Service. A longer one would not fit the pods' labels. */}}
{{- define "templatecenter.name" -}}
{{- $name := ternary .Release.Name (printf "%s-templatecenter" .Release.Name) (contains "templatecenter" .Release.Name) -}}
{{- if gt (len $name) 52 -}}
{{- $name = printf "%s-%s" (trunc 43 $name | trimSuffix "-") (sha256sum .Release.Name | trunc 8) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* The headless Service's DNS name. Each pod has a name below it. */}}
{{- define "templatecenter.membersDomain" -}}
{{ include "templatecenter.name" . }}-members.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "templatecenter.secretName" -}}
{{ .Values.existingSecret | default (include "templatecenter.name" .) }}
{{- end -}}

{{- define "templatecenter.scheme" -}}
{{ if .Values.config.tls_cert_file }}https{{ else }}http{{ end }}
{{- end -}}

{{- define "templatecenter.selector" -}}
app.kubernetes.io/name: templatecenter
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "templatecenter.labels" -}}
{{ include "templatecenter.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/* Every form of the Service's name and of the pod's own, and the user's names. */}}
{{- define "templatecenter.allowedHosts" -}}
{{- $name := include "templatecenter.name" . -}}
{{- $hosts := list -}}
{{- range $host := list $name (printf "$(POD_NAME).%s-members" $name) -}}
{{- $full := printf "%s.%s" $host $.Release.Namespace -}}
{{- $hosts = concat $hosts (list $host $full (printf "%s.svc" $full) (printf "%s.svc.%s" $full $.Values.clusterDomain)) -}}
{{- end -}}
{{- if (.Values.ingress).enabled -}}
{{- $hosts = concat $hosts (.Values.ingress.hosts | default list) -}}
{{- end -}}
{{ concat $hosts (.Values.config.allowed_hosts | default list) | join "," }}
{{- end -}}

{{/* The ConfigMap's files. They must not depend on `replicas`, or scaling would restart the pods. */}}
{{- define "templatecenter.files" -}}
{{- $name := include "templatecenter.name" . -}}
{{- $domain := include "templatecenter.membersDomain" . -}}
{{- range list "data_dir" "node_id" "listen" "p2p_listen" "p2p_announce" "swarm_port" "join" "peers" "bootstrap_expect" "cluster_secret_file" "api_token_file" -}}
{{- if hasKey $.Values.config . -}}
{{- fail (printf "config.%s cannot be set: the chart decides that key" .) -}}
{{- end -}}
{{- end -}}

{{- $config := dict "accelerator" (ternary "emulation" "kvm" (eq .Values.kvm.mode "emulation")) -}}
{{- range $key, $value := omit .Values.config "allowed_hosts" -}}
{{- if not (kindIs "invalid" $value) -}}
{{- $_ := set $config $key $value -}}
{{- end -}}
{{- end -}}
{{- if .Values.registrySecret -}}
{{- if $config.registry_auth_file -}}
{{- fail "set either registrySecret or config.registry_auth_file" -}}
{{- end -}}
{{- $_ := set $config "registry_auth_file" "/run/secrets/registry-logins/.dockerconfigjson" -}}
{{- end -}}
{{- /*
A pod's name resolves only while the pod exists, so no cluster is founded in the absence of one of
the first three. The Service's name adds the later pods, which may know the cluster too.
*/ -}}
{{- $peers := list -}}
{{- range until 3 -}}
{{- $peers = append $peers (printf "%s-%d.%s" $name . $domain) -}}
{{- end -}}
{{- $_ := set $config "peers" (append $peers $domain) -}}
{{- $_ := set $config "bootstrap_expect" 3 -}}
{{- $_ := set $config "cluster_secret_file" "/run/secrets/templatecenter/cluster-secret" -}}
config.toml: |
{{- range $key, $value := $config }}
  {{ $key }} = {{ toRawJson $value }}
{{- end }}
{{ (.Files.Glob "files/*").AsConfig }}
{{- end -}}
