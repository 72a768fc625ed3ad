# Default values. Before installing the chart, create the Secret named by `secretName` with the keys admin-token,
# store-url and, for Prometheus, metrics-token (see deploy/docs/how-to/kubernetes.md).

# The name of the Deployment, the Service and the other objects. The default is the release name. This value does not
# affect `schema`.
fullnameOverride: ""

image:
  repository: oncegate
  # Defaults to the chart's appVersion. Quote numeric tags, because YAML reads 1.10 as 1.1.
  tag: ""
  # Pins the image, in the form sha256:HEX. If it is set, the tag is ignored.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

secretName: oncegate

# The PostgreSQL schema for the records, available to the configuration as ${ONCEGATE_SCHEMA}. The default is derived
# from the namespace and the release name, for example payments__oncegate (see deploy/docs/how-to/kubernetes.md).
# Warning: releases that share a schema replay each other's responses. A release whose schema changes loses its records.
schema: ""

# The complete Oncegate configuration. To load it from a file, use --set-file config=oncegate.yaml.
# The chart depends on the listener, admin and store settings below and rejects a configuration that omits them.
config: |
  server:
    listeners:
      - bind: 0.0.0.0:8080
    threads: 2
  admin:
    bind: 0.0.0.0:9901
    token_file: /run/secrets/oncegate/admin-token
    tokens:
      prometheus: { role: metrics, file: /run/secrets/oncegate/metrics-token, optional: true }
  store:
    url_file: /run/secrets/oncegate/store-url
    schema: ${ONCEGATE_SCHEMA}
  upstreams:
    app:
      servers: ["http://app:9000"]
  routes:
    - name: api
      match: { methods: [POST, PUT, PATCH, DELETE], path: /** }
      upstream: app
      idempotency: { preset: lenient, scope: [route, "caller?"] }
    - name: everything-else
      match: { path: /** }
      upstream: app

# This value must be greater than server.timeouts.drain (65s by default) plus the preStop delay of 5 seconds.
terminationGracePeriodSeconds: 75

service:
  type: ClusterIP
  port: 80
  # Exposes HTTPS on this port, for example 443. The configuration must then have a TLS listener on 0.0.0.0:8443.
  tlsPort: null
  annotations: {}

serviceAccount:
  # Set this value to false to use an existing service account.
  create: true
  # Defaults to the name of the Deployment, or to "default" if create is false.
  name: ""
  annotations: {}

autoscaling:
  enabled: true
  minReplicas: 2
  # Four busy pods need up to 80 database connections during a rolling update, and lightly loaded ones far fewer.
  # Before you raise this value, see deploy/docs/how-to/capacity.md#database-connections.
  maxReplicas: 4
  averageUtilization: 70
# Applies only if autoscaling is disabled.
replicas: 2

networkPolicy:
  enabled: true
  # Pods in this namespace may connect to the admin port to scrape metrics.
  monitoringNamespace: monitoring

resources:
  requests: { cpu: 500m, memory: 256Mi }
  # The default of server.limits.memory is 3/4 of this limit.
  limits: { memory: 1Gi }

# Helm merges your values with these defaults. To remove a field such as runAsUser, set that field to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  # This group can read the mounted Secrets.
  fsGroup: 10001
  seccompProfile: { type: RuntimeDefault }
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }

# Additional volumes, for example for a TLS certificate or a database CA. The chart uses the volume names config,
# secrets and scratch.
extraVolumes: []
extraVolumeMounts: []
# Additional entries for the container's env and envFrom. The configuration can read a variable as ${NAME}.
extraEnv: []
extraEnvFrom: []

# Additional containers, which the chart copies into the pod unchanged. If Oncegate depends on a container, such as a
# database proxy, list it in initContainers with restartPolicy: Always, so that it runs until Oncegate has drained.
initContainers: []
extraContainers: []

# The chart adds commonLabels to every object, including the pods. Neither value can replace the chart's own labels.
commonLabels: {}
podLabels: {}
deploymentAnnotations: {}
podAnnotations: {}

nodeSelector: {}
tolerations: []
affinity: {}
# A constraint without a labelSelector applies to the pods of this release.
topologySpreadConstraints: []
priorityClassName: ""
