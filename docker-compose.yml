# Elacsym on a local MinIO bucket, with dashboards, alerts and traces: docker compose up
#
#   http://127.0.0.1:3000   Elacsym; the key is "elacsym-key"
#   127.0.0.1:50051         its gRPC port
#   http://127.0.0.1:3001   Grafana
#   http://127.0.0.1:9090   Prometheus and its alerts
#   http://127.0.0.1:16686  Jaeger
#   http://127.0.0.1:9001   MinIO's console; user "elacsym", password "elacsym-secret"
#
# To use another store, set S3_ENDPOINT and, as needed, S3_BUCKET, S3_REGION, S3_ACCESS_KEY_ID and S3_SECRET_ACCESS_KEY.
#
# All ports are bound to loopback. Change the key and passwords before exposing them.

services:
  minio:
    # Silo is a maintained fork of MinIO, and has the client `mc`.
    image: &minio pgsty/silo:RELEASE.2026-11-12T00-00-00Z
    command: ["server", "/data", "--address", ":9000", "--console-address", ":9001"]
    environment:
      MINIO_ROOT_USER: elacsym
      MINIO_ROOT_PASSWORD: elacsym-secret
    ports:
      - "127.0.0.1:9001:9001"
    volumes:
      - bucket:/data
    healthcheck:
      test: ["CMD", "mc", "ready", "local"]
      interval: 2s
      timeout: 5s
      retries: 30

  make-bucket:
    image: *minio
    depends_on:
      minio:
        condition: service_healthy
    entrypoint:
      - /bin/sh
      - -c
      - mc alias set store http://minio:9000 elacsym elacsym-secret && mc mb --ignore-existing store/elacsym

  elacsym:
    build: .
    depends_on:
      make-bucket:
        condition: service_completed_successfully
    environment:
      ELACSYM_STORAGE__URL: s3://${S3_BUCKET:-elacsym}
      ELACSYM_STORAGE__ENDPOINT: ${S3_ENDPOINT:-http://minio:9000}
      ELACSYM_STORAGE__REGION: ${S3_REGION:-us-east-1}
      ELACSYM_STORAGE__ALLOW_HTTP: "true"
      ELACSYM_STORAGE__ACCESS_KEY_ID: ${S3_ACCESS_KEY_ID:-elacsym}
      ELACSYM_STORAGE__SECRET_ACCESS_KEY: ${S3_SECRET_ACCESS_KEY:-elacsym-secret}
      # printf %s elacsym-key | sha256sum
      ELACSYM_AUTH__KEY_DIGESTS: cc164cbb2590cd4cb39e529d2f64e27383499d60e895c6fd3634fd6d23021926
      ELACSYM_CACHE__DISK_PATH: /var/cache/elacsym
      ELACSYM_METRICS__PER_NAMESPACE: "true"
      OTEL_EXPORTER_OTLP_ENDPOINT: http://jaeger:4318
    ports:
      - "127.0.0.1:3000:3000"
      - "127.0.0.1:50051:50051"
    volumes:
      - cache:/var/cache/elacsym
    # Longer than server.shutdown_grace.
    stop_grace_period: 30s
    restart: unless-stopped

  prometheus:
    image: prom/prometheus:v3.13.5
    command: ["--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"]
    ports:
      - "127.0.0.1:9090:9090"
    volumes:
      - ./grafana/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./grafana/rules.yml:/etc/prometheus/rules.yml:ro
      - metrics:/prometheus

  grafana:
    image: grafana/grafana:13.2.6
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /var/lib/grafana/dashboards/elacsym.json
    ports:
      - "127.0.0.1:3001:3000"
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana/dashboards:/var/lib/grafana/dashboards:ro

  jaeger:
    image: jaegertracing/jaeger:2.23.0
    ports:
      - "127.0.0.1:16686:16686"

volumes:
  bucket:
  cache:
  metrics:
