{{- if .Values.haproxy.enabled }}
{{- with dict "Values" .Values "Release" .Release "component" "haproxy" }}
{{- $name := include "elacsym.name" . }}
{{- $haproxy := .Values.haproxy }}
{{- $config := $.Files.Get "haproxy.cfg" }}
{{- if not (contains "frontend" $config) }}
{{- fail "haproxy.cfg: the chart's symbolic link was lost, so copy deploy/haproxy/haproxy.cfg in its place" }}
{{- end }}
{{- /* HAProxy ignores the search domains of DNS, and needs spare places for the pods of a rollout. */}}
{{- $env := dict
  "HTTP_BIND" ":3000"
  "GRPC_BIND" ":50051"
  "STATUS_BIND" ":8404"
  "STOP_GRACE" (print .Values.drain.graceSeconds "s")
  "POOL_NAME" (printf "%s-query.%s.svc.%s" $name .Release.Namespace $haproxy.clusterDomain)
  "POOL_SIZE" (max 32 .Values.query.replicas .Values.query.autoscaling.maxReplicas | mul 2)
}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "elacsym.metadata" . | nindent 2 }}
data:
  haproxy.cfg: |
    {{- trim $config | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "elacsym.metadata" . | nindent 2 }}
spec:
  replicas: {{ $haproxy.replicas }}
  {{- include "elacsym.rollout" . | nindent 2 }}
  template:
    metadata:
      labels:
        {{- merge (include "elacsym.labels" . | fromYaml) $haproxy.podLabels | toYaml | nindent 8 }}
      annotations:
        {{- merge (dict "checksum/config" (sha256sum $config)) $haproxy.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- include "elacsym.pod" . | nindent 6 }}
      containers:
        - name: haproxy
          image: {{ $haproxy.image }}
          ports:
            - {name: http, containerPort: 3000}
            - {name: grpc, containerPort: 50051}
            - {name: status, containerPort: 8404}
          env:
            {{- include "elacsym.env" (list $env $haproxy.env) | trim | nindent 12 }}
          {{- include "elacsym.container" . | nindent 10 }}
          volumeMounts:
            - {name: config, mountPath: /usr/local/etc/haproxy, readOnly: true}
      volumes:
        - name: config
          configMap: {name: {{ $name }}-haproxy}
---
{{ include "elacsym.budget" . }}
{{- end }}
{{- end }}
