groups:
  - name: g2g
    rules:
      - alert: G2GNodeDown
        expr: up{job="g2g"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not run, or its loop hangs"
      - alert: G2GIsolated
        expr: g2g_isolated == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reaches none of its peers: g2g events says why"
      - alert: G2GPeerDead
        # A stalled node still answers Prometheus: only its peers know. One alert stands for all that see it.
        expr: max by (job) (g2g_peers{mode="server",state="dead"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "members are dead ({{ $value }}): g2g peers -f state:dead names them, g2g why PEER says why"
      - alert: G2GMembersDisagree
        # A node lists up to 256 others. In a larger network lists differ.
        expr: g2g_converged == 0 and sum without (mode, state) (g2g_peers{mode="server",state="alive"}) < 256
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} and its peers list different members: the network may have parted"
      - alert: G2GCertificateEnds
        # For a leaf.life above 3h. Nodes renew their certificates long before.
        expr: g2g_certificate_expiry_timestamp_seconds - time() < 3600
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not renew its certificate: its log says why"
      - alert: G2GClone
        expr: increase(g2g_events_total{kind="clone"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows of two nodes that run from copies of one folder: stop one"
      - alert: G2GHandlerFails
        expr: increase(g2g_events_total{kind="handler"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs a program on events that fails or is too slow: its log says why"
