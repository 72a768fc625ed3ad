# The overlay generates the ConfigMap. You must create the Secret `oncegate` with the keys admin-token, store-url
# and, for Prometheus, metrics-token.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: oncegate
  labels: { app.kubernetes.io/name: oncegate }
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: oncegate }
  strategy:
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
  template:
    metadata:
      labels: { app.kubernetes.io/name: oncegate }
    spec:
      serviceAccountName: oncegate
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Must exceed the preStop delay (5s) plus server.timeouts.drain (65s by default).
      terminationGracePeriodSeconds: 75
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: oncegate
          image: oncegate:1.7.0
          args: [serve, -c, /etc/oncegate/oncegate.yaml]
          env:
            # `oncegate keys` reads the admin token from this file.
            - { name: ONCEGATE_TOKEN_FILE, value: /run/secrets/oncegate/admin-token }
          ports:
            - { name: http, containerPort: 8080 }
            - { name: admin, containerPort: 9901 }
          # The startup probe checks the store, so a rollout with an incorrect store URL cannot replace working pods.
          # The other probes check only the process, so pass-through routes remain available during a store outage.
          startupProbe:
            httpGet: { path: /readyz, port: admin }
            periodSeconds: 2
            failureThreshold: 60
          readinessProbe:
            httpGet: { path: /healthz, port: admin }
            periodSeconds: 5
          livenessProbe:
            httpGet: { path: /healthz, port: admin }
            periodSeconds: 10
            timeoutSeconds: 5
          lifecycle:
            # SIGTERM closes the listeners, so delay it until every node has removed the pod from the Service endpoints.
            preStop:
              sleep: { seconds: 5 }
          resources:
            requests: { cpu: 500m, memory: 256Mi }
            # The default of server.limits.memory is 3/4 of this limit.
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: config, mountPath: /etc/oncegate, readOnly: true }
            - { name: secrets, mountPath: /run/secrets/oncegate, readOnly: true }
            - { name: scratch, mountPath: /var/lib/oncegate }
      volumes:
        - name: config
          configMap: { name: oncegate }
        - name: secrets
          secret: { secretName: oncegate, defaultMode: 0440 }
        # Temporary files for large bodies. With `medium: Memory`, they would count towards the memory limit.
        - name: scratch
          emptyDir: { sizeLimit: 4Gi }
