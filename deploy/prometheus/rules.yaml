# Alerts on a relay's metrics. `severity` is page for what stops events, ticket for what can wait until morning.
# Applications choose queue names, so commands percent-encode any name that is not safe to paste into a shell.
groups:
  - name: outbox
    rules:
      - alert: OutboxBehind
        expr: max by (queue) (outbox_oldest_pending_age_seconds) > 300 unless on (queue) max by (queue) (outbox_queue_paused) == 1
        for: 2m
        labels: { severity: page }
        annotations:
          summary: 'Events of {{ reReplaceAll "\\pC" "?" $labels.queue }} have waited for {{ $value | humanizeDuration }}'
          description: >-
            outbox why {{ if match "^\\w[\\w.-]*$" $labels.queue }}{{ $labels.queue }}{{ else -}}
            --percent-encoded -- '{{ urlquery $labels.queue | reReplaceAll "[+]" "%20" }}'{{ end }}

      - alert: OutboxStoreDown
        expr: outbox_store_up == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: 'The database of the outbox does not answer {{ $labels.instance }}'
          description: 'outbox check'

      - alert: OutboxSinkDown
        # One that nobody needs is found to be back by the next event.
        expr: outbox_sink_up == 0 and on () sum(outbox_pending) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: '{{ $labels.sink }} takes no events from {{ $labels.instance }}'
          description: 'outbox why'

      - alert: OutboxRelaysGone
        expr: absent(outbox_build_info)
        for: 2m
        labels: { severity: page }
        annotations:
          summary: 'No relay runs: events wait in the database'
          description: 'outbox relays'

      - alert: OutboxQueueUnserved
        # A relay sees the queues that it does not serve; another one may.
        expr: max by (queue) (outbox_unserved) > 0 unless on (queue) sum by (queue) (outbox_published_total)
        for: 5m
        labels: { severity: page }
        annotations:
          summary: 'No relay reads the queue {{ reReplaceAll "\\pC" "?" $labels.queue }}. Events in it: {{ $value }}'
          description: >-
            outbox why {{ if match "^\\w[\\w.-]*$" $labels.queue }}{{ $labels.queue }}{{ else -}}
            --percent-encoded -- '{{ urlquery $labels.queue | reReplaceAll "[+]" "%20" }}'{{ end }}

      - alert: OutboxFailed
        expr: max by (queue) (outbox_failed) > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: 'Failed events of {{ reReplaceAll "\\pC" "?" $labels.queue }}: {{ $value }}'
          description: 'outbox failed groups'

      - alert: OutboxDestinationDown
        expr: sum by (queue) (increase(outbox_held_total[10m])) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: 'A destination of {{ reReplaceAll "\\pC" "?" $labels.queue }} takes no events'
          description: >-
            outbox why {{ if match "^\\w[\\w.-]*$" $labels.queue }}{{ $labels.queue }}{{ else -}}
            --percent-encoded -- '{{ urlquery $labels.queue | reReplaceAll "[+]" "%20" }}'{{ end }}

      - alert: OutboxClaimsExpired
        expr: sum by (queue) (increase(outbox_claims_expired_total[15m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: 'Relays of {{ reReplaceAll "\\pC" "?" $labels.queue }} die, or their leases are too short'
          description: 'outbox relays'

      - alert: OutboxLeaseLost
        expr: sum by (queue) (increase(outbox_lease_lost_total[15m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: 'Relays of {{ reReplaceAll "\\pC" "?" $labels.queue }} stall for longer than their lease'
          description: 'outbox relays'

      - alert: OutboxKeysBlocked
        expr: max by (queue) (outbox_blocked_keys) > 100
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: '{{ $value }} keys of {{ reReplaceAll "\\pC" "?" $labels.queue }} wait behind an event that is not taken'
          description: >-
            outbox why {{ if match "^\\w[\\w.-]*$" $labels.queue }}{{ $labels.queue }}{{ else -}}
            --percent-encoded -- '{{ urlquery $labels.queue | reReplaceAll "[+]" "%20" }}'{{ end }}

      - alert: OutboxPaused
        expr: max by (queue) (outbox_queue_paused) == 1
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: '{{ reReplaceAll "\\pC" "?" $labels.queue }} has been paused for an hour'
          description: >-
            outbox resume {{ if match "^\\w[\\w.-]*$" $labels.queue }}{{ $labels.queue }}{{ else -}}
            --percent-encoded -- '{{ urlquery $labels.queue | reReplaceAll "[+]" "%20" }}'{{ end }}

      - alert: OutboxScanMissed
        expr: sum by (queue) (increase(outbox_scan_misses_total[1h])) > 0
        labels: { severity: ticket }
        annotations:
          summary: 'An event of {{ reReplaceAll "\\pC" "?" $labels.queue }} was found late: please report it'
          description: 'The relay has logged the event.'
