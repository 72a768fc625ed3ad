# Every key there is. Values are the defaults unless a comment says otherwise; what has none is commented out, with an
# example. Meaning, ranges and dangers of each key: README.md beside this file.
#
# Durations: 200ms, 30s, 5m, 24h, 15d. Sizes: 512B, 64KiB, 10MiB. ${NAME} and ${NAME:-default} come from the environment.
# Unknown keys are errors. Check a file with: oncegate check -c FILE

server:
  listeners:                                   # required; at least one
    - bind: 0.0.0.0:8080                       # ADDRESS:PORT; "[::]:8080" for IPv6, ":8080" for every address
      proxy_protocol: false                    # true: each connection begins with a PROXY header, v1 or v2
    # - bind: 0.0.0.0:8443
    #   tls:                                   # none; the files must be there
    #     certificate: /etc/oncegate/tls.crt   # a list of such blocks serves several names
    #     private_key: /etc/oncegate/tls.key
    #     client_ca: /etc/oncegate/clients.crt
    #     client_auth: required                # none | optional | required; none is the default
  threads: 0                                   # 0: one per core
  trusted_proxies: []                          # [10.0.0.0/8, "fd00::/8"]: proxies whose word on the client counts
  limits:
    request_head: 64KiB                        # longer: 431
    request_body: 64MiB                        # longer: 413
    memory_body: 1MiB                          # of one request; what is longer goes to a temporary file
    spool: 1GiB                                # total size of those temporary files; at least request_body
    connections: 10000                         # of clients at a time
    in_flight: 10000                           # requests at a time; more: 503
  timeouts:
    head: 10s                                  # for a whole request head to arrive
    body_idle: 30s                             # between two pieces of a body, either way
    keep_alive: 75s                            # between two requests of a connection
    write_idle: 30s                            # for a client that does not read
    drain: 30s                                 # how long a stopping process lets requests finish

admin:
  bind: 127.0.0.1:9901
  token_file:                                  # required when the bind is not loopback

store:
  url: sqlite:oncegate.db                      # or postgresql://user@h1,h2/db?target_session_attrs=read-write
  # url_file: /run/secrets/oncegate-store-url  # instead of url, when it holds a password
  schema: oncegate                             # PostgreSQL schema
  connections: 0                               # 0: chosen by the program
  timeout: 2s                                  # of one store operation
  required: false                              # true: exit 2 when the store is unreachable at start
  migrate: auto                                # auto | never
  cache: { size: 64MiB, max_age: 2s }          # replays from memory; max_age: how late a withdrawal may be heard of; size 0: none
  encryption_key_file:                         # lines KEYID:BASE64 of 32-byte keys: seals recorded headers and bodies

