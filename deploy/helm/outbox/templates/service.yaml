apiVersion: v1
kind: Service
metadata:
  name: {{ include "outbox.name" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "outbox.labels" . | nindent 4 }}
spec:
  selector: {{- include "outbox.relayLabels" . | nindent 4 }}
  ports:
    - { name: http, port: {{ int .Values.http.port }}, targetPort: http }
    {{- if .Values.workerApi.enabled }}
    - { name: workers, port: {{ int .Values.workerApi.port }}, targetPort: workers }
    {{- end }}
