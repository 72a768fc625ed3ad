# The proxy does not use the Kubernetes API, so no token is mounted.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: oncegate
  labels: { app.kubernetes.io/name: oncegate }
automountServiceAccountToken: false
