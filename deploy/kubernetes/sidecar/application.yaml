# Adds the application to the proxy's pod. The application listens on loopback, so clients cannot bypass the proxy.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: oncegate
spec:
  # Before you raise this value, see deploy/docs/how-to/capacity.md#database-connections.
  replicas: 2
  template:
    spec:
      # Covers the application's preStop delay (70s) plus 20s for its own shutdown.
      terminationGracePeriodSeconds: 90
      containers:
        # Replace this demo API with your application.
        - name: application
          image: oncegate:1.7.0
          args: [demo-upstream, --bind, "127.0.0.1:9000"]
          # The probe goes through the proxy, because the kubelet cannot reach the pod's loopback interface.
          readinessProbe:
            httpGet: { path: /healthz, port: 8080 }
            periodSeconds: 5
          lifecycle:
            # Kubernetes stops a pod's containers concurrently. The application must keep running during the proxy's
            # preStop delay (5s) and drain (65s), because an interrupted request has an unknown outcome.
            preStop:
              sleep: { seconds: 70 }
          resources:
            requests: { cpu: 100m, memory: 64Mi }
            limits: { memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
