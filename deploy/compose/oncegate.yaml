# The configuration of both proxies in compose.yaml. To validate it, run: oncegate check -c FILE
server:
  listeners:
    - bind: 0.0.0.0:8080
  limits: { request_body: 16MiB }
  timeouts: { drain: 30s }

admin:
  # Prometheus scrapes from another container. A non-loopback address requires a token.
  bind: 0.0.0.0:9901
  token_file: ${ONCEGATE_TOKEN_FILE:-/run/secrets/admin/token}

store:
  url_file: ${ONCEGATE_STORE_URL_FILE:-/run/secrets/store/url}

upstreams:
  demo:
    servers: ["http://${ONCEGATE_DEMO:-demo:9000}"]
    health: { path: /healthz }

routes:
  - name: create-payment
    match: { methods: [POST], path: /v1/payments }
    upstream: demo
    idempotency:
      key: { syntax: any }
      scope: [route, "caller?"]
      in_flight: { action: wait, wait: 5s }

  - name: everything-else
    match: { path: /** }
    upstream: demo
