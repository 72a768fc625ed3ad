# Allows ingress to the HTTP port from anywhere and to the admin port from the monitoring namespace. Allows egress to
# DNS, the store and the upstreams.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: oncegate
  labels: { app.kubernetes.io/name: oncegate }
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: oncegate }
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{ protocol: TCP, port: http }]
    - from:
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: monitoring }
      ports: [{ protocol: TCP, port: admin }]
  # List pod ports, not Service ports, because most network plugins apply policies after address translation. For a
  # Service with `port: 80, targetPort: 8080`, use 80 in oncegate.yaml and 8080 here. If your plugin applies policies
  # before translation, list both.
  egress:
    # DNS. On OpenShift, the DNS pods listen on port 5353 instead.
    - ports: [{ protocol: UDP, port: 53 }, { protocol: TCP, port: 53 }]
    # PostgreSQL or its connection pooler.
    - ports: [{ protocol: TCP, port: 5432 }]
    # The upstreams. If you configure `authorize`, `jwt` or `tracing`, add the ports of those services.
    - ports: [{ protocol: TCP, port: 9000 }]
