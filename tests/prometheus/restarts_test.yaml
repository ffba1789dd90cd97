# Tests that alerts survive missed scrapes and crash loops, and that ordinary restarts raise none.
# `stale` is a failed scrape, and `_` continues the gap. The label `store` names the situation.
rule_files: [../../deploy/prometheus/rules.yaml]
evaluation_interval: 30s
tests:
  # Every second scrape fails. Each alert fires without interruption, and ends after the last process has gone.
  - interval: 1m
    input_series:
      - { series: 'outbox_build_info', values: &ones '1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale' }
      - { series: 'outbox_pending{queue="q"}', values: *ones }
      - { series: 'outbox_stalled_seconds{queue="q"}', values: *ones }
      - { series: 'outbox_stalled_tables', values: *ones }
      - { series: 'outbox_failed{queue="q"}', values: *ones }
      - { series: 'outbox_jobs_last_attempt{queue="q"}', values: *ones }
      - { series: 'outbox_endpoints{queue="hooks",state="healthy"}', values: *ones }
      - { series: 'outbox_endpoints{queue="hooks",state="failing"}', values: '10 stale 10 stale 10 stale 10 stale 10 stale 10 stale 10 stale 10 stale 10 stale 10 stale 10 stale' }
      - { series: 'outbox_stall_check_up', values: &zeros '0 stale 0 stale 0 stale 0 stale 0 stale 0 stale 0 stale 0 stale 0 stale 0 stale 0 stale' }
      - { series: 'outbox_store_up{store="down"}', values: *zeros }
      - { series: 'outbox_sink_up{sink="s"}', values: *zeros }
      - { series: 'up', values: '1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0' }
    promql_expr_test:
      - expr: count by (alertname, store) (count_over_time(ALERTS{alertstate="firing"}[5m]) >= 10)
        eval_time: 21m
        exp_samples:
          - { labels: '{alertname="OutboxStalled"}', value: 1 }
          - { labels: '{alertname="OutboxTableStalled"}', value: 1 }
          - { labels: '{alertname="OutboxFailed"}', value: 1 }
          - { labels: '{alertname="OutboxJobsOnLastAttempt"}', value: 1 }
          - { labels: '{alertname="OutboxEndpointsFailing"}', value: 1 }
          - { labels: '{alertname="OutboxStallCheckFailing"}', value: 1 }
          - { labels: '{alertname="OutboxStoreDown",store="down"}', value: 1 }
          - { labels: '{alertname="OutboxSinkDown"}', value: 1 }
      - expr: count by (alertname, store) (ALERTS{alertstate="firing"})
        eval_time: 32m
        exp_samples:
          - { labels: '{alertname="OutboxRelaysGone"}', value: 1 }

  # A gap does not restart the hour of a pause.
  - interval: 1m
    input_series:
      - { series: 'outbox_build_info', values: '1x61' }
      - { series: 'outbox_queue_paused{queue="q"}', values: '1x30 stale _x4 1x26' }
    promql_expr_test:
      - expr: count by (alertname, store) (ALERTS{alertstate="firing"})
        eval_time: 61m
        exp_samples:
          - { labels: '{alertname="OutboxPaused"}', value: 1 }

  # Each pod has a new address, and is scraped once. The first sample without a stall ends the page.
  - interval: 30s
    input_series:
      - { series: 'outbox_build_info', values: '1x20' }
      - { series: 'outbox_stalled_seconds{queue="q",instance="a"}', values: '900 stale' }
      - { series: 'outbox_stalled_seconds{queue="q",instance="b"}', values: '_x3 900 stale' }
      - { series: 'outbox_stalled_seconds{queue="q",instance="c"}', values: '_x6 900 stale' }
      - { series: 'outbox_stalled_seconds{queue="q",instance="d"}', values: '_x9 900 stale' }
      - { series: 'outbox_stalled_seconds{queue="q",instance="e"}', values: '_x12 900 stale' }
      - { series: 'outbox_stalled_seconds{queue="q",instance="f"}', values: '_x15 900 stale' }
      - { series: 'outbox_stalled_seconds{queue="q",instance="g"}', values: '_x18 0 stale' }
    promql_expr_test:
      - expr: count by (alertname, store) (count_over_time(ALERTS{alertstate="firing"}[4m]) >= 8)
        eval_time: 8m30s
        exp_samples:
          - { labels: '{alertname="OutboxStalled"}', value: 1 }
      - expr: count by (alertname, store) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname, store) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []

  # A restarted relay reports its sink as available until it has tried it.
  - interval: 30s
    input_series:
      - { series: 'outbox_build_info', values: '1x20' }
      - { series: 'outbox_pending{queue="q"}', values: '1x20' }
      - { series: 'outbox_sink_up{sink="s"}', values: '0x5 1 0x5 1x7' }
      - { series: 'process_start_time_seconds', values: '0x5 175x14' }
    promql_expr_test:
      - expr: count by (alertname, store) (count_over_time(ALERTS{alertstate="firing"}[1m]) >= 2)
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="OutboxSinkDown"}', value: 1 }
      - expr: count by (alertname, store) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples: []

  # Kubernetes waits 5 minutes between starts. The page lasts until a process stays up.
  - interval: 30s
    input_series:
      - { series: 'outbox_build_info{store="eu"}', values: '1 stale _x9 1 stale _x9 1x5' }
    promql_expr_test:
      - expr: count by (alertname, store) (count_over_time(ALERTS{alertstate="firing"}[8m]) >= 16)
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="OutboxRelaysGone"}', value: 1 }
          - { labels: '{alertname="OutboxRelaysGone",store="eu"}', value: 1 }
      - expr: count by (alertname, store) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples: []

  # A new process has counted before its first scrape. Counts from long before a restart raise nothing.
  - interval: 1m
    input_series:
      - { series: 'outbox_build_info', values: '1x20' }
      - { series: 'process_start_time_seconds{instance="a"}', values: '0+60x20' }
      - { series: 'outbox_claims_expired_total{queue="q",instance="a"}', values: '_x10 1 stale' }
      - { series: 'outbox_lease_lost_total{queue="q",instance="a"}', values: '_x10 1 stale' }
      - { series: 'outbox_scan_misses_total{queue="q",instance="a"}', values: '_x10 1 stale' }
      - { series: 'outbox_unexpected_duplicates_total{queue="q",instance="a"}', values: '_x10 1 stale' }
      - { series: 'outbox_job_duration_seconds_count{queue="q",outcome="nack",instance="a"}', values: *ones }
      - { series: 'process_start_time_seconds{store="old",instance="b"}', values: '-9000x10 650x9' }
      - { series: 'outbox_claims_expired_total{store="old",queue="q",instance="b"}', values: '5x10 0x9' }
    promql_expr_test:
      - expr: count by (alertname, store) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="OutboxClaimsExpired"}', value: 1 }
          - { labels: '{alertname="OutboxLeaseLost"}', value: 1 }
          - { labels: '{alertname="OutboxScanMissed"}', value: 1 }
          - { labels: '{alertname="OutboxUnexpectedDuplicates"}', value: 1 }
          - { labels: '{alertname="OutboxJobsFailing"}', value: 1 }

  # Ordinary restarts raise no alert.
  - interval: 15s
    input_series:
      - { series: 'outbox_build_info', values: '1x8 stale _x5 1x40' }
      - { series: 'outbox_stalled_seconds{store="rolling",queue="q",instance="a"}', values: '0x4 30 45 stale' }
      - { series: 'outbox_stalled_seconds{store="rolling",queue="q",instance="b"}', values: '_x9 0x40' }
      - { series: 'outbox_store_up{store="rolling",instance="a"}', values: '1x6 stale' }
      - { series: 'outbox_store_up{store="rolling",instance="b"}', values: '_x8 0 1x40' }
      - { series: 'outbox_failed{store="rolling",queue="q",instance="a"}', values: '0x5 1 stale' }
      - { series: 'outbox_pending{store="rolling",queue="q",instance="b"}', values: '_x9 0x40' }
      - { series: 'outbox_stalled_seconds{store="scaled-to-zero",queue="q"}', values: '0x8 stale' }
      - { series: 'outbox_stalled_seconds{store="one-sample",queue="q"}', values: '0x3 900 stale' }
      - { series: 'outbox_stalled_tables{store="one-sample"}', values: '0x3 1 stale' }
      - { series: 'outbox_stall_check_up{store="one-sample"}', values: '1x3 0 stale' }
      - { series: 'outbox_store_up{store="stopped-while-starting"}', values: '0 stale' }
      - { series: 'outbox_sink_up{store="replaced",sink="s",instance="c"}', values: '0x12 stale' }
      - { series: 'outbox_pending{store="replaced",queue="q"}', values: '1x50' }
    promql_expr_test:
      - expr: count by (alertname, store) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 12m
        exp_samples: []

  # One bad sample does not page with a slow scrape interval either.
  - interval: 1m
    input_series:
      - { series: 'outbox_build_info', values: '1x5' }
      - { series: 'outbox_stalled_seconds{queue="q"}', values: '0 900 stale' }
    promql_expr_test:
      - expr: count by (alertname, store) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 5m
        exp_samples: []

  # A page ends at once when its queue is removed, and a later restart does not bring it back.
  - interval: 1m
    input_series:
      - { series: 'outbox_build_info', values: '1x8' }
      - { series: 'outbox_stalled_seconds{queue="typo"}', values: '900x3 stale' }
      - { series: 'outbox_stalled_seconds{queue="q"}', values: '0x4 stale' }
    promql_expr_test:
      - expr: count by (alertname, store) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="OutboxStalled"}', value: 1 }
      - expr: count by (alertname, store) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname, store) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: []
