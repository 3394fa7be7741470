# Prometheus configuration for docker-compose.yml.
global:
  scrape_interval: 10s
  evaluation_interval: 10s

rule_files: [rules.yml]

scrape_configs:
  - job_name: elacsym
    static_configs:
      - targets: ["elacsym:3000"]
