# The configuration, unless the chart's pods could not work with it.
{{- define "oncegate.configuration" -}}
{{- with (fromYaml .Values.config).Error }}
{{- fail (printf "config is not valid YAML; inside [...] or {...}, quote values that contain ? or a brace: %s" .) }}
{{- end }}
{{- if not (regexMatch "(?m)^[^#]*bind: *.?(0[.]0[.]0[.]0|.::.|[*])?:8080" .Values.config) }}
{{- fail "config: server.listeners needs bind: 0.0.0.0:8080, which the Service leads to" }}
{{- end }}
{{- if not (regexMatch "(?m)^[^#]*bind: *.?(0[.]0[.]0[.]0|.::.|[*])?:9901" .Values.config) }}
{{- fail "config: admin.bind must be 0.0.0.0:9901, where the probes ask, with token_file: /run/secrets/oncegate/admin-token" }}
{{- end }}
{{- if not (regexMatch "(?m)^[^#]*(url_file: |url: *.?postgres)" .Values.config) }}
{{- fail "config: store.url_file must be /run/secrets/oncegate/store-url: pods that do not share their records execute each other's retries" }}
{{- end }}
{{- if not (regexMatch "(?m)^[^#]*schema: " .Values.config) }}
{{- fail "config: store.schema must be ${ONCEGATE_SCHEMA}, or another of this release alone: releases with one schema share their keys" }}
{{- end }}
{{- .Values.config }}
{{- end }}
