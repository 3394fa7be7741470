# Query and indexer pools on a bucket. Set the image and the bucket in a copy: see docs/deployment.md#plain-manifests.
# Generated from the Helm chart by deploy/kubernetes/render.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: elacsym-query
  labels:
    app.kubernetes.io/name: elacsym
    app.kubernetes.io/instance: "elacsym"
    app.kubernetes.io/component: query
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: elacsym
      app.kubernetes.io/instance: "elacsym"
      app.kubernetes.io/component: query
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: elacsym-indexer
  labels:
    app.kubernetes.io/name: elacsym
    app.kubernetes.io/instance: "elacsym"
    app.kubernetes.io/component: indexer
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: elacsym
      app.kubernetes.io/instance: "elacsym"
      app.kubernetes.io/component: indexer
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: elacsym
  labels:
    app.kubernetes.io/name: elacsym
    app.kubernetes.io/instance: "elacsym"
---
# Lists the pool's pods, for HAProxy and Prometheus.
apiVersion: v1
kind: Service
metadata:
  name: elacsym-query
  labels:
    app.kubernetes.io/name: elacsym
    app.kubernetes.io/instance: "elacsym"
    app.kubernetes.io/component: query
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/name: elacsym
    app.kubernetes.io/instance: "elacsym"
    app.kubernetes.io/component: query
  ports:
    - {name: http, port: 3000, targetPort: http}
    - {name: grpc, port: 50051, targetPort: grpc}
---
# Lists the pool's pods, for HAProxy and Prometheus.
apiVersion: v1
kind: Service
metadata:
  name: elacsym-indexer
  labels:
    app.kubernetes.io/name: elacsym
    app.kubernetes.io/instance: "elacsym"
    app.kubernetes.io/component: indexer
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/name: elacsym
    app.kubernetes.io/instance: "elacsym"
    app.kubernetes.io/component: indexer
  ports:
    - {name: http, port: 3000, targetPort: http}
    - {name: grpc, port: 50051, targetPort: grpc}
---
apiVersion: v1
kind: Service
metadata:
  name: elacsym
  labels:
    app.kubernetes.io/name: elacsym
    app.kubernetes.io/instance: "elacsym"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: elacsym
    app.kubernetes.io/instance: "elacsym"
    app.kubernetes.io/component: query
  ports:
    - {name: http, port: 3000, targetPort: http}
    - {name: grpc, port: 50051, targetPort: grpc, appProtocol: kubernetes.io/h2c}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: elacsym-query
  labels:
    app.kubernetes.io/name: elacsym
    app.kubernetes.io/instance: "elacsym"
    app.kubernetes.io/component: query
spec:
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  minReadySeconds: 30
  selector:
    matchLabels:
      app.kubernetes.io/name: elacsym
      app.kubernetes.io/instance: "elacsym"
      app.kubernetes.io/component: query
  template:
    metadata:
      labels:
        app.kubernetes.io/component: query
        app.kubernetes.io/instance: elacsym
        app.kubernetes.io/name: elacsym
    spec:
      serviceAccountName: elacsym
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 40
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
              app.kubernetes.io/name: elacsym
              app.kubernetes.io/instance: "elacsym"
              app.kubernetes.io/component: query
      containers:
        - name: elacsym
          image: elacsym:0.1.0
          imagePullPolicy: IfNotPresent
          ports:
            - {name: http, containerPort: 3000}
            - {name: grpc, containerPort: 50051}
          env:
            - {name: ELACSYM_AUTH__REQUIRED, value: "true"}
            - {name: ELACSYM_CACHE__DISK_PATH, value: "/var/cache/elacsym"}
            - {name: ELACSYM_CACHE__DISK_SIZE, value: "10GiB"}
            - {name: ELACSYM_COMPUTE__BACKGROUND_THREADS, value: "1"}
            - {name: ELACSYM_COMPUTE__THREADS, value: "2"}
            - {name: ELACSYM_FLEET__ROLE, value: "query"}
            - {name: ELACSYM_LOG__FORMAT, value: "json"}
            - {name: ELACSYM_SERVER__GRPC, value: "50051"}
            - {name: ELACSYM_SERVER__LISTEN, value: "0.0.0.0:3000"}
            - {name: ELACSYM_SERVER__MAX_SPOOL_SIZE, value: "8GiB"}
            - {name: ELACSYM_SERVER__SHUTDOWN_GRACE, value: "20s"}
            - {name: ELACSYM_STORAGE__ALLOW_HTTP, value: "false"}
            - {name: ELACSYM_STORAGE__URL, value: "s3://my-bucket/elacsym"}
            - {name: XDG_CACHE_HOME, value: "/var/cache/downloads"}
            - name: ELACSYM_FLEET__ADVERTISE_HOST
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            - name: ELACSYM_AUTH__KEY_DIGESTS
              valueFrom:
                secretKeyRef: {name: elacsym-keys, key: key-digests}
          envFrom:
            - secretRef: {name: elacsym-storage}
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 30
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
          lifecycle:
            preStop:
              sleep: {seconds: 10}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            limits:
              memory: 8Gi
            requests:
              cpu: "2"
              memory: 8Gi
          volumeMounts:
            - {name: spool, mountPath: /tmp}
            - {name: downloads, mountPath: /var/cache/downloads}
            - {name: cache, mountPath: /var/cache/elacsym}
      # Larger than the server's own limits, because a pod that exceeds a sizeLimit is evicted.
      volumes:
        - name: spool
          emptyDir: {sizeLimit: 9Gi}
        - name: downloads
          emptyDir: {sizeLimit: 2Gi}
        - name: cache
          emptyDir: {sizeLimit: 12Gi}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: elacsym-indexer
  labels:
    app.kubernetes.io/name: elacsym
    app.kubernetes.io/instance: "elacsym"
    app.kubernetes.io/component: indexer
