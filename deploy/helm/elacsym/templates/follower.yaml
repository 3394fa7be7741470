{{- if .Values.follower.enabled }}
{{- with dict "Values" .Values "Release" .Release "component" "follower" }}
{{- $follower := .Values.follower }}
{{- if not (and $follower.existingSecret $follower.args) }}
{{- fail "follower: expected existingSecret, with POSTGRES_URL and ELACSYM_API_KEY, and args, such as [--table=public.items]" }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "elacsym.metadata" . | nindent 2 }}
spec:
  {{- /* During a rollout, the new pod waits until the old one has ended. */}}
  replicas: 1
  {{- include "elacsym.rollout" . | nindent 2 }}
  template:
    metadata:
      labels:
        {{- include "elacsym.labels" . | nindent 8 }}
    spec:
      {{- include "elacsym.pod" . | nindent 6 }}
      containers:
        - name: follower
          image: {{ .Values.image.repository }}:{{ .Values.image.tag | default $.Chart.AppVersion }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: {{ concat (list "follow" "--metrics-listen=0.0.0.0:9400") $follower.args | toJson }}
          ports:
            - {name: http, containerPort: 9400}
          env:
            - {name: ELACSYM_URL, value: "http://{{ include "elacsym.name" . }}:3000"}
          envFrom:
            - secretRef: {name: {{ quote $follower.existingSecret }}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            {{- toYaml $follower.resources | nindent 12 }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "elacsym.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  {{- /* So that a follower which crashes counts as down. */}}
  publishNotReadyAddresses: true
  selector:
    {{- include "elacsym.labels" . | nindent 4 }}
  ports:
    - {name: http, port: 9400}
{{- end }}
{{- end }}
