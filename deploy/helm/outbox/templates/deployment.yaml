{{- range $shard := include "outbox.shards" . | fromYamlArray }}
{{- $scope := dict "root" $ "shard" $shard }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ quote $shard.resourceName }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "outbox.shardLabels" $scope | nindent 4 }}
spec:
  replicas: {{ int $.Values.replicaCount }}
  {{- /* A relay serves /livez before it logs in to the database, and exits if the login fails. */}}
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "outbox.relayLabels" $scope | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "outbox.relayLabels" $scope | fromYaml) $.Values.podLabels | toYaml | nindent 8 }}
      {{- $checksum := dict "checksum/config" (include "outbox.config" $.Values.config | sha256sum) }}
      annotations: {{- merge $checksum $.Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ include "outbox.serviceAccountName" $ | quote }}
      terminationGracePeriodSeconds: {{ add $.Values.shutdownGraceSeconds 10 }}
      {{- with $.Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- include "outbox.pod" (dict "root" $ "shard" $shard "configMap" (include "outbox.name" $) "args" (list "run")) | nindent 6 }}
          ports:
            - { name: http, containerPort: {{ int $.Values.http.port }} }
            {{- if $.Values.workerApi.enabled }}
            - { name: workers, containerPort: {{ int $.Values.workerApi.port }} }
            {{- end }}
          {{- /* Neither probe uses /readyz, which fails during a broker outage and would block rollouts. */}}
          livenessProbe:
            httpGet: { path: /livez, port: http }
            timeoutSeconds: 3
          readinessProbe:
            httpGet: { path: /livez, port: http }
            timeoutSeconds: 3
{{- end }}
