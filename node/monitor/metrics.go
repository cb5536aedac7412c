package monitor

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

var (
	buildInfo = describe("g2g_build_info", "Always 1. The version label is the g2g version.", "version")
	member    = describe("g2g_member", "1 if the node is a member of a network, otherwise 0.")
	peers     = describe("g2g_peers",
		"Number of peers known to this node, by mode (server, client) and state (alive, late, dead, left, evicted, absent).", "mode", "state")
	isolated     = describe("g2g_isolated", "1 if the node has lost contact with all of its peers, otherwise 0.")
	converged    = describe("g2g_converged", "1 if the node is not isolated and its active peers agree on which members are alive, otherwise 0.")
	certExpiry   = describe("g2g_certificate_expiry_timestamp_seconds", "Unix time at which the node's current certificate expires.")
	events       = describe("g2g_events_total", "Number of events emitted, by kind.", "kind")
	calls        = describe("g2g_calls_total", "Number of RPCs between nodes, by method and side (client for outgoing, server for incoming).", "method", "side")
	readBytes    = describe("g2g_socket_read_bytes_total", "Bytes read from connections between nodes.")
	writtenBytes = describe("g2g_socket_written_bytes_total", "Bytes written to connections between nodes.")
	resumed      = describe("g2g_connections_resumed_total", "Times that a connection with sessions has continued on a new socket, as caller or provider.")

	ready    = describe("g2g_ready", "1 if the node passes its readiness check, otherwise 0.")
	findings = describe("g2g_finding",
		"1 while the node reports the finding, otherwise 0, by kind and severity (warning, error).", "kind", "severity")
	membershipExpiry = describe("g2g_membership_expiry_timestamp_seconds",
		"Unix time at which the node's membership expires. Absent unless the node joined with a standing token.")
	tokenExpiry = describe("g2g_standing_token_expiry_timestamp_seconds",
		"Unix time at which the node's standing token stops admitting new nodes. Absent if it has none or the token is revoked.")

	overCapacity = describe("g2g_data_over_capacity",
		"1 while the network holds more samples than a node can store, and some of this node's may have no other copy, otherwise 0.")

	serviceCalls = describe("g2g_service_calls_total",
		"Number of calls or tunnels, by service and side (server for a route or Go service, client for a forward).", "service", "side")
	serviceErrors = describe("g2g_service_errors_total",
		"Number of calls or tunnels that failed, by service, side and gRPC status code.", "service", "side", "code")
	serviceDenied = describe("g2g_service_denied_total",
		"Number of calls or tunnels that this node's allow list refused or ended, by service and side.", "service", "side")
	serviceRunning = describe("g2g_service_calls_in_flight", "Number of calls or tunnels in flight, by service and side.", "service", "side")
	serviceLatency = describe("g2g_service_latency_seconds",
		"Histogram of the duration of a gRPC call, or of a tunnel's time to connect, by service and side.", "service", "side")
	methodCalls = describe("g2g_method_calls_total",
		"Number of gRPC calls that have ended, by service, side, method and status code, including OK.",
		"service", "side", "method", "code")
	routeUp = describe("g2g_route_up", "0 while the route's backend is unhealthy, otherwise 1, by service.", "service")

	forwardDenied = describe("g2g_forward_denied_total",
		"Number of calls or tunnels of a forward that failed because a provider's allow list denied them, by service.", "service")
	forwardFailing = describe("g2g_forward_failing",
		"1 while a forward is failing, and absent otherwise, by service, listen address and cause.", "service", "listen", "cause")

	relays           = describe("g2g_relays", "Number of relays through which this node can be reached.")
	relayEdges       = describe("g2g_relay_edges", "Number of members that use this node as their relay.")
	relayConnections = describe("g2g_relay_connections", "Number of open connections that this node relays.")
	relayBytes       = describe("g2g_relay_bytes_total", "Bytes that this node has relayed, in both directions.")
	relayWait        = describe("g2g_relay_wait_seconds_total",
		"Total time that relayed connections have waited because of this node's relay.rate.")
	natConnections = describe("g2g_nat_connections", "Number of this node's open connections that began through a relay, "+
		"by state (direct, trying, failed, busy, private, disabled, proxy, dialer, unsupported).", "state")

	descriptions = []*prometheus.Desc{
		buildInfo, member, ready, findings, peers, isolated, converged, certExpiry, membershipExpiry, tokenExpiry,
		events, calls, readBytes, writtenBytes, overCapacity,
		serviceCalls, serviceErrors, serviceDenied, serviceRunning, serviceLatency, methodCalls,
		routeUp, forwardDenied, forwardFailing,
		relays, relayEdges, relayConnections, relayBytes, relayWait, natConnections,
	}
)

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

// Collector returns a Prometheus collector for the g2g_* metrics, to register with your own
// registry. If the node does not respond, the collector reports the counters and omits the gauges.
func Collector(n *node.Node) prometheus.Collector { return collectorOf(sourceOf(n)) }

func collectorOf(s source) collector { return collector{&reportCache{source: s}} }

type collector struct{ *reportCache }

