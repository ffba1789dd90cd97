{{/*
The part of the pod spec that the relays and the migration Job share. It ends inside the container, so that callers can
add container fields. Parameters: root, shard, configMap, args, and migrationUrlFrom, which replaces the database URL.
*/}}
{{- define "outbox.pod" -}}
{{- $values := .root.Values -}}
{{- $url := .migrationUrlFrom | default .shard.urlFrom -}}
{{- /* The URL's Secret needs its own volume, unless it is the Secret that every pod mounts. */ -}}
{{- $urlVolume := "" -}}
{{- if .migrationUrlFrom -}}
  {{- $urlVolume = "migration" -}}
{{- else if ne $url.secret .shard.secret -}}
  {{- $urlVolume = "shard" -}}
{{- end -}}
{{- range $values.extraEnv -}}
  {{- if hasPrefix "OUTBOX_" .name -}}
    {{- $setting := trimPrefix "OUTBOX_" .name | lower | replace "__" "." -}}
    {{- include "outbox.rejectManaged" (dict "setting" $setting "source" (print .name " in extraEnv")) -}}
  {{- end -}}
{{- end -}}
automountServiceAccountToken: false
{{- range $field, $value := dict "securityContext" $values.podSecurityContext "imagePullSecrets" $values.imagePullSecrets "nodeSelector" $values.nodeSelector "tolerations" $values.tolerations }}
{{- with $value }}
{{ $field }}: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
volumes:
  - name: config
    configMap:
      name: {{ .configMap | quote }}
  - name: secrets
    secret:
      secretName: {{ .shard.secret | quote }}
      defaultMode: 288 {{- /* 0440 */}}
  {{- with $urlVolume }}
  - name: {{ . }}-secrets
    secret:
      secretName: {{ quote $url.secret }}
      defaultMode: 288
  {{- end }}
  {{- with $values.extraVolumes }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
containers:
  - name: outbox
    image: {{ printf "%s:%s" $values.image.repository ($values.image.tag | default .root.Chart.AppVersion) | quote }}
    imagePullPolicy: {{ $values.image.pullPolicy }}
    args: {{ concat (list "--config" "/etc/outbox/outbox.toml") .args | toJson }}
    env:
      - name: OUTBOX_STORE__URL_FILE
        value: /run/secrets/outbox{{ with $urlVolume }}-{{ . }}{{ end }}/{{ $url.key }}
      {{- with .shard.name }}
      - name: OUTBOX_STORE__NAME
        value: {{ quote . }}
      {{- end }}
      - name: OUTBOX_HTTP__LISTEN
        value: "[::]:{{ int $values.http.port }}"
      - name: OUTBOX_RELAY__SHUTDOWN_GRACE
        value: {{ int $values.shutdownGraceSeconds }}s
      {{- if $values.workerApi.enabled }}
      - name: OUTBOX_WORKERS__LISTEN
        value: "[::]:{{ int $values.workerApi.port }}"
      - name: OUTBOX_WORKERS__TOKEN_FILE
        value: /run/secrets/outbox/worker-tokens
      {{- else }}
      - name: OUTBOX_WORKERS__LISTEN
        value: "off"
      {{- end }}
      {{- with $values.extraEnv }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
    volumeMounts:
      - { name: config, mountPath: /etc/outbox, readOnly: true }
      {{- /* Without subPath, Kubernetes updates the files when the Secret changes. */}}
      - { name: secrets, mountPath: /run/secrets/outbox, readOnly: true }
      {{- with $urlVolume }}
      - { name: {{ . }}-secrets, mountPath: /run/secrets/outbox-{{ . }}, readOnly: true }
      {{- end }}
      {{- with $values.extraVolumeMounts }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
    {{- with $values.resources }}
    resources: {{- toYaml . | nindent 6 }}
    {{- end }}
    {{- with $values.securityContext }}
    securityContext: {{- toYaml . | nindent 6 }}
    {{- end }}
    terminationMessagePolicy: FallbackToLogsOnError
{{- end -}}
