# Tests that a store whose relays are all gone is reported for a day. The long interval keeps this test fast.
rule_files: [../../deploy/prometheus/rules.yaml]
evaluation_interval: 15m
tests:
  - interval: 5m
    input_series:
      - { series: 'outbox_build_info{store="eu",instance="a"}', values: '1x2 stale' }
      - { series: 'outbox_build_info{instance="b"}', values: '1 stale' }
      - { series: 'outbox_build_info{store="us",instance="c"}', values: '_ 1 stale' }
      - { series: 'outbox_build_info{store="us",instance="d"}', values: '_ _ 1x300' }
    alert_rule_test:
      - eval_time: 24h
        alertname: OutboxRelaysGone
        exp_alerts:
          - exp_labels: { store: eu, severity: page }
            exp_annotations: { summary: 'Store eu: No relay or worker is reporting metrics, so delivery may have stopped', description: 'outbox relays' }
      - { eval_time: 24h15m, alertname: OutboxRelaysGone, exp_alerts: [] }
