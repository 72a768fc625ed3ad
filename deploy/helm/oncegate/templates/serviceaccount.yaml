{{- if include "oncegate.createsServiceAccount" . -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "oncegate.serviceAccountName" . | quote }}
  labels:
    {{- include "oncegate.labels" . | nindent 4 }}
  {{- with (.Values.serviceAccount).annotations }}
  annotations: {{ include "oncegate.stringMap" . }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
