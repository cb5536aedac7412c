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
      - {series: 'g2g_peers{job="g2g",instance="a",mode="server",state="absent"}', values: 0x30}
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
      - {series: 'g2g_service_calls_total{job="g2g",instance="b",service="a.B",side="client"}', values: 0+10x30}
      - {series: 'g2g_service_errors_total{job="g2g",instance="b",service="a.B",side="client",code="Internal"}', values: 0+10x30}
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
          - {labels: '{alertname="G2GCallsFailing"}', value: 1}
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
  - name: a dead server stays absent after dead.keep, until it is forgotten
    interval: 1m
    input_series:
      - {series: 'g2g_peers{job="g2g",instance="a",mode="server",state="dead"}', values: 1x9 0x20}
      - {series: 'g2g_peers{job="g2g",instance="a",mode="server",state="absent"}', values: 0x9 1x14 0x5}
      # A node of 0.8 has no series for absent servers.
      - {series: 'g2g_peers{job="g2g",instance="b",mode="server",state="dead"}', values: 1x9 0x20}
    alert_rule_test:
      - alertname: G2GPeerDead
        eval_time: 10m
        exp_alerts: &one_server
          - exp_labels: {job: g2g, severity: warning}
            exp_annotations: {summary: "Dead or absent servers: 1; list them with g2g doctor --all, and start or forget them"}
      - {alertname: G2GPeerDead, eval_time: 24m, exp_alerts: *one_server}
      - {alertname: G2GPeerDead, eval_time: 26m, exp_alerts: []}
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
  - name: over half of the calls fail, with several codes
    interval: 1m
    input_series:
      - {series: 'g2g_service_calls_total{instance="e",service="a.B",side="client"}', values: 0+100x30}
      - {series: 'g2g_service_errors_total{instance="e",service="a.B",side="client",code="Internal"}', values: 0+26x30}
      - {series: 'g2g_service_errors_total{instance="e",service="a.B",side="client",code="PermissionDenied"}', values: 0+25x30}
      # Successful calls to another service, on the other side or on another node do not hide them.
      - {series: 'g2g_service_calls_total{instance="e",service="a.C",side="client"}', values: 0+900x30}
      - {series: 'g2g_service_calls_total{instance="e",service="a.B",side="server"}', values: 0+900x30}
      - {series: 'g2g_service_calls_total{instance="f",service="a.B",side="client"}', values: 0+900x30}
    alert_rule_test:
      - {alertname: G2GCallsFailing, eval_time: 5m, exp_alerts: []}
      - alertname: G2GCallsFailing
        eval_time: 6m
        exp_alerts:
          - exp_labels: {instance: e, service: a.B, side: client, severity: critical}
            exp_annotations: {summary: "Most calls to a.B fail on e; run g2g why 'a.B' there"}
  - name: calls fail too rarely, too briefly or with ignored codes
    interval: 1m
    input_series:
      - {series: 'g2g_service_calls_total{instance="e",service="half",side="client"}', values: 0+100x30}
      - {series: 'g2g_service_errors_total{instance="e",service="half",side="client",code="Internal"}', values: 0+50x30}
      - {series: 'g2g_service_calls_total{instance="e",service="ignored",side="client"}', values: 0+100x30}
      - {series: 'g2g_service_errors_total{instance="e",service="ignored",side="client",code="Internal"}', values: 0+45x30}
      - {series: 'g2g_service_errors_total{instance="e",service="ignored",side="client",code="Canceled"}', values: 0+15x30}
      - {series: 'g2g_service_errors_total{instance="e",service="ignored",side="client",code="NotFound"}', values: 0+15x30}
      - {series: 'g2g_service_errors_total{instance="e",service="ignored",side="client",code="AlreadyExists"}', values: 0+15x30}
      - {series: 'g2g_service_calls_total{instance="e",service="idle",side="client"}', values: 100x30}
      - {series: 'g2g_service_errors_total{instance="e",service="idle",side="client",code="Internal"}', values: 100x30}
      # Streams that began long ago end with errors.
      - {series: 'g2g_service_calls_total{instance="e",service="ending",side="client"}', values: 100x30}
      - {series: 'g2g_service_errors_total{instance="e",service="ending",side="client",code="Unavailable"}', values: 0+1x30}
      - {series: 'g2g_service_calls_total{instance="e",service="once",side="client"}', values: 1x10 2x20}
      - {series: 'g2g_service_errors_total{instance="e",service="once",side="client",code="Internal"}', values: 1x10 2x20}
      - {series: 'g2g_service_calls_total{instance="e",service="brief",side="client"}', values: 0+100x30}
      - {series: 'g2g_service_errors_total{instance="e",service="brief",side="client",code="Internal"}', values: 0x10 100+100x3 400x15}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[30m])', eval_time: 30m, exp_samples: []}
  - name: a code has no series until its first error, and the errors end later
    interval: 1m
    input_series:
      - {series: 'g2g_service_calls_total{instance="e",service="a.B",side="server"}', values: 0+100x30}
      - {series: 'g2g_service_errors_total{instance="e",service="a.B",side="server",code="PermissionDenied"}', values: _x10 100+100x10 1100x9}
    alert_rule_test:
      - {alertname: G2GCallsFailing, eval_time: 14m, exp_alerts: []}
      - alertname: G2GCallsFailing
        eval_time: 18m
        exp_alerts:
          - exp_labels: {instance: e, service: a.B, side: server, severity: critical}
            exp_annotations: {summary: "Most calls to a.B fail on e; run g2g why 'a.B' there"}
      - {alertname: G2GCallsFailing, eval_time: 24m, exp_alerts: []}
  - name: a restart resets the counters
    interval: 1m
    input_series:
      - {series: 'g2g_service_calls_total{instance="e",service="a.B",side="client"}', values: 0+100x10 100+100x19}
      - {series: 'g2g_service_errors_total{instance="e",service="a.B",side="client",code="Internal"}', values: 0+90x10 90+90x19}
      # The reset of a service that fails rarely does not look like a rise in its errors.
      - {series: 'g2g_service_calls_total{instance="e",service="a.C",side="client"}', values: 9000+100x10 100+100x19}
      - {series: 'g2g_service_errors_total{instance="e",service="a.C",side="client",code="Internal"}', values: 8000+10x10 10+10x19}
    alert_rule_test:
      - alertname: G2GCallsFailing
        eval_time: 12m
        exp_alerts:
          - exp_labels: {instance: e, service: a.B, side: client, severity: critical}
            exp_annotations: {summary: "Most calls to a.B fail on e; run g2g why 'a.B' there"}
      - alertname: G2GCallsFailing
        eval_time: 17m
        exp_alerts:
          - exp_labels: {instance: e, service: a.B, side: client, severity: critical}
            exp_annotations: {summary: "Most calls to a.B fail on e; run g2g why 'a.B' there"}
