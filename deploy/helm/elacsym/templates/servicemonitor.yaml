{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "elacsym.metadata" . | nindent 2 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # The alerts expect job="elacsym".
  jobLabel: app.kubernetes.io/name
  targetLabels: [app.kubernetes.io/component]
  selector:
    matchLabels:
      {{- include "elacsym.labels" . | nindent 6 }}
    # Not the clients' Service, which would count the query pool twice.
    matchExpressions:
      - {key: app.kubernetes.io/component, operator: In, values: [query, indexer, follower]}
  endpoints:
    # Otherwise the namespace of Kubernetes would take the place of the metrics' label `namespace`.
    - {port: http, path: /metrics, honorLabels: true, interval: {{ .Values.serviceMonitor.interval }}}
{{- end }}
