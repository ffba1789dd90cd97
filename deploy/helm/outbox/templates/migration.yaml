{{- /*
Hooks run before Helm creates or updates the release's other resources. Each shard's Job therefore gets its own
ConfigMap, and the Jobs share a service account. These are hooks with a lower weight. Helm deletes all the hooks after
the Jobs have succeeded.
*/}}
{{- if .Values.migration.enabled }}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $earlyHook := merge (dict "helm.sh/hook-weight" "-1") $hook }}
{{- $account := .Values.migration.serviceAccountName | default (include "outbox.serviceAccountName" .) }}
{{- if and .Values.serviceAccount.create (not .Values.migration.serviceAccountName) }}
{{- $account = printf "%s-migrate" $account }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ quote $account }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "outbox.labels" . | nindent 4 }}
  annotations: {{- merge (deepCopy $earlyHook) .Values.serviceAccount.annotations | toYaml | nindent 4 }}
{{- end }}
{{- range $shard := include "outbox.shards" . | fromYamlArray }}
{{- $scope := dict "root" $ "shard" $shard }}
{{- $name := printf "%s-migrate" $shard.resourceName }}
{{- $config := deepCopy $.Values.config }}
{{- /* The relays' password command would replace the password of the privileged role. */}}
{{- if or $shard.migrationUrlFrom $.Values.migration.passwordCommand }}
{{- $store := set ($config.store | default dict) "password_command" ($.Values.migration.passwordCommand | default nil) }}
{{- $config = set $config "store" $store }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "outbox.shardLabels" $scope | nindent 4 }}
  annotations: {{- toYaml $earlyHook | nindent 4 }}
data:
  outbox.toml: |
    {{- include "outbox.config" $config | nindent 4 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ quote $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "outbox.shardLabels" $scope | nindent 4 }}
  annotations: {{- toYaml $hook | nindent 4 }}
spec:
  backoffLimit: 2
  template:
    metadata:
      {{- $labels := include "outbox.shardLabels" (merge (dict "component" "migration") $scope) | fromYaml }}
      labels: {{- merge $labels $.Values.podLabels | toYaml | nindent 8 }}
      {{- with $.Values.migration.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ quote $account }}
      {{- include "outbox.pod" (dict "root" $ "shard" $shard "configMap" $name "args" (list "migrate" "up" "--check-config") "migrationUrlFrom" $shard.migrationUrlFrom) | nindent 6 }}
{{- end }}
{{- end }}
