{{- if .Values.networkPolicy.enabled }}
# Egress is not restricted, because the destinations depend on the proxy's configuration.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "oncegate.fullname" . | quote }}
  labels:
    {{- include "oncegate.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "oncegate.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - protocol: TCP
          port: http
        {{- if .Values.service.tlsPort }}
        - protocol: TCP
          port: https
        {{- end }}
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ include "oncegate.text" .Values.networkPolicy.monitoringNamespace | quote }}
      ports:
        - protocol: TCP
          port: admin
{{- end }}
