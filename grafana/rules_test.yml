# Each alert fires for the server `bad` and stays silent for `good`.
rule_files: [rules.yml]
group_eval_order: [elacsym-recordings, elacsym-aliases, elacsym-alerts]

tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="elacsym",instance="good"}', values: "1x60"}
      - {series: 'up{job="elacsym",instance="bad"}', values: "0x60"}
    alert_rule_test:
      - alertname: ElacsymDown
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: elacsym, instance: bad, severity: critical}
            exp_annotations:
              summary: bad does not answer scrapes
              runbook: docs/alerts.md#elacsymdown
  - interval: 1m
    input_series:
      - {series: 'elacsym_http_requests_total{route="/q",status="200",job="elacsym",instance="good"}', values: "0+90x60"}
      - {series: 'elacsym_http_requests_total{route="/q",status="200",job="elacsym",instance="bad"}', values: "0+90x60"}
      - {series: 'elacsym_http_requests_total{route="/q",status="503",job="elacsym",instance="good"}', values: "0+1x60"}
      - {series: 'elacsym_http_requests_total{route="/q",status="503",job="elacsym",instance="bad"}', values: "0+10x60"}
      - {series: 'elacsym_http_requests_total{route="/q",status="501",job="elacsym",instance="good"}', values: "0+50x60"}
      - {series: 'elacsym_http_requests_total{route="/q",status="501",job="elacsym",instance="bad"}', values: "0x60"}
      - {series: 'elacsym_http_requests_total{route="/ready",status="200",job="elacsym",instance="good"}', values: "0x60"}
      - {series: 'elacsym_http_requests_total{route="/ready",status="200",job="elacsym",instance="bad"}', values: "0+900x60"}
      - {series: 'elacsym_http_requests_total{route="/grpc.health.v1.Health/Check",status="200",job="elacsym",instance="bad"}', values: "0+900x60"}
      - {series: 'elacsym_http_requests_total{route="/vecstore.VecStoreService/HealthCheck",status="200",job="elacsym",instance="bad"}', values: "0+900x60"}
    alert_rule_test:
      - alertname: ElacsymErrors
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: elacsym, instance: bad, severity: critical}
            exp_annotations:
              summary: bad fails more than 5 % of its requests
              runbook: docs/alerts.md#elacsymerrors
  - interval: 1m
    input_series:
      - {series: 'elacsym_query_duration_seconds_bucket{le="1",job="elacsym",instance="good"}', values: "0+100x60"}
      - {series: 'elacsym_query_duration_seconds_bucket{le="1",job="elacsym",instance="bad"}', values: "0+90x60"}
      - {series: 'elacsym_query_duration_seconds_bucket{le="5",job="elacsym",instance="good"}', values: "0+100x60"}
      - {series: 'elacsym_query_duration_seconds_bucket{le="5",job="elacsym",instance="bad"}', values: "0+100x60"}
      - {series: 'elacsym_query_duration_seconds_bucket{le="+Inf",job="elacsym",instance="good"}', values: "0+100x60"}
      - {series: 'elacsym_query_duration_seconds_bucket{le="+Inf",job="elacsym",instance="bad"}', values: "0+100x60"}
    alert_rule_test:
      - alertname: ElacsymSlowQueries
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: elacsym, instance: bad, severity: warning}
            exp_annotations:
              summary: bad takes more than 2 s for one query in a hundred
              runbook: docs/alerts.md#elacsymslowqueries
  - interval: 1m
    input_series:
      - {series: 'elacsym_store_requests_total{outcome="missing",job="elacsym",instance="good"}', values: "0+80x60"}
      - {series: 'elacsym_store_requests_total{outcome="missing",job="elacsym",instance="bad"}', values: "0+80x60"}
      - {series: 'elacsym_store_requests_total{outcome="failed",job="elacsym",instance="good"}', values: "0+1x60"}
      - {series: 'elacsym_store_requests_total{outcome="failed",job="elacsym",instance="bad"}', values: "0+20x60"}
    alert_rule_test:
      - alertname: ElacsymStoreErrors
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: elacsym, instance: bad, severity: warning}
            exp_annotations:
              summary: bad gets errors for more than 10 % of its store requests
              runbook: docs/alerts.md#elacsymstoreerrors
  - interval: 1m
    input_series:
      - {series: 'elacsym_wal_unknown_outcomes_total{job="elacsym",instance="good"}', values: "0x50 1x9"}
      - {series: 'elacsym_wal_unknown_outcomes_total{job="elacsym",instance="bad"}', values: "0+1x60"}
    alert_rule_test:
      - alertname: ElacsymUnknownOutcomes
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: elacsym, instance: bad, severity: warning}
            exp_annotations:
              summary: bad cannot tell whether some writes were committed
              runbook: docs/alerts.md#elacsymunknownoutcomes
  - interval: 1m
    input_series:
      - {series: 'elacsym_flush_failures_total{job="elacsym",instance="good"}', values: "0x50 1x9"}
      - {series: 'elacsym_flush_failures_total{job="elacsym",instance="bad"}', values: "0+1x60"}
    alert_rule_test:
      - alertname: ElacsymFlushFailures
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: elacsym, instance: bad, severity: warning}
            exp_annotations:
              summary: bad keeps failing to flush
              runbook: docs/alerts.md#elacsymflushfailures
  - interval: 1m
    input_series:
      - {series: 'elacsym_compaction_debt_bytes{job="elacsym",instance="good"}', values: "0x40 9000000000x19"}
      - {series: 'elacsym_compaction_debt_bytes{job="elacsym",instance="bad"}', values: "5000000000x60"}
    alert_rule_test:
      - alertname: ElacsymCompactionBacklog
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: elacsym, instance: bad, severity: warning}
            exp_annotations:
              summary: bad has more than 4 GB waiting to be merged
              runbook: docs/alerts.md#elacsymcompactionbacklog
  - interval: 1m
    input_series:
      - {series: 'elacsym_recall_ratio_sum{job="elacsym",instance="good"}', values: "0+9.8x60"}
      - {series: 'elacsym_recall_ratio_sum{job="elacsym",instance="bad"}', values: "0+8x60"}
      - {series: 'elacsym_recall_ratio_count{job="elacsym",instance="good"}', values: "0+10x60"}
      - {series: 'elacsym_recall_ratio_count{job="elacsym",instance="bad"}', values: "0+10x60"}
    alert_rule_test:
      - alertname: ElacsymLowRecall
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: elacsym, instance: bad, severity: warning}
            exp_annotations:
              summary: bad finds less than 90 % of the nearest vectors
              runbook: docs/alerts.md#elacsymlowrecall
  - interval: 1m
    input_series:
      - {series: 'elacsym_quarantined_objects_total{job="elacsym",instance="good"}', values: "0x60"}
      - {series: 'elacsym_quarantined_objects_total{job="elacsym",instance="bad"}', values: "1x60"}
    alert_rule_test:
      - alertname: ElacsymDamagedObjects
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: elacsym, instance: bad, severity: critical}
            exp_annotations:
              summary: bad has found damaged or missing objects
              runbook: docs/alerts.md#elacsymdamagedobjects
  - interval: 1m
    input_series:
      - {series: 'elacsym_divergence_alarms_total{job="elacsym",instance="good"}', values: "0x60"}
      - {series: 'elacsym_divergence_alarms_total{job="elacsym",instance="bad"}', values: "1x60"}
    alert_rule_test:
      - alertname: ElacsymDivergence
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: elacsym, instance: bad, severity: critical}
            exp_annotations:
              summary: bad has found two different states at one log position
              runbook: docs/alerts.md#elacsymdivergence
  - interval: 1m
    input_series:
      - {series: 'elacsym_backups_total{job="elacsym",instance="good",operation="create",result="refused"}', values: "0x30 1x30"}
      - {series: 'elacsym_backups_total{job="elacsym",instance="bad",operation="create",result="failed"}', values: "0x30 1x30"}
    alert_rule_test:
      - alertname: ElacsymBackupFailed
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: elacsym, instance: bad, severity: warning}
            exp_annotations:
              summary: bad failed to create or verify a backup
              runbook: docs/alerts.md#elacsymbackupfailed
  - interval: 1m
    input_series:
      - {series: 'elacsym_namespace_quota_utilization_ratio{namespace="acme",job="elacsym",instance="good"}', values: "0.8x57 0.9x2"}
      - {series: 'elacsym_namespace_quota_utilization_ratio{namespace="acme",job="elacsym",instance="bad"}', values: "0.9x60"}
    alert_rule_test:
      - alertname: NamespaceNearQuota
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: elacsym, instance: bad, namespace: acme, severity: warning}
            exp_annotations:
              summary: acme uses more than 80 % of its quota
              runbook: docs/alerts.md#namespacenearquota
  - interval: 1m
    input_series:
      - {series: 'elacsym_namespace_quota_utilization_ratio{job="elacsym",instance="good"}', values: "0.99x60"}
      - {series: 'elacsym_namespace_quota_utilization_ratio{job="elacsym",instance="bad"}', values: "1x60"}
    alert_rule_test:
      - alertname: NamespaceQuotaExceeded
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: elacsym, instance: bad, severity: critical}
            exp_annotations:
              summary: A namespace has reached its quota
              runbook: docs/alerts.md#namespacequotaexceeded
  - interval: 1m
    input_series:
      - {series: 'elacsym_fleet_servers{status="Disconnected",job="elacsym",instance="good"}', values: "0x56 1x3"}
      - {series: 'elacsym_fleet_servers{status="Disconnected",job="elacsym",instance="bad"}', values: "1x60"}
    alert_rule_test:
      - alertname: ElacsymServerDisconnected
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: elacsym, instance: bad, status: Disconnected, severity: warning}
            exp_annotations:
              summary: bad cannot reach another server
              runbook: docs/alerts.md#elacsymserverdisconnected
  - interval: 1m
    input_series:
      - {series: 'elacsym_fleet_lag_seconds{job="elacsym",instance="good"}', values: "0.5x60"}
      - {series: 'elacsym_fleet_lag_seconds{job="elacsym",instance="bad"}', values: "30x60"}
    alert_rule_test:
      - alertname: ElacsymServerLagging
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: elacsym, instance: bad, severity: warning}
            exp_annotations:
              summary: bad stays behind the commits of other servers
              runbook: docs/alerts.md#elacsymserverlagging
  - interval: 1m
    input_series:
      - {series: 'elacsym_follow_lag_seconds{job="elacsym",instance="good"}', values: "1x60"}
      - {series: 'elacsym_follow_lag_seconds{job="elacsym",instance="bad"}', values: "600x60"}
    alert_rule_test:
      - alertname: ElacsymFollowerLagging
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: elacsym, instance: bad, severity: warning}
            exp_annotations:
              summary: bad stays behind its table
              runbook: docs/alerts.md#elacsymfollowerlagging
  - interval: 1m
    input_series:
      - {series: 'elacsym_follow_retained_wal_bytes{job="elacsym",instance="good"}', values: "1000000x60"}
      - {series: 'elacsym_follow_retained_wal_bytes{job="elacsym",instance="bad"}', values: "5000000000x60"}
    alert_rule_test:
      - alertname: ElacsymFollowerRetainsWal
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: elacsym, instance: bad, severity: critical}
            exp_annotations:
              summary: bad keeps more than 4 GB of WAL in its database
              runbook: docs/alerts.md#elacsymfollowerretainswal