upstreams:                                     # required; at least one
  payments:
    servers: [http://127.0.0.1:9000]           # https://HOST[:PORT], unix:/run/app.sock; several: balanced
    balance: round_robin                       # round_robin | least_requests
    timeouts:
      connect: 2s
      response: 30s                            # from the last byte sent to the response's head
      idle: 60s                                # an unused pooled connection is closed after it
    pool: { max_connections: 256 }             # of this process
    # health: { path: /healthz, interval: 5s, unhealthy_after: 3, healthy_after: 2 }  # none; path has no default
    ejection: { failures: 3, time: 10s }       # failures: 0 leaves no server out
    tls: { ca: , server_name: , certificate: , private_key: , verify: true }  # of https:// servers

policies:                                      # named, for several routes; values here are examples
  money: { preset: ietf, ttl: 72h }
  partner-webhooks: { preset: webhook, store_down: pass }

routes:                                        # required; the first that matches is taken
  - name: create-payment                       # required; in logs, metrics and the scope
    match:                                     # required; what is left out matches anything
      host: api.example.com                    # or "*.example.com"; without a port
      methods: [POST]
      path: /v1/payments                       # /exact, /prefix/**, /v1/orders/{id}/refunds
    upstream: payments                         # required
    host: preserve                             # preserve | upstream | a name: the Host sent upstream
    # headers: { request: { set: { X-From: edge }, remove: [Cookie] }, response: { remove: [Server] } }  # none
    upgrade: false                             # true: WebSocket and the like; not beside a policy in force
    retries: 0                                 # to 10; of safe requests that got no answer
    # cors: { allow_origins: ["https://shop.example"], allow_headers: [], expose_headers: [], allow_credentials: false, max_age: 10m }
    # authorize: { url: "http://127.0.0.1:9100/check", headers: [Authorization], forward: [X-User], timeout: 5s }
    # jwt: { keys: [/etc/oncegate/jwks.json], issuer: me, audience: [me], algorithms: [RS256], header: Authorization }
    idempotency:                               # left out: a plain streaming proxy
      policy: money                            # starts from a named policy; no default
      # preset: ietf                           # stripe-v1, stripe-v2, brandur, toss, aws-client-token, webhook, cloudevents
      mode: enforce                            # enforce | shadow | off
      key:
        from: header:Idempotency-Key           # query:N, json:/pointer, form:N, { any: [...] }, { all: [...] }
        required: true                         # true | false | a date from which on it is
        syntax: string                         # string | bare | any
        min_length: 1
        max_length: 255
        pattern:                               # RE2; the whole key must match
        ignore_uuid_case: false                # true: a UUID in capitals is the same key
        reject_personal_data: false            # e-mail addresses, card and national id numbers
      scope: [route, header:Authorization]     # required, no default; also jwt:CLAIM, auth:NAME
      fingerprint:                             # or: fingerprint: off
        include: [method, path, query, "header:Content-Type?", body]  # also json:/pointer
        body: bytes                            # bytes | json | form
        ignore: []                             # JSON pointers, with body: json
        mismatch_status: 422                   # 422 | 400 | 409
      in_flight:
        action: reject                         # reject | wait
        # wait: 5s                             # with action: wait
        # waiters: 100                         # likewise: of one key in one process
        retry_after: 1s
      lease: 60s
      unknown_outcome: hold                    # hold | ask | retry | fail
      # ask: { get: "/payments/by-key/{key}", done: 200, not_done: 404, not_done_after: 60s }  # with unknown_outcome: ask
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
        marker: Idempotent-Replayed            # "" for none
        date: original                         # original | now
        exclude_headers: []
      # ttl: 24h                               # the named policy's 72h is in force here
      after_ttl: execute                       # execute | reject (needs a tombstone)
      tombstone: 0s
      store_down: reject                       # reject | pass
      errors: problem                          # or { key-missing: { content_type: application/json, body: '{"error": "{code}"}' } }
      documentation:                           # URL; blank: the built-in policy page
      suspect_window: 0s
      expose_token: false
      # completer: { after: 60s, attempts: 5, backoff: 5s..5m }  # none; with unknown_outcome: retry
      delivery: sync                           # sync | async: acknowledged at once, delivered with retries
      # accepted: { status: 202, content_type: application/json, body: "{}" }  # with delivery: async
      # order: { entity: json:/data/id, sequence: json:/created }  # likewise; none
      status_endpoint: false                   # true: clients may ask what became of a key

  - name: everything-else
    match: { path: /** }
    upstream: payments

log:
  level: info                                  # debug | info | warning | error: of the error log, on standard error
  format: json                                 # json | text
  access: true                                 # false disables the access log
  keys: hash                                   # plain shows idempotency keys in the access log
  hash_key_file:                               # a secret by which logs name keys; blank: the store has one for all its instances
  file:                                        # of the access log; blank: standard output
  slow:                                        # 5s: requests that take as long are named with their trace id; blank: none

# tracing: { otlp: "http://127.0.0.1:4318", sample: 1.0 }  # none; sample: share of the requests whose callers do not decide
