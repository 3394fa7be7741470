# Elacsym on a local MinIO bucket, with dashboards, alerts and traces: docker compose up
#
#   http://127.0.0.1:3000   Elacsym; the key is "elacsym-key"
#   127.0.0.1:50051         its gRPC port
#   http://127.0.0.1:3001   Grafana
#   http://127.0.0.1:9090   Prometheus and its alerts
#   http://127.0.0.1:16686  Jaeger
#   http://127.0.0.1:9001   MinIO's console; user "elacsym", password "elacsym-secret"
#
# For three servers behind HAProxy: docker compose --profile fleet up
#
#   http://127.0.0.1:8080   all three, routed by namespace
#   127.0.0.1:50052         likewise for gRPC
#   http://127.0.0.1:8404   HAProxy's view of them, at /stats
#
# For a table of PostgreSQL that is followed: docker compose --profile postgres up
#
#   127.0.0.1:5433          PostgreSQL; user "postgres", password "elacsym-secret". Its table `items` is the namespace `items`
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

  elacsym: &server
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

  elacsym-2:
    <<: *server
    profiles: [fleet]
    ports: []
    volumes:
      - cache-2:/var/cache/elacsym

  elacsym-3:
    <<: *server
    profiles: [fleet]
    ports: []
    volumes:
      - cache-3:/var/cache/elacsym

  haproxy:
    image: haproxy:3.0
    profiles: [fleet]
    depends_on: [elacsym, elacsym-2, elacsym-3]
    environment:
      HTTP_BIND: ":8080"
      GRPC_BIND: ":50052"
      STATUS_BIND: ":8404"
      HTTP_SERVER_1: elacsym:3000
      HTTP_SERVER_2: elacsym-2:3000
      HTTP_SERVER_3: elacsym-3:3000
      GRPC_SERVER_1: elacsym:50051
      GRPC_SERVER_2: elacsym-2:50051
      GRPC_SERVER_3: elacsym-3:50051
    ports:
      - "127.0.0.1:8080:8080"
      - "127.0.0.1:50052:50052"
      - "127.0.0.1:8404:8404"
    volumes:
      - ./deploy/haproxy/haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro
    stop_grace_period: 30s
    restart: unless-stopped

  postgres:
    image: postgres:18
    profiles: [postgres]
    command: ["postgres", "-c", "wal_level=logical", "-c", "max_slot_wal_keep_size=10GB"]
    environment:
      POSTGRES_PASSWORD: elacsym-secret
    ports:
      - "127.0.0.1:5433:5432"
    volumes:
      - ./deploy/postgres/items.sql:/docker-entrypoint-initdb.d/items.sql:ro
      - database:/var/lib/postgresql

  follower:
    build: .
    profiles: [postgres]
    depends_on: [elacsym, postgres]
    command: ["follow", "--table=public.items", "--search=title", "--metrics-listen=0.0.0.0:9400"]
    environment:
      POSTGRES_URL: postgres://postgres:elacsym-secret@postgres:5432/postgres
      ELACSYM_URL: http://elacsym:3000
      ELACSYM_API_KEY: elacsym-key
    # The image's check is that of a server.
    healthcheck:
      disable: true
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
  cache-2:
  cache-3:
  database:
  metrics:
