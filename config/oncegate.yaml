# This file lists every setting. Values are the defaults unless noted otherwise. Settings without a default are empty
# or commented out with an example. For details, see deploy/docs/reference/configuration.md.
#
# Durations are written as 200ms, 30s, 5m, 24h or 15d, and sizes as 512B, 64KiB or 10MiB.
# ${NAME} and ${NAME:-default} expand environment variables.
# Unknown settings are errors. To validate a file, run: oncegate check -c FILE

server:
  listeners:                                   # required; at least one
    - bind: 0.0.0.0:8080                       # ADDRESS:PORT; "[::]:8080" for IPv6, ":8080" for all addresses
      proxy_protocol: false                    # true requires a PROXY header (v1 or v2) on each connection
    # - bind: 0.0.0.0:8443
    #   tls:                                   # disabled by default; the files must exist
    #     certificate: /etc/oncegate/tls.crt   # use a list of these blocks to serve several host names
    #     private_key: /etc/oncegate/tls.key
    #     client_ca: /etc/oncegate/clients.crt
    #     client_auth: required                # none (default) | optional | required
  threads: 0                                   # 0 starts one thread per core
  trusted_proxies: []                          # trust forwarding headers from, for example, [10.0.0.0/8, "fd00::/8"]
  limits:
    request_head: 64KiB                        # a larger request line and headers get 431
    request_body: 64MiB                        # a larger body gets 413
    memory_body: 1MiB                          # a larger body is spooled to a temporary file
    spool: 1GiB                                # total size of those temporary files; at least request_body
    connections: 10000                         # maximum number of open client connections
    in_flight: 10000                           # maximum number of concurrent requests; excess requests get 503
  timeouts:
    head: 10s                                  # time to receive the request line and headers
    body_idle: 30s                             # longest pause within a request or response body
    keep_alive: 75s                            # idle time between requests on a connection
    write_idle: 30s                            # longest wait for a client that has stopped reading
    drain: 30s                                 # time for requests to finish during shutdown

admin:
  bind: 127.0.0.1:9901
  token_file:                                  # required unless bind is a loopback address

store:
  url: sqlite:oncegate.db                      # or postgresql://user@h1,h2/db?target_session_attrs=read-write
  # url_file: /run/secrets/oncegate-store-url  # use instead of url if the URL contains a password
  schema: oncegate                             # PostgreSQL schema
  connections: 0                               # 0 selects the number automatically
  timeout: 2s                                  # time limit for each store operation
  required: false                              # true exits with status 2 if the store is unavailable at startup
  migrate: auto                                # auto | never
  cache: { size: 64MiB, max_age: 2s }          # response cache; size 0 disables it, and max_age limits stale replays
  encryption_key_file:                         # encrypts headers and bodies; one KEYID:BASE64 (32 bytes) per line

