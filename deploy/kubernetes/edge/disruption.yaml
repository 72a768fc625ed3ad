# Node drains may evict only one proxy pod at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: oncegate
  labels: { app.kubernetes.io/name: oncegate }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: oncegate }
