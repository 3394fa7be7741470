{{- range $component := ternary (list "query" "indexer") (list "query") .Values.indexer.enabled }}
{{- with dict "Values" $.Values "Release" $.Release "component" $component }}
{{- $name := include "elacsym.name" . }}
{{- $pool := index .Values $component }}
{{- $env := dict
  "ELACSYM_AUTH__REQUIRED" true
  "ELACSYM_FLEET__ROLE" (ternary $component "all" .Values.indexer.enabled)
  "ELACSYM_LOG__FORMAT" "json"
  "ELACSYM_SERVER__GRPC" "50051"
  "ELACSYM_SERVER__LISTEN" "0.0.0.0:3000"
  "ELACSYM_SERVER__MAX_SPOOL_SIZE" (print $pool.spoolGiB "GiB")
  "ELACSYM_SERVER__SHUTDOWN_GRACE" (print .Values.drain.graceSeconds "s")
  "ELACSYM_STORAGE__ALLOW_HTTP" .Values.storage.allowHttp
  "ELACSYM_STORAGE__ENDPOINT" .Values.storage.endpoint
  "ELACSYM_STORAGE__REGION" .Values.storage.region
  "ELACSYM_STORAGE__URL" .Values.storage.url
  "XDG_CACHE_HOME" "/var/cache/downloads"
}}
{{- /* Without a CPU limit, a server would start threads for all cores of its node. */}}
{{- with (($pool.resources).requests).cpu }}
{{- $cores := divf (trimSuffix "m" (toString .)) (ternary 1000 1 (hasSuffix "m" (toString .))) | ceil | int }}
{{- $_ := set $env "ELACSYM_COMPUTE__THREADS" $cores }}
{{- $_ := set $env "ELACSYM_COMPUTE__BACKGROUND_THREADS" (max 1 (div $cores 2)) }}
{{- end }}
{{- if $pool.cache.sizeGiB }}
{{- $_ := set $env "ELACSYM_CACHE__DISK_PATH" "/var/cache/elacsym" }}
{{- $_ := set $env "ELACSYM_CACHE__DISK_SIZE" (print $pool.cache.sizeGiB "GiB") }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "elacsym.metadata" . | nindent 2 }}
spec:
  {{- if not $pool.autoscaling.enabled }}
  replicas: {{ $pool.replicas }}
  {{- end }}
  {{- include "elacsym.rollout" . | nindent 2 }}
  template:
    metadata:
      labels:
        {{- merge (include "elacsym.labels" . | fromYaml) $pool.podLabels | toYaml | nindent 8 }}
      {{- /* Servers read the keys only at their start, so a change must replace the pods. */}}
      {{- $annotations := deepCopy $pool.podAnnotations }}
      {{- with .Values.auth.keyDigests }}
      {{- $_ := set $annotations "checksum/keys" (join "," . | sha256sum) }}
      {{- end }}
      {{- with $annotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ .Values.serviceAccount.name | default $name }}
      {{- include "elacsym.pod" . | nindent 6 }}
      containers:
        - name: elacsym
          image: {{ .Values.image.repository }}:{{ .Values.image.tag | default $.Chart.AppVersion }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          ports:
            - {name: http, containerPort: 3000}
            - {name: grpc, containerPort: 50051}
          env:
            {{- include "elacsym.env" (list $env .Values.env $pool.env) | trim | nindent 12 }}
            - name: ELACSYM_FLEET__ADVERTISE_HOST
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            {{- if not .Values.auth.withoutOperatorKeys }}
            - name: ELACSYM_AUTH__KEY_DIGESTS
              valueFrom:
                secretKeyRef: {name: {{ .Values.auth.existingSecret | default $name }}, key: key-digests}
            {{- end }}
          {{- with compact (list .Values.storage.existingSecret .Values.models.existingSecret) }}
          envFrom:
            {{- range . }}
            - secretRef: {name: {{ . }}}
            {{- end }}
          {{- end }}
          {{- include "elacsym.container" . | nindent 10 }}
          volumeMounts:
            - {name: spool, mountPath: /tmp}
            - {name: downloads, mountPath: /var/cache/downloads}
            {{- if .Values.models.existingClaim }}
            - {name: models, mountPath: /models, readOnly: true}
            {{- end }}
            {{- if $pool.cache.sizeGiB }}
            - {name: cache, mountPath: /var/cache/elacsym}
            {{- end }}
      # Larger than the server's own limits, because a pod that exceeds a sizeLimit is evicted.
      volumes:
        - name: spool
          emptyDir: {sizeLimit: {{ add1 $pool.spoolGiB }}Gi}
        - name: downloads
          emptyDir: {sizeLimit: {{ .Values.models.downloadGiB }}Gi}
        {{- with .Values.models.existingClaim }}
        - name: models
          persistentVolumeClaim: {claimName: {{ . }}, readOnly: true}
        {{- end }}
        {{- if $pool.cache.sizeGiB }}
        {{- $size := print (add $pool.cache.sizeGiB (div $pool.cache.sizeGiB 10) 1) "Gi" }}
        - name: cache
          {{- if $pool.cache.storageClass }}
          ephemeral:
            volumeClaimTemplate:
              spec:
                accessModes: [ReadWriteOnce]
                storageClassName: {{ $pool.cache.storageClass }}
                resources:
                  requests: {storage: {{ $size }}}
          {{- else }}
          emptyDir: {sizeLimit: {{ $size }}}
          {{- end }}
        {{- end }}
---
# Lists the pool's pods, for HAProxy and Prometheus.
apiVersion: v1
kind: Service
metadata:
  {{- include "elacsym.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  selector:
    {{- include "elacsym.labels" . | nindent 4 }}
  ports:
    - {name: http, port: 3000, targetPort: http}
    - {name: grpc, port: 50051, targetPort: grpc}
---
{{ include "elacsym.budget" . }}
{{- if $pool.autoscaling.enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  {{- include "elacsym.metadata" . | nindent 2 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ $name }}-{{ $component }}}
  minReplicas: {{ $pool.autoscaling.minReplicas }}
  maxReplicas: {{ $pool.autoscaling.maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ $pool.autoscaling.cpuPercent }}}
  behavior:
    # Slowly, because each pod takes a warm cache with it.
    scaleDown:
      stabilizationWindowSeconds: 600
      policies:
        - {type: Pods, value: 1, periodSeconds: 300}
{{- end }}
{{- end }}
{{- end }}
