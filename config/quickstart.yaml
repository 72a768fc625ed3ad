# A minimal local configuration with an SQLite store, the demo upstream on port 9000 and one keyed route.
# deploy/quickstart.sh uses this file.
server:
  listeners:
    - bind: ${ONCEGATE_BIND:-127.0.0.1:8080}

admin:
  bind: ${ONCEGATE_ADMIN:-127.0.0.1:9901}

store:
  url: sqlite:${ONCEGATE_DB:-oncegate.db}

upstreams:
  demo:
    servers: ["http://${ONCEGATE_DEMO:-127.0.0.1:9000}"]

routes:
  - name: create-payment
    match: { methods: [POST], path: /v1/payments }
    upstream: demo
    idempotency:
      # Treat the quoted form ("k-1") and the bare form that SDKs send (k-1) as the same key.
      key: { syntax: any }
      # Each Authorization value has a separate set of keys. The `?` makes the header optional.
      scope: [route, "header:Authorization?"]
      # A request with a known key but different credentials gets 422, not the first caller's response.
      # Add any other header that the upstream uses to identify callers.
      # A retry whose cookies have changed also gets 422. Remove Cookie only if cookies never identify a caller.
      fingerprint:
        include: [method, path, query, "header:Content-Type?", body, "header:Cookie?", "header:X-Api-Key?",
                  "header:Api-Key?", "header:ApiKey?", "header:X-Auth-Token?", "header:X-Access-Token?"]

  - name: everything-else
    match: { path: /** }
    upstream: demo
