# Runs two proxies with a shared PostgreSQL store, a demo API, Prometheus with the alert rules, and Grafana with the
# dashboard. All ports are published on the loopback interface only.
#
#   docker compose -f deploy/compose.yaml up --build -d
#   docker compose -f deploy/compose.yaml exec oncegate-1 oncegate keys list
#   docker compose -f deploy/compose.yaml down -v    # also deletes the records
#
#   http://127.0.0.1:8080 and :8081   The proxies; a retry can go to either one
#   http://127.0.0.1:9090             Prometheus
#   http://127.0.0.1:3000             Grafana
#
# A new major version of PostgreSQL cannot open the old volume. To keep the records, run these commands in this folder
# while the old containers are still running:
#
#   docker compose stop oncegate-1 oncegate-2
#   docker compose exec -T postgres pg_dump -U oncegate >~/records.sql &&
#       docker compose down && docker volume rm oncegate_records
#   docker compose up -d --wait postgres &&
#       docker compose exec -T postgres psql -U oncegate -1 -v ON_ERROR_STOP=1 -f - <~/records.sql &&
#       docker compose up --build -d
#
# Then delete records.sql, because it contains the recorded responses.
name: oncegate

x-hardened: &hardened
  read_only: true
  cap_drop: [ALL]
  # The container engine's default seccomp profile also applies.
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped

x-proxy: &proxy
  <<: *hardened
  # Only the service `demo` builds this image, because concurrent builds of one tag can fail.
  image: oncegate:demo
  pull_policy: never
  command: [serve, -c, /etc/oncegate/compose.yaml]
  # `oncegate keys` reads the admin token from this file.
  environment: { ONCEGATE_TOKEN_FILE: /run/secrets/admin/token }
  volumes:
    - ./compose/oncegate.yaml:/etc/oncegate/compose.yaml:ro
    - admin-token:/run/secrets/admin:ro
    - metrics-token:/run/secrets/metrics:ro
    - store-secrets:/run/secrets/store:ro
  healthcheck: { test: [CMD, oncegate, health], interval: 5s, timeout: 5s, retries: 3 }
  # Must exceed server.timeouts.drain (65s by default), because an interrupted request has an unknown outcome.
  stop_grace_period: 70s
  mem_limit: 1g
  pids_limit: 256
  depends_on:
    secrets: { condition: service_completed_successfully }
    postgres: { condition: service_healthy }
    demo: { condition: service_started }

services:
  oncegate-1:
    <<: *proxy
    ports: ["127.0.0.1:8080:8080"]

  oncegate-2:
    <<: *proxy
    ports: ["127.0.0.1:8081:8080"]

  # To use your API instead of this one, add it as another service and update `upstreams` in compose/oncegate.yaml.
  demo:
    <<: *hardened
    build: { context: .., dockerfile: Dockerfile }
    image: oncegate:demo
    pull_policy: never
    command: [demo-upstream, --bind, "0.0.0.0:9000"]
    healthcheck: { test: [CMD, oncegate, health, --live, --admin, "http://127.0.0.1:9000"], interval: 5s, timeout: 5s, retries: 3 }

  postgres:
    <<: *hardened
    image: postgres:19-trixie
    user: postgres
    environment:
      POSTGRES_USER: oncegate
      POSTGRES_DB: oncegate
      POSTGRES_PASSWORD_FILE: /run/secrets/store/password
    volumes:
      # Each major version has its own folder here. The image refuses to start if it finds only an older version's data.
      - records:/var/lib/postgresql
      - store-secrets:/run/secrets/store:ro
    tmpfs: [/tmp, /var/run/postgresql]
    healthcheck: { test: [CMD, pg_isready, -U, oncegate, -h, 127.0.0.1], interval: 5s, timeout: 5s, retries: 12 }
    stop_grace_period: 60s
    depends_on:
      secrets: { condition: service_completed_successfully }

  # Generates the tokens and the database password on the first start, and stores them in volumes.
  secrets:
    <<: *hardened
    image: postgres:19-trixie
    user: root
    restart: "no"
    entrypoint: [sh, -euc]
    command:
      - |
        random() { od -An -N24 -tx1 /dev/urandom | tr -d ' \n'; }
        [ -s /admin/token ] || random >/admin/token
        [ -s /metrics/token ] || random >/metrics/token
        [ -s /store/password ] || random >/store/password
        printf 'postgresql://oncegate:%s@postgres/oncegate' "$$(cat /store/password)" >/store/url
    volumes:
      - admin-token:/admin
      - metrics-token:/metrics
      - store-secrets:/store

  prometheus:
    <<: *hardened
    image: quay.io/prometheus/prometheus:v3.17.0
    command: [--config.file=/etc/prometheus/prometheus.yaml, --storage.tsdb.path=/prometheus]
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./monitoring/prometheus.yaml:/etc/prometheus/prometheus.yaml:ro
      - ./monitoring/alerts.yaml:/etc/prometheus/alerts.yaml:ro
      - metrics-token:/run/secrets/metrics:ro
      - metrics:/prometheus
    depends_on:
      secrets: { condition: service_completed_successfully }

  grafana:
    <<: *hardened
    image: grafana/grafana:13.4.1-distroless
    environment:
      # Access is anonymous and read-only. No administrator account is created.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/oncegate.json
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./monitoring/grafana/datasource.yaml:/etc/grafana/provisioning/datasources/oncegate.yaml:ro
      - ./monitoring/grafana/dashboards.yaml:/etc/grafana/provisioning/dashboards/oncegate.yaml:ro
      - ./monitoring/grafana/oncegate.json:/etc/grafana/dashboards/oncegate.json:ro
      - grafana:/var/lib/grafana
    tmpfs: [/tmp]
    depends_on: [prometheus]

volumes:
  records:
  metrics:
  grafana:
  admin-token:
  metrics-token:
  store-secrets:
