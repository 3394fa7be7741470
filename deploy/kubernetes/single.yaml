# One server with its data on a volume, and no bucket. Set the image in a copy: see docs/deployment.md#plain-manifests.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: elacsym-data
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 10Gi}
---
apiVersion: v1
kind: Service
metadata:
  name: elacsym
  labels: {app.kubernetes.io/name: elacsym}
spec:
  selector: {app.kubernetes.io/name: elacsym, app.kubernetes.io/component: single}
  ports:
    - {name: http, port: 3000, targetPort: http}
    - {name: grpc, port: 50051, targetPort: grpc, appProtocol: kubernetes.io/h2c}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: elacsym
  labels: {app.kubernetes.io/name: elacsym}
spec:
  replicas: 1
  # A new pod on another node could not mount the volume while the old one runs.
  strategy: {type: Recreate}
  selector:
    matchLabels: {app.kubernetes.io/name: elacsym, app.kubernetes.io/component: single}
  template:
    metadata:
      labels: {app.kubernetes.io/name: elacsym, app.kubernetes.io/component: single}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Longer than server.shutdown_grace.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: elacsym
          image: elacsym:0.1.0
          ports:
            - {name: http, containerPort: 3000}
            - {name: grpc, containerPort: 50051}
          env:
            # As many as the CPU request. The default is one for each core of the node.
            - {name: ELACSYM_COMPUTE__THREADS, value: "1"}
            - {name: ELACSYM_COMPUTE__BACKGROUND_THREADS, value: "1"}
            - {name: ELACSYM_LOG__FORMAT, value: json}
            - {name: ELACSYM_SERVER__GRPC, value: "50051"}
            - {name: ELACSYM_SERVER__LISTEN, value: "0.0.0.0:3000"}
            - {name: ELACSYM_SERVER__MAX_SPOOL_SIZE, value: 4GiB}
            # A folder of its own, away from the volume's lost+found.
            - {name: ELACSYM_STORAGE__URL, value: "file:///data/elacsym"}
            # Local models are downloaded below it.
            - {name: XDG_CACHE_HOME, value: /data/downloads}
            - name: ELACSYM_AUTH__KEY_DIGESTS
              valueFrom:
                secretKeyRef: {name: elacsym-keys, key: key-digests}
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            failureThreshold: 150
          # Not /health, which fails on a full volume while queries still work.
          livenessProbe:
            httpGet: {path: /livez, port: http}
            initialDelaySeconds: 5
            periodSeconds: 30
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /ready, port: http}
            initialDelaySeconds: 5
            periodSeconds: 10
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: "1", memory: 4Gi}
            limits: {memory: 4Gi}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: spool, mountPath: /tmp}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: elacsym-data}
        - name: spool
          emptyDir: {sizeLimit: 5Gi}
