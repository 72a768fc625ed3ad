{{- define "oncegate.preStopSeconds" }}5{{ end }}

{{- define "oncegate.image" -}}
{{- include "oncegate.text" .Values.image.repository }}
{{- if .Values.image.digest -}}
  @{{ .Values.image.digest }}
{{- else -}}
  :{{ include "oncegate.text" .Values.image.tag | default .Chart.AppVersion }}
{{- end }}
{{- end }}

{{/* Returns a duration in seconds, rounded up. The argument is a list of the value and its default. */}}
{{- define "oncegate.seconds" -}}
{{- /* The search also finds the default in ${NAME:-60s}. */}}
{{- $duration := first . | toString | regexFind `\b[0-9]+(ms|s|m|h|d)\b` | default (last .) }}
{{- $unit := get (dict "ms" 1 "s" 1000 "m" 60000 "h" 3600000 "d" 86400000) (regexFind "[a-z]+" $duration) }}
{{- div (regexFind "[0-9]+" $duration | atoi | mul $unit | add 999) 1000 }}
{{- end }}

{{/* Returns server.timeouts.drain in seconds. As in the program, its default follows the response timeouts. */}}
{{- define "oncegate.drainSeconds" -}}
{{- $text := .Values.config }}
{{- range .Values.extraEnv }}
  {{- if regexMatch "^[0-9]+(ms|s|m|h|d)?$" (toString .value) }}
    {{- $reference := printf `\$\{%s(:-[^}]*)?\}` (toString .name | regexQuoteMeta) }}
    {{- $text = regexReplaceAllLiteral $reference $text (toString .value) }}
  {{- end }}
{{- end }}
{{- $config := fromYaml $text }}
{{- $default := 30 }}
{{- range $config.routes }}
  {{- $upstream := get ($config.upstreams | default dict) (toString .upstream) | default dict }}
  {{- $response := (.timeouts).response | default ($upstream.timeouts).response }}
  {{- $default = include "oncegate.seconds" (list $response "60s") | add 5 | max $default }}
{{- end }}
{{- include "oncegate.seconds" (list (($config.server).timeouts).drain (printf "%ds" $default)) }}
{{- end }}

{{/* Returns terminationGracePeriodSeconds, or fails if Kubernetes would kill a pod that is still draining. */}}
{{- define "oncegate.gracePeriod" -}}
{{- $required := add (include "oncegate.preStopSeconds" .) (include "oncegate.drainSeconds" .) }}
{{- $seconds := int64 .Values.terminationGracePeriodSeconds }}
{{- if le $seconds $required }}
  {{- $reason := "the preStop delay plus server.timeouts.drain, whose default follows timeouts.response" }}
  {{- fail (printf "terminationGracePeriodSeconds must be greater than %d (%s)" $required $reason) }}
{{- end }}
{{- $seconds }}
{{- end }}

{{/*
Returns the Deployment's spec.replicas, or an empty string if the field must be omitted.

An autoscaled Deployment normally omits the field. However, Kubernetes resets the count to 1 when an upgrade removes
the field, so the chart renders the current count while Helm manages the field. With server-side apply, managedFields
identifies the manager. With client-side apply, an annotation records that the previous manifest had the field.
*/}}
{{- define "oncegate.replicas" -}}
{{- if not .Values.autoscaling.enabled }}
  {{- int64 .Values.replicas }}
{{- else }}
  {{- $name := include "oncegate.fullname" . }}
  {{- with lookup "apps/v1" "Deployment" .Release.Namespace $name }}
    {{- $managed := dig "metadata" "annotations" "oncegate/manages-replicas" "" . }}
    {{- range .metadata.managedFields }}
      {{- if and (eq .operation "Apply") (hasPrefix "helm" .manager) }}
        {{- $managed = hasKey (dig "fieldsV1" "f:spec" dict .) "f:replicas" }}
      {{- end }}
    {{- end }}
    {{- if not (lookup "autoscaling/v2" "HorizontalPodAutoscaler" $.Release.Namespace $name) }}
      {{- /* This upgrade enables autoscaling. An autoscaler ignores a Deployment that has no replicas. */}}
      {{- .spec.replicas | default $.Values.autoscaling.minReplicas | int64 }}
    {{- else if $managed }}
      {{- int64 .spec.replicas }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
