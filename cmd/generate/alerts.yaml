groups:
  - name: g2g
    rules:
      - alert: G2GNodeDown
        expr: up{job="g2g"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is down or its event loop is stuck"
      - alert: G2GIsolated
        expr: g2g_isolated == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach any of its peers; run g2g events for the cause"
      - alert: G2GPeerDead
        # A stalled node still responds to scrapes, so only its peers can detect the failure.
        # Their reports are aggregated into a single alert.
        expr: max by (job) (g2g_peers{mode="server",state="dead"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Dead members: {{ $value }}; list them with g2g peers -f state:dead and inspect them with g2g why PEER"
      - alert: G2GMembersDisagree
        # A node tracks up to 256 peers by default, so views are expected to differ in larger networks.
        expr: g2g_converged == 0 and sum without (mode, state) (g2g_peers{mode="server",state="alive"}) < 256
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} and its peers disagree about membership; the network may be partitioned"
      - alert: G2GCertificateEnds
        # Assumes that leaf.life is over 3h, so that healthy nodes renew before the last hour.
        expr: g2g_certificate_expiry_timestamp_seconds - time() < 3600
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has not renewed its certificate; check its log for the cause"
      - alert: G2GClone
        expr: increase(g2g_events_total{kind="clone"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} detected two nodes running from copies of the same data directory; stop one"
      - alert: G2GHandlerFails
        expr: increase(g2g_events_total{kind="handler"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has an event handler that is failing or too slow; check the node's log"
