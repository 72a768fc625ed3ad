{{/* Returns the name of the objects. The selector and the schema must not depend on it, because it can change. */}}
{{- define "oncegate.fullname" -}}
{{- include "oncegate.text" .Values.fullnameOverride | default .Release.Name | trunc 63 | trimAll "-" }}
{{- end }}

{{/* Returns "true" or an empty string. After `helm upgrade --reuse-values`, serviceAccount.create can be missing. */}}
{{- define "oncegate.createsServiceAccount" -}}
{{- if dig "create" true (.Values.serviceAccount | default dict) }}true{{ end }}
{{- end }}

{{- define "oncegate.serviceAccountName" -}}
{{- $default := "default" }}
{{- if include "oncegate.createsServiceAccount" . }}
  {{- $default = include "oncegate.fullname" . }}
{{- end }}
{{- include "oncegate.text" (.Values.serviceAccount).name | default $default }}
{{- end }}

{{- define "oncegate.selector" -}}
app.kubernetes.io/name: oncegate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/*
Returns the PostgreSQL schema name. The result for an existing release must never change, because the release would
lose its records and execute retries again.

The default is NAMESPACE__RELEASE. If the program or PostgreSQL would reject that name, a shortened name with a hash
is used. The shortened name never contains "__", so it cannot equal the default name of another release.
*/}}
{{- define "oncegate.schema" -}}
{{- $name := printf "%s__%s" .Release.Namespace .Release.Name | replace "-" "_" }}
{{- if .Values.schema }}
  {{- .Values.schema }}
{{- else if or (not (regexMatch "^[a-z][a-z0-9_]{0,62}$" $name)) (hasPrefix "pg_" $name) }}
  {{- $hash := printf "%s/%s" .Release.Namespace .Release.Name | sha256sum | trunc 20 }}
  {{- regexReplaceAll "[^a-z0-9]+" (printf "og_%s_%s" (trunc 39 $name) $hash) "_" }}
{{- else if and (contains "--" .Release.Name) (contains "${ONCEGATE_SCHEMA" .Values.config) }}
  {{- /* Release b--c in namespace a would share its schema with release c in namespace a--b. */}}
  {{- $hint := printf "To keep the records of an existing release, use --set schema=%s" $name }}
  {{- fail (printf "schema must be set when the release name contains \"--\". %s" $hint) }}
{{- else }}
  {{- $name }}
{{- end }}
{{- end }}

{{- define "oncegate.ownLabels" -}}
{{ include "oncegate.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service | quote }}
{{- end }}

{{/* Returns an object's labels. The chart's own labels take precedence, because the selectors depend on them. */}}
{{- define "oncegate.labels" -}}
{{- $common := include "oncegate.stringMap" .Values.commonLabels | fromJson }}
{{- include "oncegate.ownLabels" . | fromYaml | mergeOverwrite $common | toYaml }}
{{- end }}

{{- define "oncegate.podLabels" -}}
{{- $common := include "oncegate.stringMap" .Values.commonLabels | fromJson }}
{{- $pod := include "oncegate.stringMap" .Values.podLabels | fromJson }}
{{- include "oncegate.ownLabels" . | fromYaml | mergeOverwrite $common $pod | toYaml }}
{{- end }}
