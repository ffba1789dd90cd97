# Prometheus alerts for the relay. `severity` is page only if work has stalled, or if no process can tell whether it has.
# Applications choose queue names, so commands percent-encode any name that is not safe to paste into a shell.
# Every aggregation and match keeps the label `store`, so that one database cannot hide another. Without store.name,
# neither the metrics nor the alerts have that label.
# The `##` comment of each alert has two paragraphs: when it fires, and how to respond. docs/reference/alerts.md is
# generated from these comments, so their links are relative to that page.
#
# A missing sample is not a recovery, so the rules have these clauses for missed scrapes and crash loops:
# - `or (... and ALERTS ... unless ...)` keeps a pending or firing alert for up to 10 minutes while no process
#   reports. If you rename an alert, rename it there too. last_over_time() alone would let the last sample of
#   a replaced process outvote the running ones.
# - `count_over_time(...) > 4` limits that to a condition that was seen for over a minute in total, so that
#   the last samples before a restart cannot page.
# - `time() - process_start_time_seconds < 120` finds new processes. increase() misses what they have counted
#   before their first scrape.
groups:
  - name: outbox
    rules:
      - alert: OutboxStalled
        ## Work in a queue has been reported as [stalled](stalls.md) for 1 minute.
        ##
        ## Run `outbox why QUEUE` to find the cause. If the wait is normal for this queue,
        ## [raise its alert times](stalls.md#choose-the-times).
        # The gauge is 0 until a stall has exceeded the queue's own alert time. It is outdated in a process that has lost the database.
        expr: >-
          max by (store, queue) (outbox_stalled_seconds unless ignoring (queue) outbox_store_up == 0) > 0
          or (max by (store, queue) (last_over_time(outbox_stalled_seconds[10m])) > 0
            and on (store, queue) ALERTS{alertname="OutboxStalled"}
            and count_over_time((max by (store, queue) (outbox_stalled_seconds) > 0)[15m:15s]) > 4
            unless on (store) outbox_stalled_seconds)
        for: 1m
        labels: { severity: page }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}Work in queue {{ reReplaceAll "\\pC" "?" $labels.queue }} has been stalled for {{ $value | humanizeDuration }}'
          description: >-
            outbox why {{ if match "^\\w[\\w.-]*$" $labels.queue }}{{ $labels.queue }}{{ else -}}
            --percent-encoded -- '{{ urlquery $labels.queue | reReplaceAll "[+]" "%20" }}'{{ end }}

      - alert: OutboxTableStalled
        ## For 1 minute, the rows of an adopted table, a source or a tenant's database have not reached the outbox.
        ##
        ## Run `outbox why`. For an adopted table, run the `outbox adopt` command that it suggests. See
        ## [`broken-adoption`](diagnosis.md#events-are-in-your-own-table-but-not-in-the-outbox-broken-adoption) and
        ## [`source-stalled`](diagnosis.md#events-stay-in-the-source-source-stalled).
        expr: >-
          max by (store) (outbox_stalled_tables) > 0
          or (max by (store) (last_over_time(outbox_stalled_tables[10m])) > 0
            and on (store) ALERTS{alertname="OutboxTableStalled"}
            and count_over_time((max by (store) (outbox_stalled_tables) > 0)[15m:15s]) > 4
            unless on (store) outbox_stalled_tables)
        for: 1m
        labels: { severity: page }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}Adopted tables and sources whose rows do not reach the outbox: {{ $value }}'
          description: 'outbox why'

      - alert: OutboxStoreDown
        ## For 2 minutes, no relay or worker has been able to use the database.
        ##
        ## Run `outbox check` on a relay's or worker's host to see the database error. A running process reconnects
        ## automatically.
        # While any process can use the database, it reports the work that stalls because another one cannot.
        expr: >-
          max by (store) (outbox_store_up) == 0
          or (min by (store) (last_over_time(outbox_store_up[10m])) == 0
            and on (store) ALERTS{alertname="OutboxStoreDown"}
            and count_over_time((max by (store) (outbox_store_up) == 0)[15m:15s]) > 4
            unless on (store) outbox_store_up)
        for: 2m
        labels: { severity: page }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}No relay or worker can use the outbox database'
          description: 'outbox check'

      - alert: OutboxStallCheckFailing
        ## For 5 minutes, no process has been able to check for stalled work, although the database is available.
        ##
        ## Search the log of a relay or worker for `cannot check for stalled work`, which has the error. The check gives up
        ## after 12 seconds.
        # Every process checks the whole database, so one that succeeds is enough.
        expr: >-
          max by (store) (outbox_stall_check_up) == 0 unless max by (store) (outbox_store_up) == 0
          or (min by (store) (last_over_time(outbox_stall_check_up[10m])) == 0
            and on (store) ALERTS{alertname="OutboxStallCheckFailing"}
            and count_over_time((max by (store) (outbox_stall_check_up) == 0)[15m:15s]) > 4
            unless on (store) outbox_stall_check_up)
        for: 5m
        labels: { severity: page }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}No process can check for stalled work, so stalls raise no alert'
          description: 'outbox check'

      - alert: OutboxRelaysGone
        ## No relay or `outbox work` process has reported metrics for 2 minutes. It also fires for each named store.
        ## It ends a minute after the metrics return, so that a crash loop does not page again at every start.
        ##
        ## Run `outbox relays`, and restart any missing relays and workers. If they are running, check the scrape
        ## configuration. By default, `http.listen` accepts only local connections, and `outbox work` serves metrics only with
        ## `--metrics`. With [several databases](../monitoring.md#several-databases), the alert also names a store whose
        ## processes have all stopped.
        # absent() misses one store among several, so also report each named store that was seen in the last day.
        expr: >-
          absent(outbox_build_info)
          or (max by (store) (max_over_time(outbox_build_info{store!=""}[1d])) unless on (store) outbox_build_info)
          or (max by (store) (ALERTS{alertname="OutboxRelaysGone",alertstate="firing"})
            and (absent(outbox_build_info offset 1m)
              or max by (store) (outbox_build_info{store!=""} unless on (store) outbox_build_info offset 1m)))
        for: 2m
        labels: { severity: page }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}No relay or worker is reporting metrics, so delivery may have stopped'
          description: 'outbox relays'

      - alert: OutboxSinkDown
        ## A sink has been unavailable to a relay for 5 minutes while events are pending or other relays deliver them to endpoints.
        ##
        ## Run `outbox check` on that relay's host to test the connection. See
        ## [`sink-down`](diagnosis.md#the-sink-is-unavailable-or-authentication-fails-sink-down).
        # Require pending events, because a circuit breaker stays open until there is an event to probe the sink with.
        # A new process reports 1 until a send has failed. A target that was removed has no `up`.
        expr: >-
          outbox_sink_up == 0 and on (store) sum by (store) (outbox_pending) > 0
          or outbox_sink_up == 0 and on (store, sink) (rate(outbox_published_total[5m]) > 0 and on (store, queue) outbox_endpoints)
          or (min_over_time(outbox_sink_up[10m]) == 0
            and on (job, instance, sink) ALERTS{alertname="OutboxSinkDown"}
            and count_over_time((outbox_sink_up == 0)[15m:15s]) > 4
            and on (job, instance) (up == 0 or time() - process_start_time_seconds < 30))
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}Sink {{ $labels.sink }} is unavailable on relay {{ $labels.instance }}'
          description: 'outbox why'

      - alert: OutboxFailed
        ## A queue has had dead letters for 1 minute. It ignores queues that deliver to endpoints.
        ##
        ## The alert clears once you [retry or discard](../operations.md#dead-letters) all of the queue's failed events.
        # Customers' dead endpoints make dead letters all the time. Only their queues have outbox_endpoints.
        expr: >-
          max by (store, queue) (outbox_failed) > 0 unless on (store, queue) outbox_endpoints
          or (max by (store, queue) (last_over_time(outbox_failed[10m])) > 0
            and on (store, queue) ALERTS{alertname="OutboxFailed"}
            unless on (store) outbox_pending)
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}Dead letters in queue {{ reReplaceAll "\\pC" "?" $labels.queue }}: {{ $value }}'
          description: 'outbox failed groups'

      - alert: OutboxEndpointsFailing
        ## For 15 minutes, at least 10 of a queue's enabled endpoints, and more than half of them, have been failing.
        ##
        ## Run `outbox endpoints --status failing`. If most errors are alike, the cause is probably on your side, as in an
        ## [`endpoint-outage`](diagnosis.md#many-endpoints-fail-together-endpoint-outage).
        # OutboxStalled reports a total outage. A partial one, such as a missing CA certificate, lets some requests succeed.
        expr: >-
          max by (store, queue) (outbox_endpoints{state="failing"}) >= 10
          > max by (store, queue) (outbox_endpoints{state="healthy"})
          or (max by (store, queue) (last_over_time(outbox_endpoints{state="failing"}[10m])) >= 10
            and on (store, queue) ALERTS{alertname="OutboxEndpointsFailing"}
            unless on (store) outbox_pending)
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}Most endpoints of queue {{ reReplaceAll "\\pC" "?" $labels.queue }} are failing: {{ $value }}'
          description: >-
            outbox why {{ if match "^\\w[\\w.-]*$" $labels.queue }}{{ $labels.queue }}{{ else -}}
            --percent-encoded -- '{{ urlquery $labels.queue | reReplaceAll "[+]" "%20" }}'{{ end }}

      - alert: OutboxClaimsExpired
        ## A claim expired in the last 15 minutes.
        ##
        ## The events of the expired claim may be delivered twice. Check whether a relay crashed, ran out of memory or was
        ## killed during a deployment. Repeated crashes can indicate a [poison message](../retries.md#poison-messages). If no relay exited,
        ## consider raising the queue's `lease`. In a job queue, check the workers instead.
        expr: >-
          sum by (store, queue) (
            increase(outbox_claims_expired_total[15m]) > 0
            or max_over_time((outbox_claims_expired_total
              and on (job, instance) time() - process_start_time_seconds < 120)[15m:15s])
          ) > 0
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}Claims expired in queue {{ reReplaceAll "\\pC" "?" $labels.queue }}: a relay or worker crashed or the lease is too short'
          description: 'outbox relays'

      - alert: OutboxLeaseLost
        ## In the last 15 minutes, a relay could not record a batch's results because its claim had expired.
        ##
        ## A relay took so long to finish a batch that its claim expired and the events were requeued. Those events may be
        ## delivered twice. Look for a suspended process, an overloaded host or a slow database. If such delays are normal for
        ## you, raise the queue's `lease`.
        expr: >-
          sum by (store, queue) (
            increase(outbox_lease_lost_total[15m]) > 0
            or max_over_time((outbox_lease_lost_total
              and on (job, instance) time() - process_start_time_seconds < 120)[15m:15s])
          ) > 0
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}A relay took longer than the lease to settle a batch in queue {{ reReplaceAll "\\pC" "?" $labels.queue }}'
          description: 'outbox relays'

      - alert: OutboxPaused
        ## A queue has been paused for 1 hour.
        ##
        ## `outbox why` shows who paused the queue. Make sure that any repair has finished, then run `outbox resume QUEUE`.
        expr: >-
          max by (store, queue) (outbox_queue_paused) == 1
          or (max by (store, queue) (last_over_time(outbox_queue_paused[10m])) == 1
            and on (store, queue) ALERTS{alertname="OutboxPaused"}
            unless on (store) outbox_pending)
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}Queue {{ reReplaceAll "\\pC" "?" $labels.queue }} has been paused for over an hour'
          description: >-
            outbox resume {{ if match "^\\w[\\w.-]*$" $labels.queue }}{{ $labels.queue }}{{ else -}}
            --percent-encoded -- '{{ urlquery $labels.queue | reReplaceAll "[+]" "%20" }}'{{ end }}

      - alert: OutboxScanMissed
        ## In the last hour, a safety scan found an event that the relay's regular queries had missed.
        ##
        ## The missed event was delayed but not lost. Please report this as a bug, and include the relay's log.
        expr: >-
          sum by (store, queue) (
            increase(outbox_scan_misses_total[1h]) > 0
            or max_over_time((outbox_scan_misses_total
              and on (job, instance) time() - process_start_time_seconds < 120)[1h:15s])
          ) > 0
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}A safety scan found missed events in queue {{ reReplaceAll "\\pC" "?" $labels.queue }}'
          description: 'Please report this as a bug, and include the relay log.'

      - alert: OutboxUnexpectedDuplicates
        ## In the last hour, NATS discarded an event as a duplicate on its first attempt. Usually, two databases have no
        ## `store.name`.
        ##
        ## JetStream has discarded an event whose id it already had. If several databases deliver to the stream,
        ## [name each database](../scaling.md#name-each-database), and then [replay](../operations.md#replay-delivered-events) the events since
        ## the alert began.
        expr: >-
          sum by (store, queue) (
            increase(outbox_unexpected_duplicates_total[1h]) > 0
            or max_over_time((outbox_unexpected_duplicates_total
              and on (job, instance) time() - process_start_time_seconds < 120)[1h:15s])
          ) > 0
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}The broker discarded new events of queue {{ reReplaceAll "\\pC" "?" $labels.queue }} as duplicates'
          description: 'If several databases deliver to one stream, give each its own store.name. Then replay the discarded events.'

      - alert: OutboxJobsFailing
        ## For 15 minutes, more than half of the attempts of a job type have been failing.
        ##
        ## Run `outbox jobs QUEUE` to see the last error. Every failed attempt counts toward `max_retries`, so consider
        ## pausing the queue until you have fixed the cause.
        expr: >-
          sum by (store, queue, type) (
            increase(outbox_job_duration_seconds_count{outcome=~"nack|failed"}[10m]) > 0
            or max_over_time((outbox_job_duration_seconds_count{outcome=~"nack|failed"}
              and on (job, instance) time() - process_start_time_seconds < 120)[10m:15s])
          ) / sum by (store, queue, type) (
            increase(outbox_job_duration_seconds_count{outcome!="snooze"}[10m]) > 0
            or max_over_time((outbox_job_duration_seconds_count{outcome!="snooze"}
              and on (job, instance) time() - process_start_time_seconds < 120)[10m:15s])
          ) > 0.5
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}Most attempts of job type {{ reReplaceAll "\\pC" "?" $labels.type }} in queue {{ reReplaceAll "\\pC" "?" $labels.queue }} are failing'
          description: 'outbox jobs'

      - alert: OutboxJobsOnLastAttempt
        ## A queue has had jobs on their last attempt for 15 minutes.
        ##
        ## Run `outbox list --attempts-left 1` to see their errors. See
        ## [`last-attempt`](diagnosis.md#jobs-have-one-attempt-left-last-attempt).
        expr: >-
          max by (store, queue) (outbox_jobs_last_attempt) > 0
          or (max by (store, queue) (last_over_time(outbox_jobs_last_attempt[10m])) > 0
            and on (store, queue) ALERTS{alertname="OutboxJobsOnLastAttempt"}
            unless on (store) outbox_pending)
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: '{{ with $labels.store }}Store {{ . }}: {{ end }}Jobs on their last attempt in queue {{ reReplaceAll "\\pC" "?" $labels.queue }}: {{ $value }}'
          description: 'outbox list --attempts-left 1'
