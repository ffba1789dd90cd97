{{/* The name of the resources. It leaves room for the suffix "-migrate" within 63 characters. */}}
{{- define "outbox.name" -}}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) (contains .Chart.Name .Release.Name) -}}
{{- $name | trunc 55 | trimSuffix "-" -}}
{{- end -}}

{{- define "outbox.serviceAccountName" -}}
{{- .Values.serviceAccount.name | default (ternary (include "outbox.name" .) "default" .Values.serviceAccount.create) -}}
{{- end -}}

{{- define "outbox.labels" -}}
app.kubernetes.io/name: {{ .Chart.Name | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* Selects the pods of a shard's relays, but not its migration Job. With an empty .shard, it selects all relays. */}}
{{- define "outbox.relayLabels" -}}
{{- include "outbox.shardLabels" (dict "root" .root "shard" .shard "component" "relay") -}}
{{- end -}}
