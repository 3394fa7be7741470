# Prometheus configuration for docker-compose.yml.
global:
  scrape_interval: 10s
  evaluation_interval: 10s

rule_files: [rules.yml]

scrape_configs:
  - job_name: elacsym
    static_configs:
      - targets: ["elacsym:3000"]
    # The profiles `fleet` and `postgres`. As static targets, these would count as down without them.
    dns_sd_configs: [{names: [elacsym-2, elacsym-3], type: A, port: 3000}, {names: [follower], type: A, port: 9400}]
