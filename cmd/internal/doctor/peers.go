package doctor

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

const (
	maxPinged      = 16                      // peers that doctor pings concurrently
	pingTimeout    = 3 * time.Second         // for a ping
	resolveTimeout = 3 * time.Second         // for a DNS lookup
	eventsSince    = time.Hour               // how far back events are reported
	backdate       = pki.CertificateBackdate // how far a certificate is backdated
)

// addresses checks the addresses that the node advertises.
func (d *doctor) addresses(ctx context.Context, s api.StatusView) {
	const hint = "set gossip.advertise to an address that peers can reach with g2g config set"
	if s.Mode == api.ModeClient {
		return
	}

	kinds := map[string]int{}
	for _, address := range s.Advertised {
		kind, err := kindOf(address)
		if kind == "name" && d.on == nil { // this machine's DNS says nothing about another's
			err = resolve(ctx, address)
		}
		if err != nil {
			d.problem("addresses", host.DNSAdvice+", or correct gossip.advertise",
				"cannot resolve advertised address %s: %v", address, err)
		}
		kinds[kind]++
	}

	if len(s.Relay.Relays) > 0 {
		if !d.reported("addresses") {
			d.relayedAddresses(s)
		}
		return
	}

	// Compare the number of addresses with the counts by kind: none at all, only loopback, or only private and
	// loopback.
	switch all := cli.List(s.Advertised); len(s.Advertised) {
	case 0:
		d.problem("addresses", hint, "the node does not advertise any address")
	case kinds["loopback"]:
		d.warn("addresses", "if gossip.listen is a loopback address, change it and restart the node; otherwise "+hint,
			"only nodes on this machine can reach %s", all)
	case kinds["private"] + kinds["loopback"]:
		d.found = append(d.found, Finding{
			Level: LevelOK, Check: "addresses", What: all + " (private)",
			Hint: "to accept peers from outside this private network, " + hint,
		})
	default:
		d.ok("addresses", "%s", all)
	}

	for _, host := range s.Observed {
		if seenElsewhere(host, s.Advertised) {
			d.warn("addresses", "if the gossip port is reachable at that address, add the address to gossip.advertise; "+
				"behind NAT, forward the port first",
				"peers see this node connecting from %s, which is not an advertised address", host)
		}
	}
}

// kindOf classifies an address as loopback, private, public or a name.
func kindOf(address string) (string, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return "", err
	}
	ip, _ := netip.ParseAddr(host) // a name gives the zero value
	switch {
	case !ip.IsValid():
		return "name", nil
	case ip.IsLoopback():
		return "loopback", nil
	case ip.IsPrivate(), ip.IsLinkLocalUnicast():
		return "private", nil
	}
	return "public", nil
}

// resolve returns an error unless the host name in an address resolves.
func resolve(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	host, _, _ := net.SplitHostPort(address) // kindOf has checked it
	_, err := net.DefaultResolver.LookupHost(ctx, host)
	return err
}

// seenElsewhere reports whether host differs from all advertised addresses. It assumes that a DNS
// name matches.
func seenElsewhere(host string, advertised []string) bool {
	ip, err := netip.ParseAddr(host)
	if err != nil || ip.IsLoopback() {
		return false
	}
	return !slices.ContainsFunc(advertised, func(address string) bool {
		h, _, _ := net.SplitHostPort(address)
		other, err := netip.ParseAddr(h)
		return err != nil || other.Unmap() == ip.Unmap()
	})
}

// refusedLocally describes each advertised address of this machine that refuses connections. It needs
// no peer, so it also works on a first node that nobody can reach.
func refusedLocally(ctx context.Context, advertised []string) (found []string) {
	localAddrs, _ := net.InterfaceAddrs() // if this fails, no address counts as local and none is tested
	for _, address := range advertised {
		ip, _, _ := net.SplitHostPort(address)
		if !slices.ContainsFunc(localAddrs, func(a net.Addr) bool { return strings.HasPrefix(a.String(), ip+"/") }) {
			continue
		}
		// Windows takes about 2 s to report a refusal.
		conn, err := (&net.Dialer{Timeout: 3 * time.Second}).DialContext(ctx, "tcp", address)
		if err == nil {
			_ = conn.Close()
		} else if host.ConnectionRefused(err) {
			found = append(found, "the advertised address "+address+" belongs to this machine, but nothing listens on that port")
		}
	}
	return found
}

// viewSize warns if view.size was raised, presumably to track every member, but the view is still partial. A node
// learns of members from its neighbors' views, so its own setting is not enough.
func (d *doctor) viewSize(running api.ConfigView, p api.Snapshot) {
	setting, _ := running.Setting("view.size")
	size, err := strconv.Atoi(setting.Value)
	if err != nil {
		return // the node has not answered with its settings
	}

	if size > config.Default().View.Size && p.Self.PartialView {
		d.warn("peers", "to track every member, set view.size above the number of members on every node",
			"view.size is %d, but this node may lack members because its view or that of a peer is full", size)
	}
}

