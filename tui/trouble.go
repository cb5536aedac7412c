package tui

import (
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// A trouble is peers with the same fault, or one fault that explains many: in ever fewer words.
type trouble struct {
	s     style
	texts [wordings]string
}

// wordings is how many ways there are to say a trouble.
const wordings = 4

// troubles are what is wrong among the peers, the worst first.
func (p *picture) troubles() []trouble {
	var out []trouble
	rest := p.inTrouble()
	if explains(p.lost) {
		out = append(out, lossTrouble(p.lost))
		rest = slices.DeleteFunc(rest, func(peer *adminpb.Peer) bool { return slices.Contains(p.lost.Peers, peer) })
	}
	for len(rest) > 0 {
		same := func(peer *adminpb.Peer) bool { return markOf(peer) == markOf(rest[0]) }
		var alike, others []*adminpb.Peer
		for _, peer := range rest {
			if same(peer) {
				alike = append(alike, peer)
			} else {
				others = append(others, peer)
			}
		}
		out, rest = append(out, troubleOf(alike)), others
	}
	return out
}

// inTrouble are the peers that are dead, late or without a link, the worst first and then the latest.
func (p *picture) inTrouble() []*adminpb.Peer {
	var out []*adminpb.Peer
	for _, peer := range p.GetPeers() {
		if peer.GetMode() != "client" && worse(peer) < 3 {
			out = append(out, peer)
		}
	}
	slices.SortStableFunc(out, func(a, b *adminpb.Peer) int {
		if worse(a) != worse(b) {
			return worse(a) - worse(b)
		}
		return int(min(max(a.GetAgeMs()-b.GetAgeMs(), -1), 1))
	})
	return out
}

func troubleOf(peers []*adminpb.Peer) trouble {
	m := markOf(peers[0])
	one, two := m.glyph+" "+listed(peers, 1), m.glyph+" "+listed(peers, 2)
	t := trouble{s: m.s, texts: [wordings]string{two + " " + m.word, two + " " + m.word, one + " " + m.word, one}}
	if worse(peers[0]) < 2 {
		t.texts[0] += " " + seconds(millis(peers[0].GetAgeMs()))
	}
	return t
}

// listed names some peers and counts the others.
func listed(peers []*adminpb.Peer, most int) string {
	names := make([]string, 0, most)
	for _, p := range peers[:min(len(peers), most)] {
		names = append(names, fit(name(p), 16))
	}
	text := strings.Join(names, ", ")
	if more := len(peers) - most; more > 0 {
		text += fmt.Sprintf(" +%d", more)
	}
	return text
}

// explains reports whether a loss has a single likely cause: a partition or the failure of a region.
func explains(l health.Loss) bool { return l.Majority || l.Region() }

func lossTrouble(l health.Loss) trouble {
	n, since := len(l.Peers), seconds(millis(l.Peers[0].GetAgeMs()))
	if l.Majority {
		of := fmt.Sprintf("%d of %d silent", n, l.Known)
		return trouble{bad, [wordings]string{
			"◐ POSSIBLE PARTITION: " + of + " for " + since, "◐ possible partition: " + of, "◐ partition? " + of,
			fmt.Sprintf("◐ partition? %d/%d silent", n, l.Known),
		}}
	}
	gone := "✗ region at " + latency(l.RegionMS) + " down"
	return trouble{bad, [wordings]string{
		gone + ": " + listed(l.Peers, 3) + " silent " + since, gone + ": " + listed(l.Peers, 3), fmt.Sprintf("%s: %d silent", gone, n), gone,
	}}
}
