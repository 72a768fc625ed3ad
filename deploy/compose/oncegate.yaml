# The configuration of both proxies in compose.yaml. To validate it, run:
#   docker compose -f deploy/compose.yaml exec oncegate-1 oncegate check -c /etc/oncegate/compose.yaml
server:
  listeners:
    - bind: 0.0.0.0:8080

admin:
  # Prometheus scrapes from another container. A non-loopback address requires a token.
  bind: 0.0.0.0:9901
  token_file: ${ONCEGATE_TOKEN_FILE:-/run/secrets/admin/token}
  tokens:
    prometheus: { role: metrics, file: /run/secrets/metrics/token, optional: true }

store:
  url_file: ${ONCEGATE_STORE_URL_FILE:-/run/secrets/store/url}
  schema: oncegate  # Give each application its own schema.

upstreams:
  demo:
    servers: ["http://${ONCEGATE_DEMO:-demo:9000}"]
    health: { path: /healthz }

routes:
  - name: create-payment
    match: { methods: [POST], path: /v1/payments }
    upstream: demo
    idempotency:
      in_flight: { action: wait, wait: 5s }

  - name: everything-else
    match: { path: /** }
    upstream: demo
