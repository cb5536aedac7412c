package monitor_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/monitor"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A source returns the snapshot that a test has stored. Without one, it acts like a node that does not respond.
type source struct {
	snapshot atomic.Pointer[core.Snapshot]
	polls    atomic.Int32 // number of calls to Snapshot
}

// show stores the snapshot that Snapshot returns from now on.
func (s *source) show(p core.Snapshot) { s.snapshot.Store(&p) }

func (s *source) Snapshot(context.Context, bool) (core.Snapshot, error) {
	s.polls.Add(1)
	if p := s.snapshot.Load(); p != nil {
		return *p, nil
	}
	return core.Snapshot{}, errors.New("node-a is stuck")
}

func (s *source) Counters() []admin.Counter {
	return []admin.Counter{
		{Name: "events_dead", Value: 2}, {Name: "events_clone"}, {Name: "saves", Value: 9},
		{Name: "handshake_read_bytes", Value: 100}, {Name: "socket_read_bytes", Value: 11}, {Name: "socket_written_bytes", Value: 7},
		{Name: "asked", Method: "/g2g.v1.Gossip/Ping", Value: 5}, {Name: "asked_sent_bytes", Method: "/g2g.v1.Gossip/Ping", Value: 50},
		{Name: "answered", Method: "programs", Value: 3},
	}
}

func peer(mode pki.Mode, state view.State) gossip.Peer {
	return gossip.Peer{Entry: view.Entry{MemberRecord: &view.MemberRecord{Mode: mode}, State: state}}
}

// memberSnapshot returns the snapshot of a member with four peers.
func memberSnapshot() core.Snapshot {
	p := core.Snapshot{Name: "node-a", Version: "v1.2.3", GossipAddress: "192.0.2.7:7401", Gossip: &gossip.Snapshot{Converged: true}}
	p.Certificate.NotAfter = time.Unix(1_800_000_000, 0)
	p.DiskDelay = time.Minute // causes the finding disk_slow
	p.DataOverCapacity = true // causes no finding
	p.Gossip.MemberUntil = 1_900_000_000
	p.Gossip.Absent = 3
	p.Gossip.TokenExpiry = 1_850_000_000
	p.Gossip.Relay.Relays = make([]gossip.Relay, 2)
	p.Relaying = core.Relaying{Edges: make([]pki.ID, 3), Connections: 12, Bytes: 4096, Waited: 1500 * time.Millisecond}
	p.Relaying.Paths = map[string]int{"direct": 2, "failed": 0}
	p.Gossip.Peers = []gossip.Peer{peer(pki.Server, view.Alive), peer(pki.Server, view.Alive), peer(pki.Server, view.Dead), peer(pki.Client, view.Late)}
	return p
}

