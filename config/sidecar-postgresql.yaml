# A sidecar for an application with several replicas. Give each application its own schema.
server:
  listeners: [{ bind: "127.0.0.1:8080" }]
store:
  url: ${ONCEGATE_STORE:-postgresql://oncegate@127.0.0.1/oncegate}
  schema: shop
upstreams:
  app: { servers: ["http://127.0.0.1:9000"] }
routes:
  - name: payments  # A payment without a key gets 400.
    match: { methods: [POST], path: /v1/payments }
    upstream: app
    # The label identifies payments after a crash. Use a member that your service stores.
    idempotency: { ttl: 72h, record: { labels: { order: json:/order_id } } }
  - name: api  # Other writes are protected if they have a key.
    match: { methods: [POST, PUT, PATCH, DELETE], path: /** }
    upstream: app
    idempotency: { preset: lenient }
  - name: everything-else  # Reads and WebSockets pass through.
    match: { path: /** }
    upstream: app
