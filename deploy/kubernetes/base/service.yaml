# The Service for client traffic. It does not expose the admin port.
apiVersion: v1
kind: Service
metadata:
  name: oncegate
  labels: { app.kubernetes.io/name: oncegate }
spec:
  selector: { app.kubernetes.io/name: oncegate }
  ports:
    - { name: http, port: 80, targetPort: http }