spec:
  replicas: 1
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  minReadySeconds: 30
  selector:
    matchLabels:
      app.kubernetes.io/name: elacsym
      app.kubernetes.io/instance: "elacsym"
      app.kubernetes.io/component: indexer
  template:
    metadata:
      labels:
        app.kubernetes.io/component: indexer
        app.kubernetes.io/instance: elacsym
        app.kubernetes.io/name: elacsym
    spec:
      serviceAccountName: elacsym
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 40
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
              app.kubernetes.io/name: elacsym
              app.kubernetes.io/instance: "elacsym"
              app.kubernetes.io/component: indexer
      containers:
        - name: elacsym
          image: elacsym:0.1.0
          imagePullPolicy: IfNotPresent
          ports:
            - {name: http, containerPort: 3000}
            - {name: grpc, containerPort: 50051}
          env:
            - {name: ELACSYM_AUTH__REQUIRED, value: "true"}
            - {name: ELACSYM_CACHE__DISK_PATH, value: "/var/cache/elacsym"}
            - {name: ELACSYM_CACHE__DISK_SIZE, value: "10GiB"}
            - {name: ELACSYM_COMPUTE__BACKGROUND_THREADS, value: "1"}
            - {name: ELACSYM_COMPUTE__THREADS, value: "2"}
            - {name: ELACSYM_FLEET__ROLE, value: "indexer"}
            - {name: ELACSYM_LOG__FORMAT, value: "json"}
            - {name: ELACSYM_SERVER__GRPC, value: "50051"}
            - {name: ELACSYM_SERVER__LISTEN, value: "0.0.0.0:3000"}
            - {name: ELACSYM_SERVER__MAX_SPOOL_SIZE, value: "1GiB"}
            - {name: ELACSYM_SERVER__SHUTDOWN_GRACE, value: "20s"}
            - {name: ELACSYM_STORAGE__ALLOW_HTTP, value: "false"}
            - {name: ELACSYM_STORAGE__URL, value: "s3://my-bucket/elacsym"}
            - {name: XDG_CACHE_HOME, value: "/var/cache/downloads"}
            - name: ELACSYM_FLEET__ADVERTISE_HOST
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            - name: ELACSYM_AUTH__KEY_DIGESTS
              valueFrom:
                secretKeyRef: {name: elacsym-keys, key: key-digests}
          envFrom:
            - secretRef: {name: elacsym-storage}
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 30
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
          lifecycle:
            preStop:
              sleep: {seconds: 10}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            limits:
              memory: 8Gi
            requests:
              cpu: "2"
              memory: 8Gi
          volumeMounts:
            - {name: spool, mountPath: /tmp}
            - {name: downloads, mountPath: /var/cache/downloads}
            - {name: cache, mountPath: /var/cache/elacsym}
      # Larger than the server's own limits, because a pod that exceeds a sizeLimit is evicted.
      volumes:
        - name: spool
          emptyDir: {sizeLimit: 2Gi}
        - name: downloads
          emptyDir: {sizeLimit: 2Gi}
        - name: cache
          emptyDir: {sizeLimit: 12Gi}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: elacsym-query
  labels:
    app.kubernetes.io/name: elacsym
    app.kubernetes.io/instance: "elacsym"
    app.kubernetes.io/component: query
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: elacsym-query}
  minReplicas: 3
  maxReplicas: 12
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: 70}
  behavior:
    # Slowly, because each pod takes a warm cache with it.
    scaleDown:
      stabilizationWindowSeconds: 600
      policies:
        - {type: Pods, value: 1, periodSeconds: 300}
