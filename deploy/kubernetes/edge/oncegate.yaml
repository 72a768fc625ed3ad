# The gateway configuration. Applying a change generates a new ConfigMap and triggers a rolling update.
server:
  listeners:
    - bind: 0.0.0.0:8080
  # The default follows the container's CPU limit, but not its CPU request.
  threads: 2
  # Uncomment to trust forwarding headers from the ingress controller. The range must not contain other pods.
  # trusted_proxies: [10.0.0.0/24]

admin:
  bind: 0.0.0.0:9901
  token_file: /run/secrets/oncegate/admin-token
  tokens:
    prometheus: { role: metrics, file: /run/secrets/oncegate/metrics-token, optional: true }

store:
  url_file: /run/secrets/oncegate/store-url
  # Warning: deployments that use the same schema in the same database can replay each other's responses.
  schema: oncegate

upstreams:
  payments:
    servers: ["http://payments:9000"]
  orders:
    servers: ["http://orders:9000"]

policies:
  api:
    in_flight: { action: wait, wait: 5s }

routes:
  - name: create-payment
    match: { methods: [POST], path: /v1/payments }
    upstream: payments
    idempotency:
      policy: api
      scope: [route, caller]
      record: { labels: { order: json:/order_id } }

  - name: other-payment-requests
    match: { path: /v1/payments/** }
    upstream: payments

  - name: orders
    match: { methods: [POST, PUT, PATCH, DELETE], path: /v1/orders/** }
    upstream: orders
    idempotency:
      policy: api
      key: { required: false }
      scope: [route, caller]

  - name: everything-else
    match: { path: /** }
    upstream: orders
