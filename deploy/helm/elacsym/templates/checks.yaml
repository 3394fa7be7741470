{{- /* Here and not in the schema, whose messages cannot say what to do. */}}
{{- with .Values.storage }}
{{- if not (regexMatch "^(s3|gs|az)://[^/]" .url) }}
{{- fail (printf "storage.url: expected a bucket that all pods share, such as s3://my-bucket/prefix, found %q" .url) }}
{{- end }}
{{- if and (hasPrefix "http://" .endpoint) (not .allowHttp) }}
{{- fail "storage.endpoint is not encrypted: use https://, or set storage.allowHttp" }}
{{- end }}
{{- end }}
{{- with .Values.auth }}
{{- $count := list .keyDigests .existingSecret .withoutOperatorKeys | compact | len }}
{{- if ne $count 1 }}
{{- fail (printf "API keys: expected one of auth.keyDigests, auth.existingSecret and auth.withoutOperatorKeys, found %d" $count) }}
{{- end }}
{{- end }}
