package tui

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// A problem is a set of peers in the same bad state, or one cause that explains many. Its texts go
// from longest to shortest.
type problem struct {
	style style
	texts [wordings]string
}

// wordings is the number of texts per problem.
const wordings = 4

// problems returns the problems among the peers, worst first.
func (p *snapshot) problems() []problem {
	var out []problem
	rest := p.failing()
	if hasSingleCause(p.lost) {
		out = append(out, lossProblem(p.lost))
		rest = slices.DeleteFunc(rest, func(peer *adminpb.Peer) bool { return slices.Contains(p.lost.Peers, peer) })
	}
	// The remaining peers form one problem per mark.
	for len(rest) > 0 {
		m := markOf(rest[0])
		alike := slices.DeleteFunc(slices.Clone(rest), func(p *adminpb.Peer) bool { return markOf(p) != m })
		out = append(out, problemOf(alike))
		rest = slices.DeleteFunc(rest, func(p *adminpb.Peer) bool { return markOf(p) == m })
	}
	return out
}

// failing returns the peers that are dead, late or unreachable, sorted by state and then with the
// most recent failure first.
func (p *snapshot) failing() []*adminpb.Peer {
	out := slices.DeleteFunc(slices.Clone(p.GetPeers()), func(p *adminpb.Peer) bool { return p.GetMode() == "client" || stateRank(p) >= rankAlive })
	slices.SortStableFunc(out, func(a, b *adminpb.Peer) int {
		return cmp.Or(stateRank(a)-stateRank(b), cmp.Compare(a.GetAgeMs(), b.GetAgeMs()))
	})
	return out
}

// problemOf describes peers that have the same mark. For dead or late peers, the longest text also says
// how long the first has been silent.
func problemOf(peers []*adminpb.Peer) problem {
	m := markOf(peers[0])
	oneName, twoNames := m.glyph+" "+somePeers(peers, 1), m.glyph+" "+somePeers(peers, 2)
	result := problem{style: m.style, texts: [wordings]string{twoNames + " " + m.word, twoNames + " " + m.word, oneName + " " + m.word, oneName}}
	if v := peers[0].GetVerdict(); v.GetResumed() {
		result.texts[0] += " dead, but running again"
	} else if stateRank(peers[0]) < rankUnreachable {
		result.texts[0] += " " + seconds(health.Millis(peers[0].GetAgeMs()-peers[0].GetDelayMs()))
	}
	return result
}

// somePeers names some peers and counts the others.
func somePeers(peers []*adminpb.Peer, most int) string {
	names := make([]string, len(peers))
	for i, p := range peers {
		names[i] = name(p)
	}
	return someOf(names, most)
}

// hasSingleCause reports whether a partition or the failure of a region explains a loss.
func hasSingleCause(l health.Loss) bool { return l.Majority || l.Region() }

// lossProblem describes a loss as a possible partition if it is a majority, and otherwise as the failure of a region.
func lossProblem(l health.Loss) problem {
	n := len(l.Peers)
	since := seconds(health.Millis(l.Peers[0].GetAgeMs() - l.Peers[0].GetDelayMs()))
	if l.Majority {
		share := fmt.Sprintf("%d of %d silent", n, l.Known)
		who := ""
		if n <= 3 {
			who = " (" + somePeers(l.Peers, 3) + ")"
		}
		return problem{bad, [wordings]string{
			"◐ POSSIBLE PARTITION: " + share + " for " + since + who, "◐ possible partition: " + share + who, "◐ partition? " + share + who,
			fmt.Sprintf("◐ partition? %d/%d silent", n, l.Known),
		}}
	}
	regionDown := "✗ region at " + latency(l.RegionMS) + " down"
	return problem{bad, [wordings]string{
		regionDown + ": " + somePeers(l.Peers, 3) + " silent " + since,
		regionDown + ": " + somePeers(l.Peers, 3),
		fmt.Sprintf("%s: %d silent", regionDown, n),
		regionDown,
	}}
}