const wantMetrics = `
# HELP g2g_build_info Always 1. The version label is the g2g version.
# TYPE g2g_build_info gauge
g2g_build_info{version="v1.2.3"} 1
# HELP g2g_calls_total Number of RPCs between nodes, by method and side (client for outgoing, server for incoming).
# TYPE g2g_calls_total counter
g2g_calls_total{method="Ping",side="client"} 5
g2g_calls_total{method="programs",side="server"} 3
# HELP g2g_certificate_expiry_timestamp_seconds Unix time at which the node's current certificate expires.
# TYPE g2g_certificate_expiry_timestamp_seconds gauge
g2g_certificate_expiry_timestamp_seconds 1.8e+09
# HELP g2g_converged 1 if the node is not isolated and its active peers agree on which members are alive, otherwise 0.
# TYPE g2g_converged gauge
g2g_converged 1
# HELP g2g_data_over_capacity 1 while the network holds more samples than a node can store, and some of this node's may have no other copy, otherwise 0.
# TYPE g2g_data_over_capacity gauge
g2g_data_over_capacity 1
# HELP g2g_events_total Number of events emitted, by kind.
# TYPE g2g_events_total counter
g2g_events_total{kind="clone"} 0
g2g_events_total{kind="dead"} 2
# HELP g2g_finding 1 while the node reports the finding, otherwise 0, by kind and severity (warning, error).
# TYPE g2g_finding gauge
g2g_finding{kind="alone",severity="warning"} 0
g2g_finding{kind="backend",severity="warning"} 0
g2g_finding{kind="connecting",severity="warning"} 0
g2g_finding{kind="disk_failing",severity="error"} 0
g2g_finding{kind="disk_slow",severity="warning"} 1
g2g_finding{kind="evicted",severity="error"} 0
g2g_finding{kind="expiring",severity="warning"} 0
g2g_finding{kind="forward",severity="warning"} 0
g2g_finding{kind="grpc_version",severity="warning"} 0
g2g_finding{kind="isolated",severity="error"} 0
g2g_finding{kind="no_allow_list",severity="error"} 0
g2g_finding{kind="no_relay",severity="warning"} 0
g2g_finding{kind="old_release",severity="warning"} 0
g2g_finding{kind="outage",severity="warning"} 0
g2g_finding{kind="partitioned",severity="error"} 0
g2g_finding{kind="relay_throttled",severity="warning"} 0
g2g_finding{kind="stalled",severity="error"} 0
g2g_finding{kind="stopping",severity="warning"} 0
g2g_finding{kind="synchronizing",severity="warning"} 0
g2g_finding{kind="unjoined",severity="warning"} 0
g2g_finding{kind="unreachable",severity="error"} 0
# HELP g2g_isolated 1 if the node has lost contact with all of its peers, otherwise 0.
# TYPE g2g_isolated gauge
g2g_isolated 0
# HELP g2g_member 1 if the node is a member of a network, otherwise 0.
# TYPE g2g_member gauge
g2g_member 1
# HELP g2g_membership_expiry_timestamp_seconds Unix time at which the node's membership expires. Absent unless the node joined with a standing token.
# TYPE g2g_membership_expiry_timestamp_seconds gauge
g2g_membership_expiry_timestamp_seconds 1.9e+09
# HELP g2g_nat_connections Number of this node's open connections that began through a relay, by state (direct, trying, failed, busy, private, disabled, proxy, dialer, unsupported).
# TYPE g2g_nat_connections gauge
g2g_nat_connections{state="direct"} 2
g2g_nat_connections{state="failed"} 0
# HELP g2g_peers Number of peers known to this node, by mode (server, client) and state (alive, late, dead, left, evicted, absent).
# TYPE g2g_peers gauge
g2g_peers{mode="client",state="alive"} 0
g2g_peers{mode="client",state="dead"} 0
g2g_peers{mode="client",state="evicted"} 0
g2g_peers{mode="client",state="late"} 1
g2g_peers{mode="client",state="left"} 0
g2g_peers{mode="server",state="absent"} 3
g2g_peers{mode="server",state="alive"} 2
g2g_peers{mode="server",state="dead"} 1
g2g_peers{mode="server",state="evicted"} 0
g2g_peers{mode="server",state="late"} 0
g2g_peers{mode="server",state="left"} 0
# HELP g2g_ready 1 if the node passes its readiness check, otherwise 0.
# TYPE g2g_ready gauge
g2g_ready 1
# HELP g2g_relay_bytes_total Bytes that this node has relayed, in both directions.
# TYPE g2g_relay_bytes_total counter
g2g_relay_bytes_total 4096
# HELP g2g_relay_connections Number of open connections that this node relays.
# TYPE g2g_relay_connections gauge
g2g_relay_connections 12
# HELP g2g_relay_edges Number of members that use this node as their relay.
# TYPE g2g_relay_edges gauge
g2g_relay_edges 3
# HELP g2g_relay_wait_seconds_total Total time that relayed connections have waited because of this node's relay.rate.
# TYPE g2g_relay_wait_seconds_total counter
g2g_relay_wait_seconds_total 1.5
# HELP g2g_relays Number of relays through which this node can be reached.
# TYPE g2g_relays gauge
g2g_relays 2
# HELP g2g_socket_read_bytes_total Bytes read from connections between nodes.
# TYPE g2g_socket_read_bytes_total counter
g2g_socket_read_bytes_total 111
# HELP g2g_socket_written_bytes_total Bytes written to connections between nodes.
# TYPE g2g_socket_written_bytes_total counter
g2g_socket_written_bytes_total 7
# HELP g2g_standing_token_expiry_timestamp_seconds Unix time at which the node's standing token stops admitting new nodes. Absent if it has none or the token is revoked.
# TYPE g2g_standing_token_expiry_timestamp_seconds gauge
g2g_standing_token_expiry_timestamp_seconds 1.85e+09
`

