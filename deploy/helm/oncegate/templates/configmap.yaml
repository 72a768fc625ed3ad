apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "oncegate.fullname" . | quote }}
  labels:
    {{- include "oncegate.labels" . | nindent 4 }}
data:
  oncegate.yaml: |
    {{- include "oncegate.configuration" . | nindent 4 }}
