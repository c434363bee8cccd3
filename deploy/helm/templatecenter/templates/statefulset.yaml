{{- $name := include "templatecenter.name" . -}}
{{- $scheme := include "templatecenter.scheme" . -}}
{{- $selector := include "templatecenter.selector" . | fromYaml -}}
{{- $kvm := .Values.kvm -}}
{{- $hasGroup := and (eq $kvm.mode "devicePlugin") (ne (toString $kvm.group) "auto") -}}

{{- $resources := deepCopy .Values.resources -}}
{{- if eq $kvm.mode "devicePlugin" -}}
{{- $_ := set $resources "limits" (merge (dict $kvm.resource 1) ($resources.limits | default dict)) -}}
{{- end -}}

{{- $annotations := dict "checksum/files" (include "templatecenter.files" . | sha256sum) -}}
{{- if .Values.metrics.annotations -}}
{{- $_ := merge $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "7330" "prometheus.io/scheme" $scheme) -}}
{{- end -}}

apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "templatecenter.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-members
  # No pod is ready before the others have started.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (dict) $selector .Values.podLabels | toYaml | nindent 8 }}
      annotations: {{- merge $annotations .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}
      # A Service named templatecenter would otherwise set TEMPLATECENTER_* variables.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ add .Values.shutdown.moveSeconds 60 .Values.shutdown.pauseSeconds }}
      securityContext:
        runAsUser: 733
        runAsGroup: 733
        fsGroup: 733
        # Otherwise each start would go through all files, and make the keys writable for the group.
        fsGroupChangePolicy: OnRootMismatch
        {{- if $hasGroup }}
        supplementalGroups: [{{ int64 $kvm.group }}]
        {{- end }}
        # Lets guests ping.
        sysctls:
          - { name: net.ipv4.ping_group_range, value: 733 733 }
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: templatecenter
          image: "{{ required "set image.repository: the image is in no public registry, so build container/Dockerfile and push it" .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [tini, --, sh, /etc/templatecenter/start.sh]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: MEMBERS_DOMAIN
              value: {{ include "templatecenter.membersDomain" . }}
            - name: TEMPLATECENTER_NODE_ID
              value: $(POD_NAME)
            - name: TEMPLATECENTER_P2P_ANNOUNCE
              value: /dns4/$(POD_NAME).$(MEMBERS_DOMAIN)/tcp/7331
            - name: TEMPLATECENTER_ALLOWED_HOSTS
              value: {{ include "templatecenter.allowedHosts" . | quote }}
            # The Ingress serves HTTPS. A certificate in `config` is used in any case.
            - name: TEMPLATECENTER_ALLOW_PLAIN_HTTP
              value: {{ ne (toString .Values.config.allow_plain_http) "false" | quote }}
            - name: TEMPLATECENTER_API_TOKEN_FILE
              value: /run/secrets/templatecenter/api-token
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - { name: api, containerPort: 7330 }
            - { name: members, containerPort: 7331 }
            - { name: chunks, containerPort: 7341 }
          # A killed container loses its guests' memory, so these two probes are patient.
          startupProbe:
            httpGet: { path: /healthz, port: api, scheme: {{ upper $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 900
          livenessProbe:
            httpGet: { path: /healthz, port: api, scheme: {{ upper $scheme }} }
            periodSeconds: 30
            timeoutSeconds: 20
            failureThreshold: 10
            terminationGracePeriodSeconds: {{ int64 .Values.shutdown.pauseSeconds }}
          readinessProbe:
            httpGet: { path: /readyz, port: api, scheme: {{ upper $scheme }} }
            periodSeconds: 3
            timeoutSeconds: 5
          # After this hook, the image's stop signal makes the daemon pause the remaining sandboxes.
          lifecycle:
            preStop:
              exec:
                command: [node, /etc/templatecenter/pre-stop.mjs, "{{ int64 .Values.shutdown.moveSeconds }}"]
          # Shows a refused configuration in `kubectl describe pod`.
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{- toYaml $resources | nindent 12 }}
          securityContext:
            readOnlyRootFilesystem: true
            {{- if eq $kvm.mode "privileged" }}
            runAsUser: 0
            privileged: true
            {{- else if or $hasGroup (eq $kvm.mode "emulation") }}
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
            {{- else }}
            runAsUser: 0
            allowPrivilegeEscalation: false
            # The entrypoint changes to the daemon's user, which has none of these. KILL lets
            # process 1 pass the stop signal on to that user, and DAC_OVERRIDE lets the commands
            # of `kubectl exec` read that user's files.
            capabilities:
              drop: [ALL]
              add: [CHOWN, DAC_OVERRIDE, KILL, SETGID, SETUID]
            {{- end }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/templatecenter }
            - { name: config, mountPath: /etc/templatecenter, readOnly: true }
            - { name: secrets, mountPath: /run/secrets/templatecenter, readOnly: true }
            {{- if .Values.registrySecret }}
            # The kubelet would not update a mount with a subPath.
            - { name: registry-logins, mountPath: /run/secrets/registry-logins, readOnly: true }
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ $name }}
        - name: secrets
          secret:
            secretName: {{ include "templatecenter.secretName" . | quote }}
            # 0440
            defaultMode: 288
            items:
              - { key: cluster-secret, path: cluster-secret }
              - { key: api-token, path: api-token }
        {{- with .Values.registrySecret }}
        - name: registry-logins
          secret:
            secretName: {{ quote . }}
            defaultMode: 288
            # A pod must resume its sandboxes also while the Secret is being replaced.
            optional: true
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- if or .Values.nodeAffinity (ne .Values.antiAffinity "none") }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity: {{- toYaml . | nindent 10 }}
        {{- end }}
        {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $selector) }}
        {{- if eq .Values.antiAffinity "required" }}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: {{- list $term | toYaml | nindent 12 }}
        {{- else if eq .Values.antiAffinity "preferred" }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution: {{- list (dict "weight" 100 "podAffinityTerm" $term) | toYaml | nindent 12 }}
        {{- end }}
      {{- end }}
      {{- range $key := list "nodeSelector" "tolerations" "priorityClassName" }}
      {{- with get $.Values $key }}
      {{ $key }}: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- range . }}
        - {{ .labelSelector | empty | ternary (merge (dict "labelSelector" (dict "matchLabels" $selector)) .) . | toJson }}
        {{- end }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
