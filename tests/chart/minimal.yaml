# The required values only.
image:
  repository: registry.example.com/outbox
existingSecret: outbox
config:
  queues:
    default: { sink: terminal }
  sinks:
    terminal: { type: stdout }
