# Elacsym on Knative, with its scheduled maintenance. Set the image and the bucket, and create the secret `elacsym` with
# ELACSYM_AUTH__KEY_DIGESTS and the store's credentials. See docs/guides/scale-to-zero.md.
apiVersion: v1
kind: ConfigMap
metadata: {name: elacsym}
data:
  ELACSYM_STORAGE__URL: s3://my-bucket/search
  ELACSYM_SERVER__SCALE_TO_ZERO: "true"
  ELACSYM_SERVER__GRPC: "off"
  # Temporary files lie on the node's disk, and a pod that fills it is evicted.
  ELACSYM_SERVER__MAX_SPOOL_SIZE: 1GiB
---
apiVersion: serving.knative.dev/v1
kind: Service
metadata: {name: elacsym}
spec:
  template:
    spec:
      containers:
        - image: elacsym
          args: [serve]
          envFrom: [{configMapRef: {name: elacsym}}, {secretRef: {name: elacsym}}]
          readinessProbe: {httpGet: {path: /ready}}
          resources: {limits: {memory: 1Gi}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: elacsym-maintain}
spec:
  schedule: "*/10 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        spec:
          restartPolicy: Never
          containers:
            - name: maintain
              image: elacsym
              args: [maintain, --time-limit, 9m]
              envFrom: [{configMapRef: {name: elacsym}}, {secretRef: {name: elacsym}}]
              resources: {limits: {memory: 2Gi}}
