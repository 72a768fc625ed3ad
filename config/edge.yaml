# An edge gateway for several services. All instances share a PostgreSQL database, so any of them can handle a retry.
# To validate this file, run: oncegate check -c edge.yaml
server:
  listeners:
    - bind: 0.0.0.0:8080
    # Uncomment to terminate TLS here instead of at a load balancer. The files are reloaded when they change.
    # - bind: 0.0.0.0:8443
    #   tls:
    #     - { certificate: /etc/oncegate/api.crt, private_key: /etc/oncegate/api.key }
    #     - { certificate: /etc/oncegate/hooks.crt, private_key: /etc/oncegate/hooks.key }
  # Forwarding headers from these addresses are trusted. The range must contain only your load balancers.
  trusted_proxies: [10.0.0.0/24]
  limits: { connections: 20000 }

admin:
  # A non-loopback address requires admin.token_file. Kubernetes probes need such an address; see
  # deploy/docs/how-to/kubernetes.md.
  bind: 127.0.0.1:9901

store:
  # With several hosts, Oncegate selects the primary. Use url_file if the URL has a password.
  url: ${ONCEGATE_STORE_URL:-postgresql://oncegate@127.0.0.1:5432/oncegate}
  # All instances of this gateway must use the same schema. Do not use it for another deployment, because deployments
  # that share a schema can replay each other's responses.
  schema: oncegate
  # Start even if the store is unavailable. Keyed requests then get 503, and other requests are still forwarded.
  required: false

upstreams:
  payments:
    servers: ["http://10.0.1.10:9000", "http://10.0.1.11:9000"]
    health: { path: /healthz, interval: 5s }
  orders:
    servers: ["http://10.0.2.10:9000", "http://10.0.2.11:9000"]
    health: { path: /healthz }
    # To verify https:// servers against a private CA:
    # tls: { ca: /etc/oncegate/internal-ca.crt }
  hooks:
    servers: ["http://10.0.3.10:9000"]

policies:
  # A concurrent duplicate waits up to 5 seconds for the original response before it gets 409 with Retry-After.
  # Waiting helps because most HTTP clients treat 409 as a permanent error.
  api:
    in_flight: { action: wait, wait: 5s }
  money:
    policy: api
    ttl: 72h
    # The label identifies payments after a crash. Use a member that your service stores.
    record: { labels: { order: json:/order_id } }

# A request that would skip the policy of an endpoint by using another host name or path spelling gets 400.
routes:
  - name: create-payment
    match: { host: api.example.com, methods: [POST], path: /v1/payments }
    upstream: payments
    idempotency: { policy: money, scope: [route, caller] }

  - name: refund-order
    match: { host: api.example.com, methods: [POST], path: "/v1/orders/{id}/refunds" }
    upstream: orders
    idempotency: { policy: money, scope: [route, caller] }

  - name: orders
    match: { host: api.example.com, methods: [POST, PUT, PATCH, DELETE], path: /v1/orders/** }
    upstream: orders
    idempotency:
      policy: api
      key: { required: false }
      scope: [route, caller]

  # To verify and queue a sender's webhooks at the gateway, give that sender its own route and secret file:
  # - name: billing-events
  #   match: { host: hooks.example.com, path: /in/billing }
  #   upstream: hooks
  #   signature: { scheme: standard-webhooks, secret_file: /run/secrets/billing-webhook }
  #   idempotency:
  #     preset: webhook
  #     scope: [route]
  #     delivery: async
  #     accepted: { status: 200 }
  #     record: { labels: { event: key } }  # Identifies a queued event.

  # On this route, the receiver verifies signatures. If it rejects a forged event, the event's ID is released.
  - name: webhooks-in
    match: { host: hooks.example.com, methods: [POST], path: "/in/{sender}" }
    upstream: hooks
    idempotency:
      preset: webhook
      # Only senders that follow Standard Webhooks send this header. Give every other sender its own route with the
      # location of its event ID, such as json:/id. An event without an ID is forwarded each time, with a warning.
      # If a sender posts only the ID of an object, as Mollie does, give it a route without a policy.
      key: { from: header:webhook-id }
      # Two senders may use the same message ID, so the scope includes the path, which identifies the sender.
      scope: [route, path]
      # A copy of an event with another query may be meant for another endpoint, so it is rejected, not acknowledged.
      fingerprint: { include: [query, body] }

  - name: other-webhook-requests
    match: { host: hooks.example.com, path: /** }
    upstream: hooks

  - name: other-payment-requests
    match: { path: /v1/payments/** }
    upstream: payments

  - name: everything-else
    match: { path: /** }
    upstream: orders
    # If a request with a safe method gets no response, retry it once on another server.
    retries: 1
    headers: { response: { remove: [Server, X-Powered-By] } }
