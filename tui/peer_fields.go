package tui

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// peerFields returns the details of a peer for a panel of width w, the most important first.
func peerFields(s *scene, p *adminpb.Peer, w int) (fields []field) {
	add := func(label string, words ...word) { fields = append(fields, field{label, words}) }
	text := func(label, text string) { add(label, word{plain, text}) }

	text("ID", p.GetId())
	text("address", commaList(p.GetAddresses()))
	add("link", linkOf(p))
	if reason := p.GetViaReason(); reason != "" {
		text("", "not direct: "+reason)
	}

	if s.snap.hasRoles {
		text("roles", commaList(p.GetRoles()))
	}
	text("tags", orDash(tagList(p)))
	text("services", s.snap.offerList(p))

	samples := "raw samples: median " + latency(orNaN(p.MedianMs)) + ", p99 " + latency(orNaN(p.P99Ms))
	add("RTT", word{bold, rtt(p)}, word{dim, " estimate; " + samples})
	text("order", positionOf(s, p))
	if s.snap.hasData && s.snap.byHash && p.GetMode() != "client" {
		add("data", s.dataWord(s.snap.hashDetails(p)))
	}

	add("cert", certificateWords(s, p.GetLeaf(), w)...)
	const minutes = "2006-01-02 15:04"
	text("member", fmt.Sprintf("%s mode, depth %d, since %s", orDash(p.GetMode()), p.GetDepth(), s.clock(admittedMs(p), minutes)))
	if release := p.GetRelease(); release != "" {
		text("release", release)
	}
	text("chain", chainOf(s, p))
	text("seen", fmt.Sprintf("first %s, last exchange %s", s.clock(p.GetFirstSeenMs(), minutes), s.ago(p.GetLastExchangeMs())))

	signature := fmt.Sprint("sequence ", p.GetSequence())
	if s.snap.hasData && !s.snap.byHash {
		signature += ", data divergence " + divergenceText(s.snap.currentDivergence(p))
	}
	text("signature", signature)

	if len(p.GetServices()) > 0 {
		text("seeds", commaList(p.GetServices()))
	}
	return fields
}

// linkOf describes the connection to a peer, and the peer's relays.
func linkOf(p *adminpb.Peer) word {
	link := word{plain, "direct"}
	switch {
	case p.GetUnreachable():
		link = word{warn, "unreachable from this node"}
	case gone(p), p.GetState() == "dead" && p.GetReason() != "stalled" && !p.GetVerdict().GetResumed():
		link = word{dim, "none"}
	case p.GetVia().GetThrottled():
		link = word{warn, "via " + health.RelayName(p.GetVia()) + " (throttled)"}
	case p.GetVia() != nil:
		link = word{plain, "via " + health.RelayName(p.GetVia())}
	// A peer outside the active view is still shown as direct if it has relays and the node reaches it without them.
	case !p.GetActive() && (len(p.GetRelays()) == 0 || !health.Direct(p)):
		link = word{dim, "on demand (not an active peer)"}
		if p.GetMode() == "client" { // it accepts no connections
			link.text = "not an active peer"
		}
	}
	var relays []string
	for _, r := range p.GetRelays() {
		relays = append(relays, health.RelayName(r))
	}
	if len(relays) > 0 {
		link.text += "; its relays: " + commaList(relays)
	}
	return link
}

func tagList(p *adminpb.Peer) string {
	var tags []string
	for _, key := range slices.Sorted(maps.Keys(p.GetTags())) {
		tags = append(tags, key+"="+p.GetTags()[key])
	}
	return strings.Join(tags, ", ")
}

// offerList lists the services of a peer, each with the state that the services view shows.
func (p *snapshot) offerList(peer *adminpb.Peer) string {
	var offers []string
	for _, svc := range p.services {
		if i := slices.IndexFunc(svc.providers, func(p provider) bool { return p.peer == peer }); i >= 0 {
			state := cmp.Or(svc.providers[i].obstacle, svc.providers[i].health)
			if svc.providers[i].hasErrors() {
				state = "errors"
			}
			offers = append(offers, fmt.Sprintf("%s (%s, %s)", svc.name, svc.protocol, state))
		}
	}
	return commaList(offers)
}

// positionOf describes a peer's position in the query order and its latency group.
func positionOf(s *scene, p *adminpb.Peer) string {
	position, group := "not queried", "no latency group"
	if p.GetPosition() > 0 {
		position = fmt.Sprintf("position %d of %d", p.GetPosition(), len(s.snap.GetSelf().GetOrder()))
	}
	if p.GetGroup() != "" {
		group = "group " + p.GetGroup()
	}
	return position + ", " + group
}

// certificateWords describes when a certificate expires. If width w allows, it starts with a bar that
// shows the used part of the lifetime.
func certificateWords(s *scene, cert *adminpb.Leaf, w int) (words []word) {
	expiry := expiryOf("", cert, s.snap.GetTimeMs())
	if !expiry.known {
		return []word{{dim, fmt.Sprintf("epoch %d, expiry not known yet", cert.GetEpoch())}}
	}
	if barWidth, life := min(16, w-64), lifeOf(cert); life > 0 && barWidth > 3 {
		used := int((1 - min(max(expiry.left.Seconds()/life.Seconds(), 0), 1)) * float64(barWidth))
		words = []word{{expiry.style, strings.Repeat("█", used)}, {dim, strings.Repeat("░", barWidth-used) + " "}}
	}
	remaining := expiry.text()
	if expiry.left > 0 {
		remaining += " left"
	}
	until := s.clock(secondsToMillis(cert.GetNotAfter()), "01-02 15:04")
	return append(words, word{expiry.style | bold, remaining}, word{dim, fmt.Sprintf("  until %s, epoch %d", until, cert.GetEpoch())})
}

// chainOf lists the admissions from a peer back to the founder key.
func chainOf(s *scene, p *adminpb.Peer) string {
	chain := p.GetChain()
	if len(chain) == 0 {
		return "not reported by the node"
	}
	names := []string{name(p)}
	// The nominator of the last link is the founder key, which has no name.
	for _, link := range chain[:len(chain)-1] {
		names = append(names, s.snap.named(link.GetNominator()))
	}
	return strings.Join(append(names, "founder key"), " ← ")
}

// admittedMs returns when a peer became a member, in Unix milliseconds.
func admittedMs(p *adminpb.Peer) int64 {
	if len(p.GetChain()) == 0 {
		return 0
	}
	return secondsToMillis(p.GetChain()[0].GetIssuedAt())
}

// secondsToMillis converts Unix seconds to Unix milliseconds, clamped to the valid range.
func secondsToMillis(s int64) int64 { return min(max(s, 0), health.MaxMillis/1000) * 1000 }

// ago formats the time from ms to the snapshot.
func (s *scene) ago(ms int64) string {
	if ms == 0 {
		return "never"
	}
	return seconds(health.Millis(s.snap.GetTimeMs()-ms)) + " ago"
}
