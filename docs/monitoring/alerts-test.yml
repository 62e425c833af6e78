# promtool test rules alerts-test.yml
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'quorate_sessions{job="db", instance="a"}', values: "1x10 stale"}
      - {series: 'up{job="db", instance="a"}', values: "1x10 0x120"}
      - {series: 'up{job="web", instance="b"}', values: "0x130"}
    alert_rule_test:
      - {eval_time: 10m, alertname: QuorateClusterDown}
      - eval_time: 120m
        alertname: QuorateClusterDown
        exp_alerts:
          - {exp_labels: {severity: critical}, exp_annotations: {summary: "No node serves metrics."}}
      - eval_time: 120m
        alertname: QuorateNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, job: db, instance: a}
            exp_annotations: {summary: "A node does not serve its metrics."}
