apiVersion: v1
kind: Service
metadata:
  {{- include "elacsym.metadata" . | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "elacsym.labels" . | nindent 4 }}
    app.kubernetes.io/component: {{ ternary "haproxy" "query" .Values.haproxy.enabled }}
  ports:
    - {name: http, port: 3000, targetPort: http}
    - {name: grpc, port: 50051, targetPort: grpc, appProtocol: kubernetes.io/h2c}
