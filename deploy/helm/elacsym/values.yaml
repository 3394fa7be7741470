# Every value with its default. See docs/deployment.md.

image:
  # Build it from the Dockerfile, and push it to your registry.
  repository: elacsym
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

storage:
  # Required: s3://, gs:// or az://, with a bucket and an optional prefix.
  url: ""
  # Empty: the provider's own.
  endpoint: ""
  region: ""
  allowHttp: false
  # A Secret whose entries become variables, such as AWS_ACCESS_KEY_ID (docs/stores.md#credentials). Empty: the pod's identity.
  existingSecret: ""

# One of the three is required.
auth:
  # SHA-256 of each operator key, "[name:]64 hex digits".
  keyDigests: []
  # A Secret that has them, separated by commas, in the entry `key-digests`.
  existingSecret: ""
  # Whether to run without operator keys, on stored keys or tokens alone.
  withoutOperatorKeys: false

# Variables of all servers, such as ELACSYM_RETENTION__HISTORY: 24h. They override the chart's, and a pool's `env` overrides them.
env: {}

# For the models that `env` names, as in ELACSYM_MODELS__0__NAME (docs/models.md).
models:
  # Space on the node's disk for the local models that each pod downloads at its start.
  downloadGiB: 2
  # A claim that all pods can mount. It appears read-only at /models, for a local model's `path`.
  existingClaim: ""
  # A Secret whose entries become variables, for a model's `api_key_env`.
  existingSecret: ""

serviceAccount:
  # An existing account; empty: the chart creates one.
  name: ""
  # For a workload identity.
  annotations: {}

service:
  type: ClusterIP
  annotations: {}

drain:
  # Time for which a stopping pod still accepts requests, while the cluster stops routing to it.
  delaySeconds: 10
  # Time that running requests then get.
  graceSeconds: 20

query:
  # Ignored with autoscaling.
  replicas: 3
  autoscaling: {enabled: false, minReplicas: 3, maxReplicas: 12, cpuPercent: 70}
  # The disruption budget: a count or a percentage.
  maxUnavailable: 1
  # A server sizes its caches by the memory limit (docs/sizing.md#memory), and gets its `compute.threads` and
  # `compute.background_threads` from the CPU request, rounded up.
  resources:
    requests: {cpu: "2", memory: 8Gi}
    limits: {memory: 8Gi}
  # The disk cache lasts as long as its pod: on the node's disk, or on a volume of this class. Size 0: none.
  cache: {sizeGiB: 10, storageClass: ""}
  # Space on the node's disk for Parquet and Arrow uploads.
  spoolGiB: 8
  env: {}
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}

indexer:
  # Without indexers, the query pool has the role `all`.
  enabled: true
  replicas: 1
  autoscaling: {enabled: false, minReplicas: 1, maxReplicas: 4, cpuPercent: 70}
  maxUnavailable: 1
  resources:
    requests: {cpu: "2", memory: 8Gi}
    limits: {memory: 8Gi}
  cache: {sizeGiB: 10, storageClass: ""}
  spoolGiB: 1
  env: {}
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}

haproxy:
  # Whether the Service leads to HAProxy, which routes by namespace, instead of straight to the query pool.
  enabled: false
  # Before 3.0, two replicas may choose different servers for a namespace.
  image: haproxy:3.0
  replicas: 2
  maxUnavailable: 1
  clusterDomain: cluster.local
  resources:
    requests: {cpu: 250m, memory: 512Mi}
    limits: {memory: 512Mi}
  env: {}
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}

# Follows tables of PostgreSQL (docs/guides/postgres.md).
follower:
  enabled: false
  # A Secret with the entries POSTGRES_URL and ELACSYM_API_KEY.
  existingSecret: ""
  # The flags of `elacsym follow`, such as [--table=public.items, --search=title].
  args: []
  resources:
    requests: {cpu: 250m, memory: 512Mi}
    limits: {memory: 512Mi}
  nodeSelector: {}
  tolerations: []
  affinity: {}

serviceMonitor:
  # Needs the Prometheus Operator.
  enabled: false
  interval: 30s
  # The labels by which your Prometheus selects monitors.
  labels: {}
