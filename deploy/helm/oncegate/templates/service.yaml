apiVersion: v1
kind: Service
metadata:
  name: {{ include "oncegate.fullname" . | quote }}
  labels:
    {{- include "oncegate.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{ include "oncegate.stringMap" . }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "oncegate.selector" . | nindent 4 }}
  ports:
    - name: http
      port: {{ .Values.service.port }}
      targetPort: http
    {{- if .Values.service.tlsPort }}
    {{- if eq (int .Values.service.tlsPort) (int .Values.service.port) }}
    {{- fail "service.tlsPort must differ from service.port, which is the cleartext port" }}
    {{- end }}
    - name: https
      port: {{ .Values.service.tlsPort }}
      targetPort: https
    {{- end }}
