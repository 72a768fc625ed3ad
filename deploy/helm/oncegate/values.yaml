# Values of the chart. The Secret `secretName` must exist beforehand, with the keys admin-token and store-url (see deploy/docs/kubernetes.md).

image:
  repository: oncegate
  # Empty: the chart's appVersion. In quotes when it ends with a zero: 1.10 is the number 1.1.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

secretName: oncegate

# The PostgreSQL schema that the records lie in, for the configuration: ${ONCEGATE_SCHEMA}. Empty: made of the namespace's and the release's
# name, as in payments__oncegate. Danger: releases with one schema in one database share their keys, and get each other's answers; and a
# release that changes its schema has forgotten every key.
schema: ""

# The whole configuration. From a file of yours: --set-file config=oncegate.yaml
# The listener, admin and store are what the chart's pods, probes and Secret need: a configuration without these lines is refused.
config: |
  server:
    listeners:
      - bind: 0.0.0.0:8080
    threads: 2
    limits: { request_body: 16MiB, memory_body: 256KiB, connections: 10000, in_flight: 2000 }
    timeouts: { drain: 30s }
  admin:
    bind: 0.0.0.0:9901
    token_file: /run/secrets/oncegate/admin-token
  store:
    url_file: /run/secrets/oncegate/store-url
    schema: ${ONCEGATE_SCHEMA}
  upstreams:
    app:
      servers: ["http://app:9000"]
  routes:
    - name: api
      match: { methods: [POST, PATCH], path: /** }
      upstream: app
      idempotency:
        key: { syntax: any, required: false }
        scope: [route, "header:Authorization?"]
        # A request with a known key but different credentials gets 422, not the first caller's response.
        # Add any other header that the upstream uses to identify callers.
        fingerprint:
          include: [method, path, query, "header:Content-Type?", body, "header:Cookie?", "header:X-Api-Key?",
                    "header:Api-Key?", "header:ApiKey?", "header:X-Auth-Token?", "header:X-Access-Token?"]
        in_flight: { action: wait, wait: 5s }
    - name: everything-else
      match: { path: /** }
      upstream: app

# Seconds. Must be more than the five of preStop and server.timeouts.drain together.
terminationGracePeriodSeconds: 75

service:
  type: ClusterIP
  port: 80

autoscaling:
  enabled: true
  minReplicas: 2
  maxReplicas: 10
  averageUtilization: 70
# Without autoscaling.
replicas: 2

networkPolicy:
  enabled: true
  # The namespace from which metrics are read.
  monitoringNamespace: monitoring

resources:
  requests: { cpu: 500m, memory: 256Mi }
  limits: { memory: 1Gi }

podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
