# Tests that each alert fires under its condition, and not for healthy queues or relays.
rule_files: [../../deploy/prometheus/rules.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - { series: 'outbox_build_info{version="1"}', values: '1x90' }
      - { series: 'outbox_queue_paused{queue="paused"}', values: '1x90' }
      - { series: 'outbox_pending{queue="late"}', values: '5x90' }
      - { series: 'outbox_store_up{instance="a"}', values: '1x10 0x80' }
      - { series: 'outbox_store_up{instance="b"}', values: '1x20 0x70' }
      - { series: 'outbox_stall_check_up{instance="b"}', values: '1x20 0x70' }
      - { series: 'outbox_sink_up{sink="kafka",instance="a"}', values: '1x10 0x80' }
      - { series: 'outbox_failed{queue="late"}', values: '0x10 3x80' }
      - { series: 'outbox_claims_expired_total{queue="late"}', values: '0x25 2x65' }
      - { series: 'outbox_lease_lost_total{queue="late"}', values: '0x25 2x65' }
      - { series: 'outbox_scan_misses_total{queue="late"}', values: '0x25 1x65' }
    alert_rule_test:
      - { eval_time: 19m, alertname: OutboxStoreDown, exp_alerts: [] }
      - { eval_time: 30m, alertname: OutboxStallCheckFailing, exp_alerts: [] }
      - eval_time: 30m
        alertname: OutboxStoreDown
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations: { summary: 'No relay or worker can use the outbox database', description: 'outbox check' }
      - { eval_time: 13m, alertname: OutboxSinkDown, exp_alerts: [] }
      - eval_time: 30m
        alertname: OutboxSinkDown
        exp_alerts:
          - exp_labels: { sink: kafka, instance: a, severity: ticket }
            exp_annotations: { summary: 'Sink kafka is unavailable on relay a', description: 'outbox why' }
      - eval_time: 30m
        alertname: OutboxFailed
        exp_alerts:
          - exp_labels: { queue: late, severity: ticket }
            exp_annotations: { summary: 'Dead letters in queue late: 3', description: 'outbox failed groups' }
      - eval_time: 30m
        alertname: OutboxClaimsExpired
        exp_alerts:
          - exp_labels: { queue: late, severity: ticket }
            exp_annotations: { summary: 'Claims expired in queue late: a relay or worker crashed or the lease is too short', description: 'outbox relays' }
      - eval_time: 30m
        alertname: OutboxLeaseLost
        exp_alerts:
          - exp_labels: { queue: late, severity: ticket }
            exp_annotations: { summary: 'A relay took longer than the lease to settle a batch in queue late', description: 'outbox relays' }
      - { eval_time: 30m, alertname: OutboxPaused, exp_alerts: [] }
      - eval_time: 70m
        alertname: OutboxPaused
        exp_alerts:
          - exp_labels: { queue: paused, severity: ticket }
            exp_annotations: { summary: 'Queue paused has been paused for over an hour', description: 'outbox resume paused' }
      - eval_time: 30m
        alertname: OutboxScanMissed
        exp_alerts:
          - exp_labels: { queue: late, severity: ticket }
            exp_annotations: { summary: 'A safety scan found missed events in queue late', description: 'Please report this as a bug, and include the relay log.' }
      - { eval_time: 30m, alertname: OutboxRelaysGone, exp_alerts: [] }
  - interval: 1m
    input_series: [{ series: 'up{job="outbox"}', values: '0x10' }]
    alert_rule_test:
      - eval_time: 5m
        alertname: OutboxRelaysGone
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations: { summary: 'No relay or worker is reporting metrics, so delivery may have stopped', description: 'outbox relays' }

  # A queue name cannot inject shell syntax or a line break.
  - interval: 1m
    input_series:
      - { series: 'outbox_stalled_seconds{queue="-a''$(b c)+\n"}', values: '7x90' }
      - { series: 'outbox_queue_paused{queue="a;b"}', values: '1x90' }
    alert_rule_test:
      - eval_time: 30m
        alertname: OutboxStalled
        exp_alerts:
          - exp_labels: { queue: "-a'$(b c)+\n", severity: page }
            exp_annotations:
              summary: "Work in queue -a'$(b c)+? has been stalled for 7s"
              description: "outbox why --percent-encoded -- '-a%27%24%28b%20c%29%2B%0A'"
      - eval_time: 80m
        alertname: OutboxPaused
        exp_alerts:
          - exp_labels: { queue: 'a;b', severity: ticket }
            exp_annotations: { summary: 'Queue a;b has been paused for over an hour', description: "outbox resume --percent-encoded -- 'a%3Bb'" }

  # Job queues.
  - interval: 1m
    input_series:
      - { series: 'outbox_jobs_last_attempt{queue="mail"}', values: '3x40' }
      - { series: 'outbox_jobs_last_attempt{queue="busy"}', values: '0x28 1x2 0x9' }
      - { series: 'outbox_job_duration_seconds_count{queue="mail",type="welcome",outcome="nack"}', values: '0+2x40' }
      - { series: 'outbox_job_duration_seconds_count{queue="mail",type="welcome",outcome="snooze"}', values: '0+9x40' }
      - { series: 'outbox_job_duration_seconds_count{queue="mail",type="digest",outcome="nack"}', values: '0+2x40' }
      - { series: 'outbox_job_duration_seconds_count{queue="mail",type="digest",outcome="ack"}', values: '0+9x40' }
    alert_rule_test:
      - eval_time: 30m
        alertname: OutboxJobsFailing
        exp_alerts:
          - exp_labels: { queue: mail, type: welcome, severity: ticket }
            exp_annotations: { summary: 'Most attempts of job type welcome in queue mail are failing', description: 'outbox jobs' }
      - eval_time: 30m
        alertname: OutboxJobsOnLastAttempt
        exp_alerts:
          - exp_labels: { queue: mail, severity: ticket }
            exp_annotations: { summary: 'Jobs on their last attempt in queue mail: 3', description: 'outbox list --attempts-left 1' }

  # One process is enough to report a stall. A brief stall raises no alert.
  - interval: 15s
    input_series:
      - { series: 'outbox_stalled_seconds{queue="hung",instance="a"}', values: '0x3 300+15x20 0x20' }
      - { series: 'outbox_stalled_seconds{queue="hung",instance="b"}', values: '0x45' }
      - { series: 'outbox_stalled_seconds{queue="brief",instance="a"}', values: '0x5 15 30 45 0x36' }
      - { series: 'outbox_stalled_seconds{queue="outdated",instance="c"}', values: '300x45' }
      - { series: 'outbox_store_up{instance="c"}', values: '0x45' }
      - { series: 'outbox_store_up{instance="a"}', values: '1x45' }
      - { series: 'outbox_stalled_tables{instance="a"}', values: '0x3 1x20 0x20' }
      - { series: 'outbox_stall_check_up{instance="a"}', values: '0x45' }
      - { series: 'outbox_stall_check_up{instance="b"}', values: '1x11 0x33' }
    alert_rule_test:
      - { eval_time: 1m, alertname: OutboxStalled, exp_alerts: [] }
      - eval_time: 3m
        alertname: OutboxStalled
        exp_alerts:
          - exp_labels: { queue: hung, severity: page }
            exp_annotations: { summary: 'Work in queue hung has been stalled for 7m 0s', description: 'outbox why hung' }
      - { eval_time: 8m, alertname: OutboxStalled, exp_alerts: [] }
      - eval_time: 3m
        alertname: OutboxTableStalled
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations: { summary: 'Adopted tables and sources whose rows do not reach the outbox: 1', description: 'outbox why' }
      - { eval_time: 8m, alertname: OutboxTableStalled, exp_alerts: [] }
      - { eval_time: 7m, alertname: OutboxStallCheckFailing, exp_alerts: [] }
      - eval_time: 9m
        alertname: OutboxStallCheckFailing
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations: { summary: 'No process can check for stalled work, so stalls raise no alert', description: 'outbox check' }

  # Customers' dead endpoints raise no alert, unless they are many and the majority.
  - interval: 1m
    input_series:
      - { series: 'outbox_endpoints{queue="tenth",state="failing"}', values: '100x30' }
      - { series: 'outbox_endpoints{queue="tenth",state="healthy"}', values: '900x30' }
      - { series: 'outbox_failed{queue="tenth"}', values: '500x30' }
      - { series: 'outbox_endpoints{queue="few",state="failing"}', values: '2x30' }
      - { series: 'outbox_endpoints{queue="few",state="healthy"}', values: '1x30' }
      - { series: 'outbox_endpoints{queue="most",state="failing"}', values: '600x30' }
      - { series: 'outbox_endpoints{queue="most",state="healthy"}', values: '400x30' }
    alert_rule_test:
      - { eval_time: 30m, alertname: OutboxFailed, exp_alerts: [] }
      - { eval_time: 14m, alertname: OutboxEndpointsFailing, exp_alerts: [] }
      - eval_time: 30m
        alertname: OutboxEndpointsFailing
        exp_alerts:
          - exp_labels: { queue: most, severity: ticket }
            exp_annotations: { summary: 'Most endpoints of queue most are failing: 600', description: 'outbox why most' }

  # Discarded events raise an alert for an hour.
  - interval: 1m
    input_series:
      - { series: 'outbox_unexpected_duplicates_total{queue="orders"}', values: '0x10 1x70' }
      - { series: 'outbox_unexpected_duplicates_total{queue="well"}', values: '0x80' }
    alert_rule_test:
      - eval_time: 30m
        alertname: OutboxUnexpectedDuplicates
        exp_alerts:
          - exp_labels: { queue: orders, severity: ticket }
            exp_annotations: { summary: 'The broker discarded new events of queue orders as duplicates', description: 'If several databases deliver to one stream, give each its own store.name. Then replay the discarded events.' }
      - { eval_time: 80m, alertname: OutboxUnexpectedDuplicates, exp_alerts: [] }

  # Two stores have the same queues. The state of `us` neither hides a problem of `eu` nor raises an alert for it.
  - interval: 1m
    input_series:
      - { series: 'outbox_stalled_seconds{store="eu",queue="orders"}', values: '600x30' }
      - { series: 'outbox_stalled_seconds{store="us",queue="orders"}', values: '0x30' }
      - { series: 'outbox_stall_check_up{store="eu"}', values: '0x30' }
      - { series: 'outbox_stall_check_up{store="us"}', values: '1x30' }
      - { series: 'outbox_sink_up{store="eu",sink="nats",instance="a"}', values: '0x30' }
      - { series: 'outbox_sink_up{store="us",sink="nats",instance="b"}', values: '0x30' }
      - { series: 'outbox_pending{store="eu",queue="orders"}', values: '5x30' }
      - { series: 'outbox_pending{store="us",queue="orders"}', values: '0x30' }
      - { series: 'outbox_failed{store="eu",queue="hooks"}', values: '3x30' }
      - { series: 'outbox_endpoints{store="us",queue="hooks",state="healthy"}', values: '9x30' }
      - { series: 'outbox_job_duration_seconds_count{store="eu",queue="mail",type="welcome",outcome="nack"}', values: '0+2x30' }
      - { series: 'outbox_job_duration_seconds_count{store="us",queue="mail",type="welcome",outcome="ack"}', values: '0+9x30' }
      - { series: 'outbox_unexpected_duplicates_total{store="eu",queue="orders"}', values: '0x10 1x20' }
      - { series: 'outbox_unexpected_duplicates_total{store="us",queue="orders"}', values: '0x30' }
    alert_rule_test:
      - eval_time: 30m
        alertname: OutboxStalled
        exp_alerts:
          - exp_labels: { store: eu, queue: orders, severity: page }
            exp_annotations: { summary: 'Store eu: Work in queue orders has been stalled for 10m 0s', description: 'outbox why orders' }
      - eval_time: 30m
        alertname: OutboxStallCheckFailing
        exp_alerts:
          - exp_labels: { store: eu, severity: page }
            exp_annotations: { summary: 'Store eu: No process can check for stalled work, so stalls raise no alert', description: 'outbox check' }
      - eval_time: 30m
        alertname: OutboxSinkDown
        exp_alerts:
          - exp_labels: { store: eu, sink: nats, instance: a, severity: ticket }
            exp_annotations: { summary: 'Store eu: Sink nats is unavailable on relay a', description: 'outbox why' }
      - eval_time: 30m
        alertname: OutboxFailed
        exp_alerts:
          - exp_labels: { store: eu, queue: hooks, severity: ticket }
            exp_annotations: { summary: 'Store eu: Dead letters in queue hooks: 3', description: 'outbox failed groups' }
      - eval_time: 30m
        alertname: OutboxJobsFailing
        exp_alerts:
          - exp_labels: { store: eu, queue: mail, type: welcome, severity: ticket }
            exp_annotations: { summary: 'Store eu: Most attempts of job type welcome in queue mail are failing', description: 'outbox jobs' }
      - eval_time: 30m
        alertname: OutboxUnexpectedDuplicates
        exp_alerts:
          - exp_labels: { store: eu, queue: orders, severity: ticket }
            exp_annotations: { summary: 'Store eu: The broker discarded new events of queue orders as duplicates', description: 'If several databases deliver to one stream, give each its own store.name. Then replay the discarded events.' }

  # A store whose relays are all gone is reported. Replacing a relay or naming its store raises no alert.
  - interval: 5m
    input_series:
      - { series: 'outbox_build_info{store="eu",instance="a"}', values: '1x2 stale' }
      - { series: 'outbox_build_info{instance="b"}', values: '1 stale' }
      - { series: 'outbox_build_info{store="us",instance="c"}', values: '_ 1 stale' }
      - { series: 'outbox_build_info{store="us",instance="d"}', values: '_ _ 1x3' }
    alert_rule_test:
      - { eval_time: 16m, alertname: OutboxRelaysGone, exp_alerts: [] }
      - eval_time: 18m
        alertname: OutboxRelaysGone
        exp_alerts:
          - exp_labels: { store: eu, severity: page }
            exp_annotations: { summary: 'Store eu: No relay or worker is reporting metrics, so delivery may have stopped', description: 'outbox relays' }

  # Another relay delivers everything, so nothing is pending. An ordinary sink may have recovered unnoticed.
  - interval: 1m
    input_series:
      - { series: 'outbox_sink_up{sink="kafka",instance="b"}', values: '0x10' }
      - { series: 'outbox_published_total{queue="orders",sink="kafka",instance="a"}', values: '0+1x10' }
      - { series: 'outbox_endpoints{queue="customers",state="healthy"}', values: '8x10' }
      - { series: 'outbox_pending{queue="customers"}', values: '0x10' }
      - { series: 'outbox_sink_up{sink="customers",instance="b"}', values: '0x10' }
      - { series: 'outbox_sink_up{sink="idle",instance="b"}', values: '0x10' }
      - { series: 'outbox_published_total{queue="customers",sink="customers",instance="a"}', values: '0+1x10' }
    alert_rule_test:
      - eval_time: 10m
        alertname: OutboxSinkDown
        exp_alerts:
          - exp_labels: { sink: customers, instance: b, severity: ticket }
            exp_annotations: { summary: 'Sink customers is unavailable on relay b', description: 'outbox why' }
