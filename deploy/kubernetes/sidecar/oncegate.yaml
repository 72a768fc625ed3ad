# The sidecar configuration. A retry may reach a different pod than the original request, so the pods share a
# PostgreSQL store. SQLite would detect duplicates only within a single pod.
server:
  listeners:
    - bind: 0.0.0.0:8080
  threads: 1

admin:
  bind: 0.0.0.0:9901
  token_file: /run/secrets/oncegate/admin-token
  tokens:
    prometheus: { role: metrics, file: /run/secrets/oncegate/metrics-token, optional: true }

store:
  url_file: /run/secrets/oncegate/store-url
  # Use your application's name. Warning: applications that share a schema replay each other's responses.
  schema: application

upstreams:
  application:
    servers: [http://127.0.0.1:9000]

routes:
  - name: api
    match: { methods: [POST, PUT, PATCH, DELETE], path: /** }
    upstream: application
    idempotency: { preset: lenient }

  - name: everything-else
    match: { path: /** }
    upstream: application
