# Scrapes the proxies in compose.yaml and evaluates the alerting rules. For other deployments, copy the scrape job.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yaml]

scrape_configs:
  - job_name: oncegate
    # The admin token. It is optional if Prometheus runs on the same host and the admin listener is bound to loopback.
    authorization: { credentials_file: /run/secrets/admin/token }
    static_configs:
      - targets: ["oncegate-1:9901", "oncegate-2:9901"]
