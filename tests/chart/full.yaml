# Every optional feature. The test adds the ports and the sinks' URLs.
image: { repository: registry.example.com/outbox, tag: "1.10", pullPolicy: Always }
imagePullSecrets: [{ name: registry }]
existingSecret: outbox
config:
  store:
    postgres: { schema: events }
  queues:
    default:
      sink: hook
      destination: '{{ aggregate_type | lower }}.{{ "events" }}'
      batch: 100
      max_retries: 1000000
      retry: { factor: 2, jitter: 0.5 }
      keep_for: null
    audit.é: { sink: broker, destination: audit }
    reset-token: { workers: true }
  sinks:
    hook:
      type: http
      allow_private_addresses: true
      bearer_token_file: /run/secrets/outbox/hook-token
      headers: { X-Note: 'a "b" \ <c> #d' }
    broker: { type: redis, password_file: /run/secrets/broker/password }
  schedules:
    new-year: { cron: 0 0 1 1 *, timezone: Europe/Berlin, queue: reports, payload: '{"full": true}' }
  console:
    hosts: [outbox.example.com]
replicaCount: 3
shutdownGraceSeconds: 45
migration:
  existingSecret: outbox-owner
  podAnnotations: { sidecar.istio.io/inject: "false" }
serviceAccount:
  name: relay
  annotations: { eks.amazonaws.com/role-arn: "arn:aws:iam::111122223333:role/outbox" }
workerApi: { enabled: true }
podMonitor: { enabled: true, labels: { release: prometheus } }
prometheusRule: { enabled: true, labels: { release: prometheus } }
podAnnotations: { example.com/team: shop }
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: { app.kubernetes.io/component: relay }
resources:
  limits: { memory: 512Mi }
extraEnv:
  - name: OUTBOX_SINKS__HOOK__HEADERS__APIKEY
    valueFrom:
      secretKeyRef: { name: outbox, key: api-key }
extraVolumes:
  - { name: broker, secret: { secretName: broker } }
extraVolumeMounts:
  - { name: broker, mountPath: /run/secrets/broker }
podLabels: { team: shop }
nodeSelector: { kubernetes.io/os: linux }
tolerations: [{ key: dedicated, operator: Exists }]
