{{/*
Lists the shards as YAML, with their defaults filled in. Without `shards`, the list has one shard without a name.

  name              the value of store.name
  resourceName      the name of the Deployment and the Service
  secret            the Secret that is mounted at /run/secrets/outbox
  urlFrom           the Secret and key of the database URL
  migrationUrlFrom  the same for the migration Job, if it has a more privileged role
*/}}
{{- define "outbox.shards" -}}
{{- range .Values.shards | default (list dict) }}
{{- $url := .urlFrom | default dict }}
{{- $migrationUrl := .migrationUrlFrom | default dict }}
- name: {{ .name | default "" | quote }}
  resourceName: {{ list (include "outbox.name" $) .name | compact | join "-" | quote }}
  secret: {{ $.Values.existingSecret | default $url.secret | quote }}
  urlFrom:
    secret: {{ $url.secret | default $.Values.existingSecret | quote }}
    key: {{ $url.key | default "store-url" | quote }}
  {{- with $migrationUrl.secret | default $.Values.migration.existingSecret }}
  migrationUrlFrom:
    secret: {{ quote . }}
    key: {{ $migrationUrl.key | default "store-url" | quote }}
  {{- end }}
{{- end }}
{{- end -}}

{{/* The labels of one shard's resources. Parameters: root, shard, and optionally the component of a pod. */}}
{{- define "outbox.shardLabels" -}}
{{ include "outbox.labels" .root }}
{{- with .component }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- with .shard.name }}
outbox/shard: {{ quote . }}
{{- end }}
{{- end -}}

{{/* Renders one line for each problem with `shards`. */}}
{{- define "outbox.shardProblems" -}}
{{- if .Values.shards }}
{{- if (.Values.config.store).name }}
config.store.name cannot be set together with shards, because each shard's name is its store.name: remove it
{{- end }}
{{- range .Values.extraEnv }}
{{- if eq .name "OUTBOX_STORE__NAME" }}
OUTBOX_STORE__NAME in extraEnv cannot be set together with shards, because each shard's name is its store.name: remove it
{{- end }}
{{- end }}

{{- /* A Job's name has at most 63 characters, and is NAME-SHARD-migrate. */}}
{{- $maxNameLength := sub 63 (len (printf "%s--migrate" (include "outbox.name" .))) | max 0 }}
{{- $pathsByName := dict }}
{{- $pathsByUrl := dict }}
{{- range $index, $shard := include "outbox.shards" . | fromYamlArray }}
{{- $path := printf "shards[%d]" $index }}
{{- $given := index $.Values.shards $index }}

{{- if not (regexMatch "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$" .name) }}
{{ $path }}.name {{ quote .name }} cannot be part of a Kubernetes name: use lowercase letters, digits and hyphens, and start and end with a letter or digit, as in "eu-1"
{{- else if gt (len .name) $maxNameLength }}
{{ $path }}.name {{ quote .name }} makes the Job name {{ .resourceName }}-migrate longer than 63 characters: use at most {{ $maxNameLength }} characters, or a shorter release name
{{- else if hasKey $pathsByName .name }}
{{ $path }}.name {{ quote .name }} is also the name of {{ get $pathsByName .name }}: give each shard its own name
{{- end }}
{{- $_ := set $pathsByName .name $path }}

{{- if not (and $given.urlFrom .urlFrom.secret) }}
{{ $path }} has no database URL: set its urlFrom.secret to a Secret with the URL in the key store-url, or set existingSecret and the shard's urlFrom.key
{{- end }}
{{- if $.Values.migration.enabled }}
{{- if and .migrationUrlFrom (not $given.migrationUrlFrom) }}
{{ $path }} has no migration URL, although migration.existingSecret is set: set its migrationUrlFrom.key to a key of that Secret, or its migrationUrlFrom.secret to another Secret
{{- else if and $given.migrationUrlFrom (not .migrationUrlFrom) }}
{{ $path }}.migrationUrlFrom names no Secret: set its secret, or set migration.existingSecret
{{- end }}
{{- end }}

{{- /* Two shards with one URL would deliver a database's events under two names, or leave a database unmigrated. */}}
{{- range $field := list "urlFrom" "migrationUrlFrom" }}
{{- $url := get $shard $field }}
{{- if and (get $given $field) $url $url.secret }}
{{- $source := printf "the key %s of the Secret %s" $url.key $url.secret }}
{{- if ne (get $pathsByUrl $source | default $path) $path }}
{{ $path }}.{{ $field }} refers to {{ $source }}, which {{ get $pathsByUrl $source }} also uses: give each shard its own Secret or key
{{- end }}
{{- $_ := set $pathsByUrl $source $path }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end -}}
