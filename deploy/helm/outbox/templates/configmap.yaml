apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "outbox.name" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "outbox.labels" . | nindent 4 }}
data:
  outbox.toml: |
    {{- include "outbox.config" .Values.config | nindent 4 }}