// peers checks whether this node can reach its peers.
func (d *doctor) peers(ctx context.Context, node *api.Client, p api.Snapshot) {
	alive := d.peerStates(p)
	responsive := d.pingPeers(ctx, node, alive[:min(len(alive), maxPinged)])
	if p.Self.Status.Mode != api.ModeClient {
		d.dimensions(ctx, node, dimensionSuspects(alive, responsive))
	}
}

// peerStates warns of the servers that the node does not see as alive and reachable, and of shared names. It returns the
// servers that are alive.
func (d *doctor) peerStates(p api.Snapshot) []api.PeerView {
	servers := cli.Matching(p.Peers, func(peer api.PeerView) bool {
		return peer.Mode != api.ModeClient && peer.State != api.StateLeft && peer.State != api.StateEvicted
	})
	alive := cli.Matching(servers, func(peer api.PeerView) bool { return peer.State == api.StateAlive })
	if len(servers) == 0 && p.Self.Status.Peers.Left == 0 && !p.Self.Status.Isolated {
		d.ok("peers", "the node has no known peers")
	}

	troubled := cli.Matching(servers, func(peer api.PeerView) bool { return peer.State != api.StateAlive || peer.Unreachable })
	for _, peer := range troubled[:min(len(troubled), maxPinged)] {
		hint := "check that the peer is running and that this machine can connect to " + peer.DialTargets()
		for _, f := range peer.DialFailures {
			hint = adviceFor(f.Reason, f.Error, hint)
		}
		if peer.Reason == health.ReasonStalled {
			hint = "the peer responds but is not producing heartbeats; check its log, then restart it"
		}
		if i := slices.IndexFunc(p.Staleness.Peers, func(a api.AgeView) bool { return a.ID == peer.ID && a.Resumed }); i >= 0 {
			hint = "the peer is " + p.Staleness.Peers[i].Explanation + "; its log should show why it failed"
		}

		d.warn("peers", hint, "%s is %s", peer.Name, api.Describe(peer))
	}
	if others := len(troubled) - maxPinged; others > 0 {
		d.warn("peers", "run g2g peers"+d.on.Flags()+d.atDir(), "%d more are not alive or not reachable", others)
	}

	d.names(p)
	return alive
}

// adviceFor returns the advice for a dial that failed with the given reason and message, or fallback if they call for
// nothing specific.
func adviceFor(code reason.Code, failure, fallback string) string {
	if reason.NoIPv4.Explains(code, failure) {
		return "connect this machine to a network with IPv4, or with NAT64 and its DNS64 servers, " +
			"or have the peer advertise an IPv6 address"
	}
	if host.DNSFailure(failure) {
		return host.DNSAdvice
	}
	return fallback
}

// dimensionSuspects returns the peers whose data signatures doctor fetches. If a fetch fails, the node substitutes the
// signature from gossip, which can be arbitrarily old unless the peer is active. Any other peer must therefore have just
// responded to a ping, which also bounds the number of requests.
func dimensionSuspects(alive []api.PeerView, responsive map[string]bool) []api.PeerView {
	return cli.Matching(alive, func(peer api.PeerView) bool {
		sameDimension := peer.Divergence != nil || peer.DataSync == api.SyncSame
		current := peer.Active || responsive[peer.ID]
		return current && !sameDimension
	})
}

// dimensions warns about those of the peers whose data has a different dimension than this node's.
func (d *doctor) dimensions(ctx context.Context, node *api.Client, peers []api.PeerView) {
	own, err := node.Signature(ctx, "")
	if err != nil || own.Count == 0 {
		return // other checks report a node that does not respond
	}

	ctx, cancel := context.WithTimeout(ctx, api.CallTimeout)
	defer cancel()

	names := map[int][]string{} // by dimension
	for batch := range slices.Chunk(peers, maxPinged) {
		signatures := make([]api.ShownSignature, len(batch))
		var wait sync.WaitGroup
		for i, peer := range batch {
			wait.Go(func() { signatures[i], _ = node.Signature(ctx, peer.ID) }) // a failure leaves Count at 0
		}
		wait.Wait()

		for i, s := range signatures {
			if s.Count > 0 && s.Dimension != own.Dimension {
				names[s.Dimension] = append(names[s.Dimension], batch[i].Name)
			}
		}
	}

	for _, dimension := range slices.Sorted(maps.Keys(names)) {
		d.warn("data", "on the nodes that have the wrong data, run g2g data load --replace or g2g data clear, "+
			"or correct the signature that the application publishes",
			"the data of %s has dimension %d but this node's has %d, so the two are incompatible",
			cli.List(names[dimension]), dimension, own.Dimension)
	}
}

