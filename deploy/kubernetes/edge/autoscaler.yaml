# Scales on CPU utilisation.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: oncegate
  labels: { app.kubernetes.io/name: oncegate }
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: oncegate }
  minReplicas: 2
  # Four busy pods need up to 80 database connections during a rolling update, and lightly loaded ones far fewer.
  # Before you raise this value, see deploy/docs/how-to/capacity.md#database-connections.
  maxReplicas: 4
  metrics:
    - type: Resource
      resource: { name: cpu, target: { type: Utilization, averageUtilization: 70 } }
  behavior:
    scaleDown: { stabilizationWindowSeconds: 300 }