// Describe implements prometheus.Collector.
func (c collector) Describe(to chan<- *prometheus.Desc) {
	for _, d := range descriptions {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(to chan<- prometheus.Metric) {
	m := metrics{to}
	m.addCounters(c.source.Counters())
	if p, err := c.get(); err == nil {
		m.addReport(p)
	}
}

// metrics sends metrics to a Prometheus channel.
type metrics struct{ to chan<- prometheus.Metric }

func (m metrics) add(d *prometheus.Desc, kind prometheus.ValueType, value float64, labels ...string) {
	m.to <- prometheus.MustNewConstMetric(d, kind, value, labels...)
}

func (m metrics) gauge(d *prometheus.Desc, value float64, labels ...string) {
	m.add(d, prometheus.GaugeValue, value, labels...)
}

// flag sends a gauge that is 1 if isSet is true, and 0 otherwise.
func (m metrics) flag(d *prometheus.Desc, isSet bool, labels ...string) {
	value := 0.0
	if isSet {
		value = 1
	}
	m.gauge(d, value, labels...)
}

// addReport sends the metrics that come from a snapshot of the node and its diagnosis.
func (m metrics) addReport(p report) {
	m.gauge(buildInfo, 1, strings.ToValidUTF8(p.Version, "?"))
	m.flag(member, p.Gossip != nil && p.Gossip.Evicted == "")
	m.flag(ready, p.unready == nil)
	for _, c := range health.Classes {
		m.flag(findings, p.found[c.Kind], string(c.Kind), c.Severity)
	}
	m.addServices(p)

	// The remaining metrics exist only once the node has joined a network.
	if p.Gossip == nil {
		return
	}

	if at := p.Gossip.MemberUntil; at != 0 {
		m.gauge(membershipExpiry, float64(at))
	}
	if at := p.Gossip.TokenExpiry; at != 0 {
		m.gauge(tokenExpiry, float64(at))
	}

	m.addRelays(p)
	m.flag(isolated, p.Gossip.Isolated)
	m.flag(converged, p.Gossip.Converged)
	m.flag(overCapacity, p.DataOverCapacity)
	m.gauge(certExpiry, float64(p.Certificate.NotAfter.Unix()))

	type group struct {
		mode  pki.Mode
		state view.State
	}
	sizes := map[group]int{}
	for _, peer := range p.Gossip.Peers {
		sizes[group{peer.Mode, peer.State}]++
	}
	for _, mode := range []pki.Mode{pki.Server, pki.Client} {
		for state := view.Alive; state <= view.Evicted; state++ {
			m.gauge(peers, float64(sizes[group{mode, state}]), mode.String(), state.String())
		}
	}
	m.gauge(peers, float64(p.Gossip.Absent), pki.Server.String(), "absent")
}

func (m metrics) addRelays(p report) {
	m.gauge(relays, float64(len(p.Gossip.Relay.Relays)))
	m.gauge(relayEdges, float64(len(p.Relaying.Edges)))
	m.gauge(relayConnections, float64(p.Relaying.Connections))
	m.add(relayBytes, prometheus.CounterValue, float64(p.Relaying.Bytes))
	m.add(relayWait, prometheus.CounterValue, p.Relaying.Waited.Seconds())
	for state, n := range p.Relaying.Paths {
		m.gauge(natConnections, float64(n), state)
	}
}

// addServices reports only the services in the node's own configuration. The method is the only label that callers
// choose, and the node limits its values.
func (m metrics) addServices(p report) {
	for _, r := range p.Routes {
		m.flag(routeUp, r.Health != proxy.Unhealthy, r.Service)
	}
	for _, f := range p.Forwards {
		if f.Checks != nil {
			m.gauge(forwardFailing, 1, f.Service, f.Bound, string((*f.Checks)[0].Cause))
		}
	}
	for _, s := range p.ServiceStats {
		m.addStats(s)
	}
}

func (m metrics) addStats(s inflight.Stats) {
	side := s.Side.String()
	if s.Side == inflight.Client {
		m.add(forwardDenied, prometheus.CounterValue, float64(s.Refused), s.Service)
	}
	m.add(serviceCalls, prometheus.CounterValue, float64(s.Calls), s.Service, side)
	m.add(serviceDenied, prometheus.CounterValue, float64(s.Denied), s.Service, side)
	m.gauge(serviceRunning, float64(s.Running), s.Service, side)

	for code := codes.Canceled; code <= codes.Unauthenticated; code++ { // every code except OK
		if n := s.Errors[code]; n > 0 {
			m.add(serviceErrors, prometheus.CounterValue, float64(n), s.Service, side, code.String())
		}
	}
	for _, c := range *s.Methods {
		m.add(methodCalls, prometheus.CounterValue, float64(c.Calls), s.Service, side, c.Method, c.Code.String())
	}

	var timed uint64
	buckets := map[float64]uint64{} // cumulative, by upper bound
	for i, n := range s.Latency {
		timed += n
		if i < len(inflight.Buckets) {
			buckets[inflight.Buckets[i]] = timed
		}
	}
	m.to <- prometheus.MustNewConstHistogram(serviceLatency, timed, s.LatencySum.Seconds(), buckets, s.Service, side)
}

// addCounters converts the counters of events, calls and bytes to metrics. It skips the other counters,
// which are only for debugging.
func (m metrics) addCounters(counters []admin.Counter) {
	sides := map[string]string{"asked": "client", "answered": "server"}
	var read, written uint64
	for _, c := range counters {
		kind, isEvent := strings.CutPrefix(c.Name, admin.EventCounter)
		switch side := sides[c.Name]; {
		case isEvent:
			m.add(events, prometheus.CounterValue, float64(c.Value), kind)
		case side != "":
			method := c.Method[strings.LastIndex(c.Method, "/")+1:] // without the name of its service
			m.add(calls, prometheus.CounterValue, float64(c.Value), method, side)
		case c.Name == "connections_resumed":
			m.add(resumed, prometheus.CounterValue, float64(c.Value))
		case c.Name == "socket_read_bytes" || c.Name == "handshake_read_bytes":
			read += c.Value
		case c.Name == "socket_written_bytes" || c.Name == "handshake_written_bytes":
			written += c.Value
		}
	}
	m.add(readBytes, prometheus.CounterValue, float64(read))
	m.add(writtenBytes, prometheus.CounterValue, float64(written))
}
