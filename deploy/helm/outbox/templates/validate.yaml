{{- /* Reports all missing and invalid values at once. This file renders no resource. */}}
{{- $problems := list }}
{{- if not .Values.image.repository }}
{{- $problems = append $problems "image.repository is required, because no image is published: build one as docs/deploy.md describes, push it to your registry, and set image.repository to its name" }}
{{- end }}
{{- if not (or .Values.existingSecret .Values.shards) }}
{{- $problems = append $problems "existingSecret is required: create a Secret with the PostgreSQL URL in the key store-url, and set existingSecret to its name" }}
{{- end }}
{{- if not (or .Values.config.queues .Values.config.schedules) }}
{{- $problems = append $problems "config.queues is empty, so the relay would have nothing to deliver: define at least one queue and its sink, as in the chart's values.yaml" }}
{{- end }}
{{- $hasJobQueue := false }}
{{- range .Values.config.queues }}
{{- if and (kindIs "map" .) .workers }}{{ $hasJobQueue = true }}{{ end }}
{{- end }}
{{- if and .Values.workerApi.enabled (not $hasJobQueue) }}
{{- $problems = append $problems "workerApi.enabled is true, but the relay serves the API only if it has a job queue: set config.queues.NAME.workers to true" }}
{{- end }}
{{- $problems = concat $problems (include "outbox.shardProblems" . | splitList "\n" | compact) }}
{{- with $problems }}
{{- fail (print "invalid values:\n- " (join "\n- " .)) }}
{{- end }}
