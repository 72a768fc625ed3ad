{{/* Formats a scalar as a string. toString would format a large number from a values file as 2.0261219e+07. */}}
{{- define "oncegate.text" -}}
{{- if kindIs "string" . }}{{ . }}{{ else if not (kindIs "invalid" .) }}{{ toJson . }}{{ end }}
{{- end }}

{{/* Renders a map of labels or annotations as JSON with string values. Null entries are omitted. */}}
{{- define "oncegate.stringMap" -}}
{{- $result := dict }}
{{- range $key, $value := . }}
  {{- if not (kindIs "invalid" $value) }}
    {{- $_ := set $result $key (include "oncegate.text" $value) }}
  {{- end }}
{{- end }}
{{- toJson $result }}
{{- end }}

{{/*
Renders affinity, tolerations, topologySpreadConstraints, imagePullSecrets, env or envFrom as JSON. Kubernetes requires
every scalar in these fields to be a string, except those in $nonStrings.
*/}}
{{- define "oncegate.podField" -}}
{{- $nonStrings := list "weight" "tolerationSeconds" "optional" "maxSkew" "minDomains" }}
{{- $items := list }}
{{- if kindIs "map" . }}
  {{- range $key, $value := . }}
    {{- $json := toJson $value }}
    {{- if eq $key "matchLabels" }}
      {{- $json = include "oncegate.stringMap" $value }}
    {{- else if not (or (has $key $nonStrings) (kindIs "invalid" $value)) }}
      {{- $json = include "oncegate.podField" $value }}
    {{- end }}
    {{- $items = append $items (printf "%s: %s" (toJson $key) $json) }}
  {{- end }}
  {{- printf "{%s}" (join ", " $items) }}
{{- else if kindIs "slice" . }}
  {{- range . }}
    {{- $items = append $items (include "oncegate.podField" .) }}
  {{- end }}
  {{- printf "[%s]" (join ", " $items) }}
{{- else }}
  {{- include "oncegate.text" . | toJson }}
{{- end }}
{{- end }}