// The collector turns a member's snapshot and counters into wantMetrics, which follow the Prometheus conventions.
func TestCollector(t *testing.T) {
	s := &source{}
	s.show(memberSnapshot())
	c := monitor.CollectorOf(s)
	if err := testutil.CollectAndCompare(c, strings.NewReader(wantMetrics)); err != nil {
		t.Error(err)
	}
	problems, err := testutil.CollectAndLint(c)
	if err != nil || len(problems) > 0 {
		t.Errorf("promlint: %v, %v", problems, err)
	}
	// A node that hangs does not make the whole collection fail. The counters of events, calls, bytes read and bytes written remain.
	hanging := &source{} // has no snapshot, so every poll fails
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(monitor.CollectorOf(hanging))
	if families, err := registry.Gather(); err != nil || len(families) != 4 {
		t.Errorf("with a node that hangs: got %d metric families, %v; want the 4 counters", len(families), err)
	}
}

func get(t *testing.T, h http.Handler, path string) (code int, body string) {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	return w.Code, w.Body.String()
}

// In each state of the node, the HTTP checks, the metrics and the gRPC health service give the expected status, and reveal
// no node names or addresses.
func TestHealth(t *testing.T) {
	member := memberSnapshot()
	leaving, evicted, firstNode, unreachable := member, member, member, member
	unreachable.Gossip = &gossip.Snapshot{InboundError: "dial 192.0.2.7:7401: connection refused"}
	leaving.Leaving = true
	evicted.Gossip = &gossip.Snapshot{Evicted: "evicted by node-b"}
	firstNode.Gossip = &gossip.Snapshot{}
	for _, c := range []struct {
		what          string
		snapshot      *core.Snapshot // nil for a node that does not respond
		alive, ready  int            // status codes of /healthz and /readyz
		why           string         // body of /readyz
		health        grpc_health_v1.HealthCheckResponse_ServingStatus
		metricsStatus int
	}{
		{"a member", &member, 200, 200, "ok", grpc_health_v1.HealthCheckResponse_SERVING, 200},
		{"a first node", &firstNode, 200, 200, "ok", grpc_health_v1.HealthCheckResponse_SERVING, 200},
		{"no member yet", &core.Snapshot{Name: "node-a"}, 200, 503, "the node is not a member of a network yet", grpc_health_v1.HealthCheckResponse_NOT_SERVING, 200},
		{"shutting down", &leaving, 200, 503, "the node is shutting down", grpc_health_v1.HealthCheckResponse_NOT_SERVING, 200},
		{"evicted", &evicted, 200, 503, "the node is no longer a member of its network", grpc_health_v1.HealthCheckResponse_NOT_SERVING, 200},
		{"unreachable", &unreachable, 200, 503, "peers cannot connect to the node", grpc_health_v1.HealthCheckResponse_NOT_SERVING, 200},
		{"not responding", nil, 503, 503, "the node is not responding", grpc_health_v1.HealthCheckResponse_NOT_SERVING, 503},
	} {
		s := &source{}
		s.snapshot.Store(c.snapshot)
		h := monitor.HandlerOf(s)
		if code, _ := get(t, h, "/healthz"); code != c.alive {
			t.Errorf("%s: /healthz returned %d, want %d", c.what, code, c.alive)
		}
		if code, body := get(t, h, "/readyz"); code != c.ready || body != c.why+"\n" {
			t.Errorf("%s: /readyz returned %d %q, want %d %q", c.what, code, body, c.ready, c.why)
		}
		if code, body := get(t, h, "/metrics"); code != c.metricsStatus || strings.Contains(body, "node-") || strings.Contains(body, "192.0.2.7") {
			t.Errorf("%s: /metrics returned %d, want %d without node names or addresses:\n%s", c.what, code, c.metricsStatus, body)
		}
		client := healthClient(t, h)
		got, err := client.Check(t.Context(), &grpc_health_v1.HealthCheckRequest{})
		if err != nil || got.GetStatus() != c.health {
			t.Errorf("%s: the gRPC health check returned %v, %v; want %v", c.what, got, err, c.health)
		}
		if _, err := client.Check(t.Context(), &grpc_health_v1.HealthCheckRequest{Service: "g2g"}); status.Code(err) != codes.NotFound {
			t.Errorf("%s: health check of an unknown service: got %v, want NotFound", c.what, err)
		}
	}
}

