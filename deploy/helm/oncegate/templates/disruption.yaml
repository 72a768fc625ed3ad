apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "oncegate.fullname" . | quote }}
  labels:
    {{- include "oncegate.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "oncegate.selector" . | nindent 6 }}
