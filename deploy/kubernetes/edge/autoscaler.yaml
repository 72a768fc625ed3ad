# Scales on CPU utilisation. Each pod opens PostgreSQL connections, so maxReplicas also limits their total number.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: oncegate
  labels: { app.kubernetes.io/name: oncegate }
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: oncegate }
  minReplicas: 2
  maxReplicas: 10
  metrics:
    - type: Resource
      resource: { name: cpu, target: { type: Utilization, averageUtilization: 70 } }
  behavior:
    scaleDown: { stabilizationWindowSeconds: 300 }
