# deploy/helm/outbox/README.md in the repository explains these values.

image:
  # Required. If this is empty, build an image, push it to your registry, and set its name here.
  repository: ""
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Required. The name of a Secret that has the PostgreSQL URL in the key `store-url`.
# Each key of the Secret is mounted as the file /run/secrets/outbox/KEY.
existingSecret: ""

# Runs a Deployment, a migration Job and a Service for each database. All other values apply to every shard.
# A shard's name is its store.name. If every shard names its own Secret, existingSecret is optional.
#
# shards:
#   - name: eu
#     # The database URL. The default secret is existingSecret, and the default key is store-url.
#     urlFrom: { secret: outbox-eu, key: store-url }
#     # The URL of a more privileged role. Required if migration.existingSecret is set, which is the default secret.
#     migrationUrlFrom: { secret: outbox-eu-owner, key: store-url }
shards: []

# Required. The contents of outbox.toml, written as YAML. It is stored in a ConfigMap, so keep secrets out of it.
#
# config:
#   queues:
#     default:
#       sink: events
#       destination: "{{ aggregate_type | lower }}.events"
#       alert_after_waiting: 5m  # page if an event is this late
#   sinks:
#     events:
#       type: redis
#       url: redis://redis:6379
#       password_file: /run/secrets/outbox/redis-password
config: {}

replicaCount: 2

# Sets relay.shutdown_grace. The pods' termination grace period is 10 seconds longer.
shutdownGraceSeconds: 10

migration:
  # Runs `outbox migrate up` before every install and upgrade.
  enabled: true
  # Another Secret, whose key `store-url` has the URL of a more privileged role. Only the Job mounts it.
  existingSecret: ""
  # The Job's store.password_command, as a list. With its own Secret, the Job does not use the command in `config`.
  passwordCommand: []
  # An existing service account for the Job.
  serviceAccountName: ""
  podAnnotations: {}

serviceAccount:
  # Creates NAME for the relays and NAME-migrate for the Job. If false, both use the existing account NAME.
  create: true
  name: ""
  annotations: {}

# The port of /livez, /readyz and /metrics.
http:
  port: 9464

workerApi:
  # Needs a job queue in `config`, and bearer tokens in the Secret's key `worker-tokens`.
  enabled: false
  port: 9466

# These two need the Prometheus Operator. Set the labels that your Prometheus selects.
podMonitor:
  enabled: false
  labels: {}
prometheusRule:
  enabled: false
  labels: {}

# These apply to the relays only.
podAnnotations: {}
affinity: {}

# The rest apply to the relays and to the migration Job.
resources:
  requests:
    cpu: 100m
    memory: 128Mi
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
podLabels: {}
nodeSelector: {}
tolerations: []
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  # Gives the relay's user access to the secret files.
  fsGroup: 10001
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
