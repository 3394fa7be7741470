# Recording rules and alerts for Prometheus. Tested by `promtool test rules rules_test.yml`.
groups:
  - name: elacsym-recordings
    rules:
      # Probes and scrapes are left out: on a quiet server they would hide the errors.
      - record: instance:elacsym_http_requests:rate5m
        expr: sum by (job, instance) (rate(elacsym_http_requests_total{route!~"/(livez|readyz?|health|metrics|grpc.health.v1.Health/.*|vecstore.VecStoreService/HealthCheck)"}[5m]))
      - record: instance:elacsym_http_errors:ratio_rate5m
        expr: |
          (
            sum by (job, instance) (rate(elacsym_http_requests_total{route!~"/(livez|readyz?|health|metrics|grpc.health.v1.Health/.*|vecstore.VecStoreService/HealthCheck)",status=~"500|503"}[5m]))
            or 0 * instance:elacsym_http_requests:rate5m
          ) / instance:elacsym_http_requests:rate5m
      - record: instance:elacsym_store_requests:rate5m
        expr: sum by (job, instance) (rate(elacsym_store_requests_total[5m]))
      - record: instance:elacsym_store_errors:ratio_rate5m
        expr: |
          (
            sum by (job, instance) (rate(elacsym_store_requests_total{outcome=~"refused|failed|unknown"}[5m]))
            or 0 * instance:elacsym_store_requests:rate5m
          ) / instance:elacsym_store_requests:rate5m
      - record: instance:elacsym_query_duration_seconds:p99_5m
        expr: histogram_quantile(0.99, rate(elacsym_query_duration_seconds_bucket[5m]))
      - record: instance:elacsym_recall_ratio:mean1h
        expr: increase(elacsym_recall_ratio_sum[1h]) / increase(elacsym_recall_ratio_count[1h])

  # The names that dashboards for VecStore and Vectorizer query.
  - name: elacsym-aliases
    rules:
      - record: vecstore_upsert_total
        expr: elacsym_upserts_total
      - record: vecstore_query_total
        expr: elacsym_queries_total
      - record: vecstore_delete_total
        expr: elacsym_deletes_total
      - record: vecstore_query_duration_seconds_bucket
        expr: elacsym_query_duration_seconds_bucket
      - record: vecstore_query_duration_seconds_sum
        expr: elacsym_query_duration_seconds_sum
      - record: vecstore_query_duration_seconds_count
        expr: elacsym_query_duration_seconds_count
      - record: vecstore_vectors_total
        expr: elacsym_vectors
      - record: vecstore_cache_hits_total
        expr: sum without (outcome) (elacsym_cache_results_total{outcome="hit"})
      - record: vecstore_cache_misses_total
        expr: sum without (outcome) (elacsym_cache_results_total{outcome="missed"})
      - record: vecstore_namespace_vector_count
        expr: elacsym_namespace_vectors
      - record: vecstore_namespace_quota_utilization
        expr: elacsym_namespace_quota_utilization_ratio
      - record: vecstore_namespace_requests_total
        expr: elacsym_namespace_requests_total
      - record: vectorizer_search_requests_total
        expr: elacsym_queries_total
      - record: vectorizer_search_latency_seconds_bucket
        expr: elacsym_query_duration_seconds_bucket
      - record: vectorizer_search_latency_seconds_sum
        expr: elacsym_query_duration_seconds_sum
      - record: vectorizer_search_latency_seconds_count
        expr: elacsym_query_duration_seconds_count

  - name: elacsym-alerts
    rules:
      - alert: ElacsymDown
        expr: up{job="elacsym"} < 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer scrapes"
          runbook: docs/alerts.md#elacsymdown
      - alert: ElacsymErrors
        expr: instance:elacsym_http_errors:ratio_rate5m > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} fails more than 5 % of its requests"
          runbook: docs/alerts.md#elacsymerrors
      - alert: ElacsymSlowQueries
        expr: instance:elacsym_query_duration_seconds:p99_5m > 2
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} takes more than 2 s for one query in a hundred"
          runbook: docs/alerts.md#elacsymslowqueries
      - alert: ElacsymStoreErrors
        expr: instance:elacsym_store_errors:ratio_rate5m > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gets errors for more than 10 % of its store requests"
          runbook: docs/alerts.md#elacsymstoreerrors
      - alert: ElacsymUnknownOutcomes
        expr: increase(elacsym_wal_unknown_outcomes_total[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot tell whether some writes were committed"
          runbook: docs/alerts.md#elacsymunknownoutcomes
      - alert: ElacsymFlushFailures
        expr: increase(elacsym_flush_failures_total[15m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps failing to flush"
          runbook: docs/alerts.md#elacsymflushfailures
      - alert: ElacsymBackupFailed
        expr: sum by (job, instance) (increase(elacsym_backups_total{operation=~"create|verify",result="failed"}[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} failed to create or verify a backup"
          runbook: docs/alerts.md#elacsymbackupfailed
      - alert: ElacsymCompactionBacklog
        expr: elacsym_compaction_debt_bytes > 4e9
        for: 45m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has more than 4 GB waiting to be merged"
          runbook: docs/alerts.md#elacsymcompactionbacklog
      - alert: ElacsymLowRecall
        expr: instance:elacsym_recall_ratio:mean1h < 0.9
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} finds less than 90 % of the nearest vectors"
          runbook: docs/alerts.md#elacsymlowrecall
      - alert: ElacsymDamagedObjects
        expr: elacsym_quarantined_objects_total > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has found damaged or missing objects"
          runbook: docs/alerts.md#elacsymdamagedobjects
      - alert: ElacsymDivergence
        expr: elacsym_divergence_alarms_total > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has found two different states at one log position"
          runbook: docs/alerts.md#elacsymdivergence
      - alert: NamespaceNearQuota
        expr: elacsym_namespace_quota_utilization_ratio > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.namespace "A namespace" }} uses more than 80 % of its quota'
          runbook: docs/alerts.md#namespacenearquota
      - alert: NamespaceQuotaExceeded
        expr: elacsym_namespace_quota_utilization_ratio >= 1
        labels: {severity: critical}
        annotations:
          summary: '{{ or $labels.namespace "A namespace" }} has reached its quota'
          runbook: docs/alerts.md#namespacequotaexceeded
      - alert: ElacsymServerDisconnected
        expr: elacsym_fleet_servers{status="Disconnected"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach another server"
          runbook: docs/alerts.md#elacsymserverdisconnected
      - alert: ElacsymServerLagging
        expr: elacsym_fleet_lag_seconds > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} stays behind the commits of other servers"
          runbook: docs/alerts.md#elacsymserverlagging
      - alert: ElacsymFollowerLagging
        expr: elacsym_follow_lag_seconds > 60
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} stays behind its table"
          runbook: docs/alerts.md#elacsymfollowerlagging
      - alert: ElacsymFollowerRetainsWal
        expr: elacsym_follow_retained_wal_bytes > 4e9
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} keeps more than 4 GB of WAL in its database"
          runbook: docs/alerts.md#elacsymfollowerretainswal
