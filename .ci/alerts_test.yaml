# For promtool test rules: which alerts fire on which metrics.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a healthy node
    interval: 1m
    input_series:
      - {series: 'up{job="g2g",instance="a"}', values: 1x30}
      - {series: 'g2g_isolated{job="g2g",instance="a"}', values: 0x30}
      - {series: 'g2g_finding{job="g2g",instance="a",kind="stalled",severity="error"}', values: 0x30}
      - {series: 'g2g_finding{job="g2g",instance="a",kind="expiring",severity="warning"}', values: 0x30}
      - {series: 'g2g_membership_expiry_timestamp_seconds{job="g2g",instance="a"}', values: 86400x30} # a short-lived token
      - {series: 'g2g_finding{job="g2g",instance="a",kind="no_relay",severity="warning"}', values: 0x30}
      - {series: 'g2g_relay_wait_seconds_total{job="g2g",instance="a"}', values: 0+1x30} # brief waits
      - {series: 'g2g_converged{job="g2g",instance="a"}', values: 1x30}
      - {series: 'g2g_peers{job="g2g",instance="a",mode="server",state="alive"}', values: 4x30}
      - {series: 'g2g_peers{job="g2g",instance="a",mode="server",state="dead"}', values: 0x30}
      - {series: 'g2g_certificate_expiry_timestamp_seconds{job="g2g",instance="a"}', values: 86400x30}
      - {series: 'g2g_events_total{job="g2g",instance="a",kind="clone"}', values: 0x30}
      - {series: 'g2g_events_total{job="g2g",instance="a",kind="handler"}', values: 0x30}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
  - name: everything is wrong
    interval: 1m
    input_series:
      - {series: 'up{job="g2g",instance="b"}', values: 0x30}
      - {series: 'g2g_isolated{job="g2g",instance="b"}', values: 1x30}
      - {series: 'g2g_finding{job="g2g",instance="b",kind="isolated",severity="error"}', values: 1x30}
      - {series: 'g2g_finding{job="g2g",instance="b",kind="stalled",severity="error"}', values: 1x30}
      - {series: 'g2g_finding{job="g2g",instance="b",kind="disk_slow",severity="warning"}', values: 1x30}
      - {series: 'g2g_finding{job="g2g",instance="b",kind="outage",severity="warning"}', values: 1x30}
      - {series: 'g2g_finding{job="g2g",instance="b",kind="expiring",severity="warning"}', values: 1x30}
      - {series: 'g2g_membership_expiry_timestamp_seconds{job="g2g",instance="b"}', values: 86400x30}
      - {series: 'g2g_finding{job="g2g",instance="b",kind="no_relay",severity="warning"}', values: 1x30}
      - {series: 'g2g_relay_wait_seconds_total{job="g2g",instance="b"}', values: 0+50x30}
      - {series: 'g2g_converged{job="g2g",instance="b"}', values: 0x30}
      - {series: 'g2g_peers{job="g2g",instance="b",mode="server",state="alive"}', values: 4x30}
      - {series: 'g2g_peers{job="g2g",instance="b",mode="server",state="dead"}', values: 1x30}
      - {series: 'g2g_certificate_expiry_timestamp_seconds{job="g2g",instance="b"}', values: 3600x30}
      - {series: 'g2g_events_total{job="g2g",instance="b",kind="clone"}', values: 0x25 1x5}
      - {series: 'g2g_events_total{job="g2g",instance="b",kind="handler"}', values: 0x25 1x5}
    promql_expr_test:
      - expr: sort(sum by (alertname) (ALERTS{alertstate="firing"}))
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="G2GNodeDown"}', value: 1}
          - {labels: '{alertname="G2GIsolated"}', value: 1}
          - {labels: '{alertname="G2GUnhealthy"}', value: 1}
          - {labels: '{alertname="G2GSlowDisk"}', value: 1}
          - {labels: '{alertname="G2GNoRelay"}', value: 1}
          - {labels: '{alertname="G2GRelayThrottled"}', value: 1}
          - {labels: '{alertname="G2GStandingTokenExpiring"}', value: 1}
          - {labels: '{alertname="G2GMembershipExpiring"}', value: 1}
          - {labels: '{alertname="G2GPeerDead"}', value: 1}
          - {labels: '{alertname="G2GOutage"}', value: 1}
          - {labels: '{alertname="G2GMembersDisagree"}', value: 1}
          - {labels: '{alertname="G2GCertificateEnds"}', value: 1}
          - {labels: '{alertname="G2GClone"}', value: 1}
          - {labels: '{alertname="G2GHandlerFails"}', value: 1}
  - name: a network whose nodes list a part of it
    interval: 1m
    input_series:
      - {series: 'g2g_converged{job="g2g",instance="c"}', values: 0x30}
      - {series: 'g2g_peers{job="g2g",instance="c",mode="server",state="alive"}', values: 256x30}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
  - name: a token that expires long before the memberships
    interval: 1m
    input_series:
      - {series: 'g2g_finding{job="g2g",instance="d",kind="expiring",severity="warning"}', values: 1x30}
      - {series: 'g2g_membership_expiry_timestamp_seconds{job="g2g",instance="d"}', values: 3456000x30}
    promql_expr_test:
      - expr: sum by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="G2GStandingTokenExpiring"}', value: 1}