// names warns of live peers that share a name, because commands reject it as ambiguous.
func (d *doctor) names(p api.Snapshot) {
	counts := map[string]int{}
	for _, peer := range p.Peers {
		if peer.State == api.StateAlive || peer.State == api.StateLate {
			counts[peer.Name]++
		}
	}
	for _, name := range cli.KeysOf(counts) {
		if counts[name] > 1 {
			d.warn("names", "run g2g config set name NAME on each of these peers; until then, use node IDs",
				"%s share the name %s", health.Count(counts[name], "peer"), name)
		}
	}
}

// pingPeers pings each peer once, concurrently. It warns of each failure, and reports how many peers responded.
// It returns the IDs of those peers.
func (d *doctor) pingPeers(ctx context.Context, node *api.Client, peers []api.PeerView) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()

	errs := make([]error, len(peers))
	notMember := make([]bool, len(peers))
	var wait sync.WaitGroup
	for i, peer := range peers {
		wait.Go(func() {
			errs[i] = node.Ping(ctx, peer.ID, 1, func(t api.TripView) error {
				notMember[i] = t.NotMember
				if t.Error != "" {
					return fmt.Errorf("%s", t.Error)
				}
				return nil
			})
		})
	}
	wait.Wait()

	responsive := map[string]bool{}
	for i, err := range errs {
		if err == nil {
			responsive[peers[i].ID] = true
			continue
		}

		hint := "check that this machine can connect to " + peers[i].DialTargets()
		if notMember[i] {
			hint = "one node does not accept the other as a member; run g2g status and g2g peers --evicted on both"
		}
		var code reason.Code
		if host.HasReason(err, reason.NoIPv4) {
			code = reason.NoIPv4
		}
		d.warn("peers", adviceFor(code, err.Error(), hint), "ping to %s failed: %s", peers[i].Name, cli.Reason(err))
	}

	if len(responsive) > 0 {
		d.ok("peers", "%d of %s responded to a ping", len(responsive), health.Count(len(peers), "peer"))
	}
	return responsive
}

// clocks compares the issue times of the peers' certificates with the local clock.
func (d *doctor) clocks(p api.Snapshot) {
	for _, peer := range p.Peers {
		if peer.Certificate.NotBefore == nil {
			continue
		}
		// A certificate is backdated, so its issue time is NotBefore plus backdate.
		if ahead := peer.Certificate.NotBefore.Add(backdate).Sub(p.Taken); ahead > pki.Tolerance {
			d.warn("clock", clockHint,
				"the certificate of %s is dated %s in the future: either that peer's clock or the local clock is wrong",
				peer.Name, health.Span(ahead))
		}
	}
}

// seeds warns of seed addresses whose latest dial failed.
func (d *doctor) seeds(ctx context.Context, node *api.Client) {
	services, err := node.Seeds(ctx)
	if err != nil {
		d.failedCall("services", err)
	}
	for _, s := range services {
		if s.Error != "" {
			d.warn("services", adviceFor("", s.Error, "check that the address leads to a running member")+
				", or remove the address with g2g seeds remove or from the configuration",
				"cannot reach a member at seed address %s: %s", s.Address, s.Error)
		}
	}
}

// reportedElsewhere lists the event kinds whose current state other checks report.
var reportedElsewhere = []string{
	api.StateAlive, api.StateLate, api.StateDead, api.StateLeft, "reachable", api.Unreachable, "gap", "disk", "isolated", "dimension",
}

// events reports the most recent warning or error event of each kind. If the node is not a member,
// it omits the node's own eviction, which the membership check already reports.
func (d *doctor) events(ctx context.Context, node *api.Client, member bool) {
	latest, counts := map[string]api.EventView{}, map[string]int{}
	err := node.Events(ctx, eventsSince, false, func(e api.EventView) error {
		if !member && e.Kind == api.StateEvicted && e.Severity == "error" {
			return nil
		}
		if e.Severity != "info" && !slices.Contains(reportedElsewhere, e.Kind) {
			latest[e.Kind] = e
			counts[e.Kind]++
		}
		return nil
	})
	if err != nil {
		d.failedCall("events", err)
		return
	}

	for _, kind := range cli.KeysOf(latest) {
		e := latest[kind]
		what := health.Count(counts[kind], fmt.Sprintf("%q event", kind)) + " in the last hour; most recent"
		if e.Name != "" {
			what += " (peer " + e.Name + ")"
		}
		what += ": " + e.Detail

		if kind == "clone" && e.Severity == "error" {
			d.problem("events",
				"two nodes share the same identity; stop one and rejoin it with a new data directory and token", "%s", what)
			continue
		}
		d.warn("events", "for details, run g2g events"+d.on.Flags()+d.atDir(), "%s", what)
	}
}
