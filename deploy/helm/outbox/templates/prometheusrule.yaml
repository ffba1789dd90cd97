{{- if .Values.prometheusRule.enabled }}
{{- /* The file is a symbolic link, which `helm package` resolves. It has Prometheus templates, so never use `tpl`. */}}
{{- $rules := .Files.Get "files/rules.yaml" }}
{{- if not (fromYaml $rules).groups }}
{{- fail "the chart's files/rules.yaml has no alert rules, probably because its symbolic link was lost: replace it with a copy of deploy/prometheus/rules.yaml" }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "outbox.name" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (include "outbox.labels" . | fromYaml) .Values.prometheusRule.labels | toYaml | nindent 4 }}
spec: {{- $rules | nindent 2 }}
{{- end }}
