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
	s     style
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
	for len(rest) > 0 {
		m := markOf(rest[0])
		out = append(out, problemOf(slices.DeleteFunc(slices.Clone(rest), func(p *adminpb.Peer) bool { return markOf(p) != m })))
		rest = slices.DeleteFunc(rest, func(p *adminpb.Peer) bool { return markOf(p) == m })
	}
	return out
}

// failing returns the peers that are dead, late or unreachable, sorted by state and then with the
// most recent failure first.
func (p *snapshot) failing() []*adminpb.Peer {
	out := slices.DeleteFunc(slices.Clone(p.GetPeers()), func(p *adminpb.Peer) bool { return p.GetMode() == "client" || stateRank(p) >= 3 })
	slices.SortStableFunc(out, func(a, b *adminpb.Peer) int {
		return cmp.Or(stateRank(a)-stateRank(b), cmp.Compare(a.GetAgeMs(), b.GetAgeMs()))
	})
	return out
}

func problemOf(peers []*adminpb.Peer) problem {
	m := markOf(peers[0])
	one, two := m.glyph+" "+listed(peers, 1), m.glyph+" "+listed(peers, 2)
	t := problem{s: m.s, texts: [wordings]string{two + " " + m.word, two + " " + m.word, one + " " + m.word, one}}
	if stateRank(peers[0]) < 2 {
		t.texts[0] += " " + seconds(millis(peers[0].GetAgeMs()-peers[0].GetDelayMs()))
	}
	return t
}

// listed names some peers and counts the others.
func listed(peers []*adminpb.Peer, most int) string {
	names := make([]string, len(peers))
	for i, p := range peers {
		names[i] = name(p)
	}
	return someOf(names, most)
}

// hasSingleCause reports whether a partition or the failure of a region explains a loss.
func hasSingleCause(l health.Loss) bool { return l.Majority || l.Region() }

func lossProblem(l health.Loss) problem {
	n, since := len(l.Peers), seconds(millis(l.Peers[0].GetAgeMs()-l.Peers[0].GetDelayMs()))
	if l.Majority {
		of, who := fmt.Sprintf("%d of %d silent", n, l.Known), ""
		if n <= 3 {
			who = " (" + listed(l.Peers, 3) + ")"
		}
		return problem{bad, [wordings]string{
			"◐ POSSIBLE PARTITION: " + of + " for " + since + who, "◐ possible partition: " + of + who, "◐ partition? " + of + who,
			fmt.Sprintf("◐ partition? %d/%d silent", n, l.Known),
		}}
	}
	gone := "✗ region at " + latency(l.RegionMS) + " down"
	return problem{bad, [wordings]string{
		gone + ": " + listed(l.Peers, 3) + " silent " + since, gone + ": " + listed(l.Peers, 3), fmt.Sprintf("%s: %d silent", gone, n), gone,
	}}
}
