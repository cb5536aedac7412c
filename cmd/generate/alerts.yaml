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
      - alert: G2GUnhealthy
        expr: g2g_finding{severity="error",kind!="isolated"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports the error {{ $labels.kind }}; run g2g doctor there"
      - alert: G2GSlowDisk
        expr: g2g_finding{kind="disk_slow"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a slow disk, which delays joins, evictions and broadcasts"
      - alert: G2GNoRelay
        expr: g2g_finding{kind="no_relay"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no relay, so some peers may be unable to call it; run g2g doctor there"
      - alert: G2GRelayThrottled
        # Fires only for the relay, which is where the setting must change.
        expr: rate(g2g_relay_wait_seconds_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is throttling relayed traffic; raise its limit with g2g config set relay.rate RATE"
      - alert: G2GCallsFailing
        # The ignored codes are normal results for many applications. Add any others that yours uses that way.
        expr: >-
          sum without (code) (rate(g2g_service_errors_total{code!~"Canceled|NotFound|AlreadyExists"}[5m]))
          / (rate(g2g_service_calls_total[5m]) > 0) > 0.5
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Most calls to {{ $labels.service }} fail on {{ $labels.instance }}; run g2g why '{{ $labels.service }}' there"
      - alert: G2GStandingTokenExpiring
        # With the default TTL of 90 days, this fires 10 days before new nodes can no longer join.
        expr: max by (job) (g2g_finding{kind="expiring"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A standing token or the memberships that it granted will expire soon; replace the token"
      - alert: G2GMembershipExpiring
        expr: g2g_finding{kind="expiring"} == 1 and ignoring (kind, severity) g2g_membership_expiry_timestamp_seconds - time() < 7 * 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} loses its membership within a week; give it a newer standing token"
      - alert: G2GPeerDead
        # The reports of all nodes are aggregated into a single alert. After dead.keep, a server counts as absent.
        expr: max by (job) (sum without (state) (g2g_peers{mode="server",state=~"dead|absent"})) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Dead or absent servers: {{ $value }}; list them with g2g doctor --all, and start or forget them"
      - alert: G2GOutage
        # The larger side of a partition reports this.
        expr: max by (job) (g2g_finding{kind="outage"}) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Several members went silent together and have not returned; run g2g doctor on a member"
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
