# Scrapes the proxies in compose.yaml and evaluates the alerting rules. For other deployments, copy the scrape job.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yaml]

scrape_configs:
  - job_name: oncegate
    # A token with the role `metrics`. Omit it if the admin listener has no tokens.
    authorization: { credentials_file: /run/secrets/metrics/token }
    static_configs:
      - targets: ["oncegate-1:9901", "oncegate-2:9901"]
