{{- $replicas := include "oncegate.replicas" . -}}
{{- $annotations := include "oncegate.stringMap" .Values.deploymentAnnotations | fromJson -}}
{{- if $replicas }}{{ $_ := set $annotations "oncegate/manages-replicas" "true" }}{{ end -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "oncegate.fullname" . | quote }}
  labels:
    {{- include "oncegate.labels" . | nindent 4 }}
  {{- with $annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- if $replicas }}
  replicas: {{ $replicas }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "oncegate.selector" . | nindent 6 }}
  strategy:
    rollingUpdate:
      maxUnavailable: 0
      maxSurge: 1
  template:
    metadata:
      labels:
        {{- include "oncegate.podLabels" . | nindent 8 }}
      annotations:
        # The checksum triggers a rolling update when the configuration changes.
        checksum/config: {{ .Values.config | sha256sum | quote }}
        {{- with include "oncegate.stringMap" .Values.podAnnotations | fromJson }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "oncegate.serviceAccountName" . | quote }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ include "oncegate.gracePeriod" . }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ include "oncegate.podField" . }}
      {{- end }}
      securityContext: {{ toJson .Values.podSecurityContext }}
      {{- with .Values.initContainers }}
      initContainers: {{ toJson . }}
      {{- end }}
      containers:
        - name: oncegate
          image: {{ include "oncegate.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [serve, -c, /etc/oncegate/oncegate.yaml]
          env:
            - name: ONCEGATE_SCHEMA
              value: {{ include "oncegate.schema" . | quote }}
            # `oncegate keys` reads the admin token from this file.
            - name: ONCEGATE_TOKEN_FILE
              value: /run/secrets/oncegate/admin-token
            {{- range .Values.extraEnv }}
            {{- if has .name (list "ONCEGATE_SCHEMA" "ONCEGATE_TOKEN_FILE") }}
            {{- fail (printf "extraEnv must not contain %s, because the chart sets that variable" .name) }}
            {{- end }}
            - {{ include "oncegate.podField" . }}
            {{- end }}
          {{- with .Values.extraEnvFrom }}
          envFrom: {{ include "oncegate.podField" . }}
          {{- end }}
          ports:
            - name: http
              containerPort: 8080
            {{- if .Values.service.tlsPort }}
            - name: https
              containerPort: 8443
            {{- end }}
            - name: admin
              containerPort: 9901
          # Only the startup probe checks the store, so pass-through routes remain available during a store outage.
          startupProbe:
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 2
            failureThreshold: 60
          readinessProbe:
            httpGet:
              path: /healthz
              port: admin
            periodSeconds: 5
          livenessProbe:
            httpGet:
              path: /healthz
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
          lifecycle:
            # New connections arrive until every node has removed the pod from the Service endpoints.
            preStop:
              sleep:
                seconds: {{ include "oncegate.preStopSeconds" . }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{ toJson .Values.securityContext }}
          volumeMounts:
            - name: config
              mountPath: /etc/oncegate
              readOnly: true
            - name: secrets
              mountPath: /run/secrets/oncegate
              readOnly: true
            - name: scratch
              mountPath: /var/lib/oncegate
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        {{- range .Values.extraContainers }}
        - {{ toJson . }}
        {{- end }}
      {{- with include "oncegate.text" .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{ include "oncegate.stringMap" . }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{ include "oncegate.podField" . }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{ include "oncegate.podField" . }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      {{- $ownPods := dict "matchLabels" (include "oncegate.selector" $ | fromYaml) }}
      topologySpreadConstraints:
        {{- range . }}
        - {{ include "oncegate.podField" (set (deepCopy .) "labelSelector" (dig "labelSelector" $ownPods .)) }}
        {{- end }}
      {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ include "oncegate.fullname" . | quote }}
        - name: secrets
          secret:
            secretName: {{ include "oncegate.text" .Values.secretName | quote }}
            defaultMode: 0440
        - name: scratch
          emptyDir:
            sizeLimit: 4Gi
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
