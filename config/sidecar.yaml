# Beside one application: callers on this machine speak to port 8080 instead of the application's own port.
# One process, the embedded store, one upstream. Check it with: oncegate check -c sidecar.yaml
server:
  listeners:
    - bind: 127.0.0.1:8080
  limits: { request_body: 16MiB, connections: 1000, in_flight: 1000 }

admin:
  bind: 127.0.0.1:9901

store:
  # On a disk that survives a restart: the records are the promise.
  url: sqlite:${ONCEGATE_DB:-oncegate.db}
  # Without its store a sidecar protects nothing; better it does not start.
  required: true

upstreams:
  app:
    servers: [http://127.0.0.1:9000]
    timeouts: { connect: 1s, response: 30s, idle: 60s }

routes:
  - name: api
    match: { methods: [POST, PATCH], path: /** }
    upstream: app
    idempotency:
      # SDKs send bare keys, the draft's examples are quoted; both name the same record here.
      key: { syntax: any, required: false }
      scope: [route, "header:Authorization?"]
      # A request with a known key but different credentials gets 422, not the first caller's response.
      # Add any other header that the upstream uses to identify callers.
      # A retry whose cookies have changed also gets 422. Remove Cookie only if cookies never identify a caller.
      fingerprint:
        include: [method, path, query, "header:Content-Type?", body, "header:Cookie?", "header:X-Api-Key?",
                  "header:Api-Key?", "header:ApiKey?", "header:X-Auth-Token?", "header:X-Access-Token?"]
      # A retry that arrives while the first request runs waits for its answer. Few HTTP clients retry a 409: most hand it to the
      # application as a final error, though the answer is a moment away. Five seconds cover most of them; then 409 after all.
      in_flight: { action: wait, wait: 5s }

  - name: everything-else
    match: { path: /** }
    upstream: app
