# Two shards: one with a key of the common Secret, and one with its own Secrets and a name that looks like a number.
image:
  repository: registry.example.com/outbox
existingSecret: outbox
shards:
  - name: eu
    urlFrom: { key: eu-url }
  - name: "007"
    urlFrom: { secret: outbox-007 }
    migrationUrlFrom: { secret: outbox-007-owner, key: owner-url }
config:
  store:
    postgres: { max_connections: 4 }
  queues:
    default: { sink: terminal }
  sinks:
    terminal: { type: stdout }
podMonitor: { enabled: true }
