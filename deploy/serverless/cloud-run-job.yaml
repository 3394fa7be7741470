# For `gcloud run jobs replace`; Cloud Scheduler then starts it. See docs/guides/scale-to-zero.md.
apiVersion: run.googleapis.com/v1
kind: Job
metadata: {name: elacsym-maintain}
spec:
  template:
    spec:
      template:
        spec:
          maxRetries: 0
          timeoutSeconds: 600
          containers:
            - image: elacsym
              args: [maintain, --time-limit, 9m]
              env:
                - {name: ELACSYM_STORAGE__URL, value: "gs://my-bucket/search"}
                - {name: ELACSYM_AUTH__KEY_DIGESTS, valueFrom: {secretKeyRef: {name: elacsym-keys, key: latest}}}
              resources: {limits: {memory: 2Gi}}