upstreams:                                     # required; at least one
  payments:
    servers: [http://127.0.0.1:9000]           # also https://HOST[:PORT] or unix:/run/app.sock
    balance: round_robin                       # round_robin | least_requests
    timeouts:
      connect: 2s
      response: 30s                            # time from the end of the request to the response headers
      idle: 60s                                # time before an idle pooled connection is closed
    pool: { max_connections: 256 }             # per process
    # health: { path: /healthz, interval: 5s, unhealthy_after: 3, healthy_after: 2 }  # path is required
    ejection: { failures: 3, time: 10s }       # set failures to 0 to disable ejection
    tls: { ca: , server_name: , certificate: , private_key: , verify: true }  # for https:// servers

policies:                                      # named policies that routes can share; these two are examples
  money: { preset: ietf, ttl: 72h }
  partner-webhooks: { preset: webhook, store_down: pass }

routes:                                        # required; the first matching route is used
  - name: create-payment                       # required; used in logs, metrics and the scope
    match:                                     # required; an omitted condition matches every request
      host: api.example.com                    # or "*.example.com"; without a port
      methods: [POST]
      path: /v1/payments                       # /exact, /prefix/**, /v1/orders/{id}/refunds
    upstream: payments                         # required
    host: preserve                             # Host header for the upstream: preserve | upstream | a host name
    # headers: { request: { set: { X-From: edge }, remove: [Cookie] }, response: { remove: [Server] } }
    upgrade: false                             # true allows WebSocket and other upgrades; conflicts with an active policy
    retries: 0                                 # retries of safe requests that got no response; at most 10
    # cors: { allow_origins: ["https://shop.example"], allow_headers: [], expose_headers: [], allow_credentials: false, max_age: 10m }
    # authorize: { url: "http://127.0.0.1:9100/check", headers: [Authorization], forward: [X-User], timeout: 5s }
    # jwt: { keys: [/etc/oncegate/jwks.json], issuer: me, audience: [me], algorithms: [RS256], header: Authorization }
    idempotency:                               # omit this block for a pass-through route
      policy: money                            # inherits settings from a named policy; no default
      # preset: ietf                           # stripe-v1, stripe-v2, brandur, toss, aws-client-token, webhook, cloudevents
      mode: enforce                            # enforce | shadow | off
      key:
        from: header:Idempotency-Key           # query:N, json:/pointer, form:N, { any: [...] }, { all: [...] }
        required: true                         # true | false | the date on which the key becomes required
        syntax: string                         # string | bare | any
        min_length: 1
        max_length: 255
        pattern:                               # RE2; the whole key must match
        ignore_uuid_case: false                # true compares UUID keys case-insensitively
        reject_personal_data: false            # true rejects keys with an e-mail address, card number or national ID
      scope: [route, header:Authorization]     # required, no default; also jwt:CLAIM, auth:NAME
      fingerprint:                             # or: fingerprint: off
        include: [method, path, query, "header:Content-Type?", body]  # also json:/pointer
        body: bytes                            # bytes | json | form
        ignore: []                             # JSON Pointers to exclude; requires body: json
        mismatch_status: 422                   # 422 | 400 | 409
      in_flight:
        action: reject                         # reject | wait
        # wait: 5s                             # requires action: wait
        # waiters: 100                         # maximum per key and process; requires action: wait
        retry_after: 1s
      lease: 60s
      unknown_outcome: hold                    # hold | ask | retry | fail
      # ask: { get: "/payments/by-key/{key}", done: 200, not_done: 404, not_done_after: 60s }  # for outcome probes
      record:
        free_statuses: [307, 308, 401, 403, 407, 408, 409, 421, 423, 425, 429, 503]
        unknown_statuses: [502, 504]
        upstream_decides: false
        body_limit: 64MiB
        exclude_headers: []
        respect_no_store: false
        accept_encoding: as-is                 # as-is | identity
      replay:
        mode: stored                           # stored | refresh
        marker: Idempotent-Replayed            # header added to replays; "" disables it
        date: original                         # original | now
        exclude_headers: []
      # ttl: 24h                               # this route inherits 72h from the named policy
      after_ttl: execute                       # execute | reject (needs a tombstone)
      tombstone: 0s
      store_down: reject                       # reject | pass
      errors: problem                          # or { key-missing: { content_type: application/json, body: '{"error": "{code}"}' } }
      documentation:                           # URL; defaults to the built-in policy page
      suspect_window: 0s
      expose_token: false
      # completer: { after: 60s, attempts: 5, backoff: 5s..5m }  # requires unknown_outcome: retry
      delivery: sync                           # sync | async (acknowledge first, then deliver with retries)
      # accepted: { status: 202, content_type: application/json, body: "{}" }  # requires delivery: async
      # order: { entity: json:/data/id, sequence: json:/created }  # requires delivery: async
      status_endpoint: false                   # true lets clients query the status of a key

  - name: everything-else
    match: { path: /** }
    upstream: payments

log:
  level: info                                  # error log level: debug | info | warning | error
  format: json                                 # json | text
  access: true                                 # false disables the access log
  keys: hash                                   # plain shows idempotency keys in the access log
  hash_key_file:                               # secret for hashing keys in logs; defaults to a secret in the store
  file:                                        # access log path; defaults to standard output
  slow:                                        # logs requests slower than this (such as 5s) with their trace ID

# tracing: { otlp: "http://127.0.0.1:4318", sample: 1.0 }  # an incoming traceparent header overrides sample
