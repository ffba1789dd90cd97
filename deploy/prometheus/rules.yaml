# Prometheus alerts for the relay. `severity` is page only if work has stalled, or if no process can tell whether it has.
# Applications choose queue names, so commands percent-encode any name that is not safe to paste into a shell.
# Every aggregation and match keeps the label `store`, so that one database cannot hide another. Without store.name,
# neither the metrics nor the alerts have that label.
groups:
  - name: outbox
    rules:
      - alert: OutboxStalled
        # The gauge is 0 until a stall has exceeded the queue's own alert time. It is outdated in a process that has lost the database.
        expr: max by (store, queue) (outbox_stalled_seconds unless ignoring (queue) outbox_store_up == 0) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}Work in queue {{ reReplaceAll "\\pC" "?" $labels.queue }} has been stalled for {{ $value | humanizeDuration }}'
          description: >-
            outbox why {{ if match "^\\w[\\w.-]*$" $labels.queue }}{{ $labels.queue }}{{ else -}}
            --percent-encoded -- '{{ urlquery $labels.queue | reReplaceAll "[+]" "%20" }}'{{ end }}

      - alert: OutboxTableStalled
        expr: max by (store) (outbox_stalled_tables) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}Adopted tables whose rows do not reach the outbox: {{ $value }}'
          description: 'outbox why'

      - alert: OutboxStoreDown
        # While any process can use the database, it reports the work that stalls because another one cannot.
        expr: max by (store) (outbox_store_up) == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}No relay or worker can use the outbox database'
          description: 'outbox check'

      - alert: OutboxStallCheckFailing
        # Every process checks the whole database, so one that succeeds is enough.
        expr: max by (store) (outbox_stall_check_up) == 0 unless max by (store) (outbox_store_up) == 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}No process can check for stalled work, so stalls raise no alert'
          description: 'outbox check'

      - alert: OutboxRelaysGone
        # absent() misses one store among several, so also report each named store that was seen in the last day.
        expr: >-
          absent(outbox_build_info)
          or (max by (store) (max_over_time(outbox_build_info{store!=""}[1d])) unless on (store) outbox_build_info)
        for: 2m
        labels: { severity: page }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}No relay or worker is reporting metrics, so delivery may have stopped'
          description: 'outbox relays'

      - alert: OutboxSinkDown
        # Require pending events, because a circuit breaker stays open until there is an event to probe the sink with.
        expr: outbox_sink_up == 0 and on (store) sum by (store) (outbox_pending) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}Sink {{ $labels.sink }} is unavailable on relay {{ $labels.instance }}'
          description: 'outbox why'

      - alert: OutboxFailed
        # Customers' dead endpoints make dead letters all the time. Only their queues have outbox_endpoints.
        expr: max by (store, queue) (outbox_failed) > 0 unless on (store, queue) outbox_endpoints
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}Dead letters in queue {{ reReplaceAll "\\pC" "?" $labels.queue }}: {{ $value }}'
          description: 'outbox failed groups'

      - alert: OutboxEndpointsFailing
        # OutboxStalled reports a total outage. A partial one, such as a missing CA certificate, lets some requests succeed.
        expr: >-
          max by (store, queue) (outbox_endpoints{state="failing"}) >= 10
          > max by (store, queue) (outbox_endpoints{state="healthy"})
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}Most endpoints of queue {{ reReplaceAll "\\pC" "?" $labels.queue }} are failing: {{ $value }}'
          description: >-
            outbox why {{ if match "^\\w[\\w.-]*$" $labels.queue }}{{ $labels.queue }}{{ else -}}
            --percent-encoded -- '{{ urlquery $labels.queue | reReplaceAll "[+]" "%20" }}'{{ end }}

      - alert: OutboxClaimsExpired
        expr: sum by (store, queue) (increase(outbox_claims_expired_total[15m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}Claims expired in queue {{ reReplaceAll "\\pC" "?" $labels.queue }}: a relay or worker crashed or the lease is too short'
          description: 'outbox relays'

      - alert: OutboxLeaseLost
        expr: sum by (store, queue) (increase(outbox_lease_lost_total[15m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}A relay took longer than the lease to settle a batch in queue {{ reReplaceAll "\\pC" "?" $labels.queue }}'
          description: 'outbox relays'

      - alert: OutboxPaused
        expr: max by (store, queue) (outbox_queue_paused) == 1
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}Queue {{ reReplaceAll "\\pC" "?" $labels.queue }} has been paused for over an hour'
          description: >-
            outbox resume {{ if match "^\\w[\\w.-]*$" $labels.queue }}{{ $labels.queue }}{{ else -}}
            --percent-encoded -- '{{ urlquery $labels.queue | reReplaceAll "[+]" "%20" }}'{{ end }}

      - alert: OutboxScanMissed
        expr: sum by (store, queue) (increase(outbox_scan_misses_total[1h])) > 0
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}A safety scan found missed events in queue {{ reReplaceAll "\\pC" "?" $labels.queue }}'
          description: 'Please report this as a bug, and include the relay log.'

      - alert: OutboxUnexpectedDuplicates
        expr: sum by (store, queue) (increase(outbox_unexpected_duplicates_total[1h])) > 0
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}The broker discarded new events of queue {{ reReplaceAll "\\pC" "?" $labels.queue }} as duplicates'
          description: 'If several databases deliver to one stream, give each its own store.name. Then replay the discarded events.'

      - alert: OutboxJobsFailing
        expr: >-
          sum by (store, queue, type) (rate(outbox_job_duration_seconds_count{outcome=~"nack|failed"}[10m]))
          / sum by (store, queue, type) (rate(outbox_job_duration_seconds_count{outcome!="snooze"}[10m])) > 0.5
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}Most attempts of job type {{ reReplaceAll "\\pC" "?" $labels.type }} in queue {{ reReplaceAll "\\pC" "?" $labels.queue }} are failing'
          description: 'outbox jobs'

      - alert: OutboxJobsOnLastAttempt
        expr: max by (store, queue) (outbox_jobs_last_attempt) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}Jobs on their last attempt in queue {{ reReplaceAll "\\pC" "?" $labels.queue }}: {{ $value }}'
          description: 'outbox list --attempts-left 1'
