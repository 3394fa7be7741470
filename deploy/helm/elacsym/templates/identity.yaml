{{- if not .Values.serviceAccount.name }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "elacsym.metadata" . | nindent 2 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- if .Values.auth.keyDigests }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "elacsym.metadata" . | nindent 2 }}
data:
  key-digests: {{ join "," .Values.auth.keyDigests | b64enc }}
{{- end }}