// Requests share a recent snapshot, so that they cannot load the node. That also holds while the node does not respond.
func TestRequestsShareASnapshot(t *testing.T) {
	member := memberSnapshot()
	for what, snapshot := range map[string]*core.Snapshot{"a member": &member, "not responding": nil} {
		synctest.Test(t, func(t *testing.T) {
			s := &source{}
			s.snapshot.Store(snapshot)
			h := monitor.HandlerOf(s)
			for second := range int32(3) {
				for _, path := range []string{"/healthz", "/readyz", "/metrics"} {
					get(t, h, path)
				}
				if got, want := s.polls.Load(), second+1; got != want {
					t.Errorf("%s: got %d snapshots after %d bursts of requests, want one for each", what, got, want)
				}
				time.Sleep(time.Second)
			}
		})
	}
}

// healthClient serves h over HTTP/2 without TLS, as g2g serve does, and returns a gRPC health client for it.
func healthClient(t *testing.T, h http.Handler) grpc_health_v1.HealthClient {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: h, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return grpc_health_v1.NewHealthClient(conn)
}

// Watch sends the current status and then each change. For an unknown service, it sends SERVICE_UNKNOWN.
func TestWatch(t *testing.T) {
	testenv.Medium(t)
	s := &source{}
	s.show(core.Snapshot{}) // not a member yet
	client := healthClient(t, monitor.HandlerOf(s))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	watch, err := client.Watch(ctx, &grpc_health_v1.HealthCheckRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []grpc_health_v1.HealthCheckResponse_ServingStatus{
		grpc_health_v1.HealthCheckResponse_NOT_SERVING, grpc_health_v1.HealthCheckResponse_SERVING,
	} {
		got, err := watch.Recv()
		if err != nil || got.GetStatus() != want {
			t.Fatalf("Watch sent %v, %v; want %v", got, err, want)
		}
		s.show(memberSnapshot()) // the node joins, which causes the second status
	}
	cancel()
	if _, err := watch.Recv(); status.Code(err) != codes.Canceled && !errors.Is(err, io.EOF) {
		t.Error(err)
	}
	unknown, err := client.Watch(t.Context(), &grpc_health_v1.HealthCheckRequest{Service: "g2g"})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := unknown.Recv(); err != nil || got.GetStatus() != grpc_health_v1.HealthCheckResponse_SERVICE_UNKNOWN {
		t.Errorf("Watch of an unknown service: got %v, %v; want SERVICE_UNKNOWN", got, err)
	}
}
