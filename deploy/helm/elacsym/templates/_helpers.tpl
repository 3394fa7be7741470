{{/* The prefix of all names, short enough for their suffixes. */}}
{{- define "elacsym.name" -}}
{{ ternary .Release.Name (print .Release.Name "-elacsym") (contains "elacsym" .Release.Name) | trunc 55 | trimSuffix "-" }}
{{- end }}

{{/* The templates below take the root context, plus `component` for the objects of a pool or of HAProxy. */}}
{{- define "elacsym.labels" -}}
app.kubernetes.io/name: elacsym
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- with .component }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- end }}

{{- define "elacsym.metadata" -}}
name: {{ include "elacsym.name" . }}{{ with .component }}-{{ . }}{{ end }}
labels:
  {{- include "elacsym.labels" . | nindent 2 }}
{{- end }}

{{- define "elacsym.rollout" -}}
strategy:
  rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
{{- /* HAProxy and the peers need time to find a new pod before an old one goes. */}}
minReadySeconds: 30
selector:
  matchLabels:
    {{- include "elacsym.labels" . | nindent 4 }}
{{- end }}

{{- define "elacsym.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
terminationGracePeriodSeconds: {{ add .Values.drain.delaySeconds .Values.drain.graceSeconds 10 }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: {type: RuntimeDefault}
topologySpreadConstraints:
  - topologyKey: kubernetes.io/hostname
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels:
        {{- include "elacsym.labels" . | nindent 8 }}
{{- $fields := pick (index .Values .component) "nodeSelector" "tolerations" "affinity" }}
{{- range $field, $value := set $fields "imagePullSecrets" .Values.imagePullSecrets }}
{{- if $value }}
{{ $field }}:
  {{- toYaml $value | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}

{{- define "elacsym.container" -}}
{{- $port := ternary "status" "http" (eq .component "haproxy") -}}
startupProbe:
  httpGet: {path: /livez, port: {{ $port }}}
  periodSeconds: 2
  failureThreshold: 150
{{- /* Not /health: an outage of the store would restart every pod. */}}
livenessProbe:
  httpGet: {path: /livez, port: {{ $port }}}
  periodSeconds: 30
  timeoutSeconds: 5
readinessProbe:
  httpGet: {path: /ready, port: {{ $port }}}
  periodSeconds: 10
  timeoutSeconds: 5
lifecycle:
  preStop:
    sleep: {seconds: {{ .Values.drain.delaySeconds }}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
resources:
  {{- toYaml (index .Values .component).resources | nindent 2 }}
{{- end }}

{{- define "elacsym.budget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "elacsym.metadata" . | nindent 2 }}
spec:
  maxUnavailable: {{ (index .Values .component).maxUnavailable }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "elacsym.labels" . | nindent 6 }}
{{- end }}

{{/* Takes a list of maps, of which later ones win. Numbers go through JSON, or a million would print as 1e+06. */}}
{{- define "elacsym.env" -}}
{{- $env := dict }}
{{- range . }}
{{- range $name, $value := . }}
{{- $_ := set $env $name (ternary $value (toJson $value) (kindIs "string" $value)) }}
{{- end }}
{{- end }}
{{- range $name, $value := $env }}
{{- if $value }}
- {name: {{ $name }}, value: {{ quote $value }}}
{{- end }}
{{- end }}
{{- end }}
