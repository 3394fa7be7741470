# For `gcloud run services replace`. Set the image and the bucket, and store the digests of the keys in the secret `elacsym-keys`.
# See docs/guides/scale-to-zero.md.
apiVersion: serving.knative.dev/v1
kind: Service
metadata:
  name: elacsym
  # Cloud Run's own check would take each client's key for a token of Google's, and refuse it. The server checks the keys.
  annotations: {run.googleapis.com/invoker-iam-disabled: "true"}
spec:
  template:
    spec:
      containers:
        - image: elacsym
          args: [serve]
          env:
            - {name: ELACSYM_STORAGE__URL, value: "gs://my-bucket/search"}
            - {name: ELACSYM_SERVER__SCALE_TO_ZERO, value: "true"}
            - {name: ELACSYM_SERVER__GRPC, value: "off"}
            # Temporary files count as memory.
            - {name: ELACSYM_SERVER__MAX_SPOOL_SIZE, value: 128MiB}
            - {name: ELACSYM_AUTH__KEY_DIGESTS, valueFrom: {secretKeyRef: {name: elacsym-keys, key: latest}}}
          resources: {limits: {memory: 1Gi}}
