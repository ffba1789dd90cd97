{{- range $shard := include "outbox.shards" . | fromYamlArray }}
{{- $scope := dict "root" $ "shard" $shard }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $shard.resourceName }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "outbox.shardLabels" $scope | nindent 4 }}
spec:
  selector: {{- include "outbox.relayLabels" $scope | nindent 4 }}
  ports:
    - { name: http, port: {{ int $.Values.http.port }}, targetPort: http }
    {{- if $.Values.workerApi.enabled }}
    - { name: workers, port: {{ int $.Values.workerApi.port }}, targetPort: workers }
    {{- end }}
{{- end }}
