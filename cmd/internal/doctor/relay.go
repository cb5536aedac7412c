package doctor

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/health"
)

const addRelayHint = "run another member that all peers can reach, with relay.offer enabled"

// relays checks the node's relays and its work as a relay. These conditions are not among the node's
// own findings, because a healthy network can have them permanently. It warns if the node has one relay
// and cannot use another in relay.use, if both relays share a host, if some peers cannot connect and
// relay.use is empty, if some are too old to call through a relay, or if the node is a full relay.
func (d *doctor) relays(s api.StatusView) {
	r := s.Relay
	unreachable := slices.ContainsFunc(s.Findings, func(f api.FindingView) bool { return f.Kind == health.Unreachable })
	switch {
	case len(r.Relays) == 1 && r.Error != "" && !slices.Contains(r.Use, "auto"):
		d.warn("relay", "check the members in relay.use", "reached only through %s: %s", r.Relays[0].Name, r.Error)
	case len(r.Relays) == 1:
		what := "reached through " + r.Relays[0].Name + ", the node's only relay"
		if r.Error != "" {
			what += " (" + r.Error + ")"
		}
		hint := "to stay reachable if it fails, " + addRelayHint
		if !slices.Contains(r.Use, "auto") {
			hint = "to stay reachable if it fails, list another reachable member in relay.use"
		}
		d.found = append(d.found, Finding{Level: LevelOK, Check: "relay", What: what, Hint: hint})
	case len(r.Relays) > 1:
		d.ok("relay", "reached through %s", strings.Join(api.RelayNames(r.Relays), ", "))
		if host := sharedHost(r.Relays[0], r.Relays[1]); host != "" {
			d.warn("relay", "on a different host, "+addRelayHint+"; relay.use selects specific relays",
				"both relays are on host %s, so they can fail together", host)
		}
	case r.Pending:
		d.ok("relay", "the node is still checking whether it needs a relay, or is connecting to one")
	case r.Needed && len(r.Use) == 0 && !unreachable:
		d.warn("relay", "unless a firewall is meant to block that peer, open the gossip port; "+health.EnableRelayAdvice,
			"%s cannot connect to this node, which has no relay because relay.use is empty", cmp.Or(r.WitnessName, "a peer"))
	}

	switch members := health.Count(len(s.Relaying.Members), "member"); {
	case s.Relaying.Full:
		d.warn("relay", addRelayHint, "this node relays for %s and accepts no more", members)
	case len(s.Relaying.Members) > 0:
		d.ok("relay", "this node relays for %s", members)
	}
}

// sharedHost returns the host that two relays have in common, or "". A private address counts only
// if it comes first for both, because unrelated machines often share one, such as a container bridge's.
func sharedHost(a, b api.RelayView) string {
	for i, address := range a.Addresses {
		host, _, _ := net.SplitHostPort(address)
		ip, err := netip.ParseAddr(host)
		isName := err != nil
		public := isName || (ip.IsGlobalUnicast() && !ip.IsPrivate())
		for j, other := range b.Addresses {
			otherHost, _, _ := net.SplitHostPort(other)
			bothFirst := i == 0 && j == 0
			if otherHost == host && (public || bothFirst) {
				return host
			}
		}
	}
	return ""
}

// relayedAddresses reports the advertised addresses of a node that has relays. Peers do not depend on these
// addresses, so it is normal for them to be private or to differ from the observed ones.
func (d *doctor) relayedAddresses(s api.StatusView) {
	found := Finding{Level: LevelOK, Check: "addresses", What: cmp.Or(cli.List(s.Advertised), "none") + " (and relays)"}
	if s.Relay.Needed {
		found.Hint = "to do without relays, forward the gossip port and add the public address to gossip.advertise"
	}
	d.found = append(d.found, found)
}
