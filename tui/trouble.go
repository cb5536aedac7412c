package tui

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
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
	if p.lost.whole() {
		out = append(out, p.lost.trouble())
		rest = slices.DeleteFunc(rest, func(peer *adminpb.Peer) bool { return slices.Contains(p.lost.peers, peer) })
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

// fallenTogether is within which time peers fell silent that one fault took.
const fallenTogether = 15 * time.Second

// A loss is the peers that this node heard last at about one time.
type loss struct {
	peers []*adminpb.Peer
	known int     // how many peers there are, these too
	here  bool    // they are more than are left on this side: it may be this side that is cut off
	at    float64 // how far away the whole region is that is gone; NaN for none
}

// whole says whether one fault explains the loss.
func (l loss) whole() bool { return l.here || !math.IsNaN(l.at) }

// lost says whether a peer is silent: dead by the node's verdict, or without a link and with a last sign of life that is older than allowed.
func lost(p *adminpb.Peer) bool {
	if p.GetState() == "dead" {
		return p.GetReason() == "silent"
	}
	return p.GetUnreachable() && p.GetLimitMs() > 0 && p.GetAgeMs() > p.GetLimitMs()
}

// lossOf finds the greatest number of peers that were lost within fallenTogether.
func lossOf(s *adminpb.Snapshot) loss {
	var silent, heard []*adminpb.Peer
	for _, p := range s.GetPeers() {
		switch {
		case p.GetMode() == "client":
		case lost(p):
			silent = append(silent, p)
		case p.GetState() == "alive" || p.GetState() == "late":
			heard = append(heard, p)
		}
	}
	l := loss{known: len(silent) + len(heard), at: math.NaN()}
	slices.SortStableFunc(silent, func(a, b *adminpb.Peer) int { return int(min(max(a.GetAgeMs()-b.GetAgeMs(), -1), 1)) })
	for from, to := 0, 0; to < len(silent); to++ {
		for silent[to].GetAgeMs()-silent[from].GetAgeMs() > fallenTogether.Milliseconds() {
			from++
		}
		if to+1-from > len(l.peers) {
			l.peers = silent[from : to+1]
		}
	}
	if len(l.peers) < 2 {
		return l
	}
	l.here = len(l.peers) > len(heard)
	if !l.here {
		l.at = regionOf(l.peers, heard)
	}
	return l
}

// near is the factor up to which two latencies are those of one region.
const near = 1.5

// regionOf is the mean latency of peers that are one region, in which no other is; NaN where they are not.
func regionOf(peers, others []*adminpb.Peer) float64 {
	lo, hi, sum := math.Inf(1), 0.0, 0.0
	for _, p := range peers {
		ms := latencyOf(p)
		if math.IsNaN(ms) {
			return ms
		}
		lo, hi, sum = min(lo, ms), max(hi, ms), sum+ms
	}
	if hi > lo*near || slices.ContainsFunc(others, func(p *adminpb.Peer) bool { return latencyOf(p) > lo/near && latencyOf(p) < hi*near }) {
		return math.NaN()
	}
	return sum / float64(len(peers))
}

func (l loss) trouble() trouble {
	n, since := len(l.peers), seconds(millis(l.peers[0].GetAgeMs()))
	if l.here {
		of := fmt.Sprintf("%d of %d silent", n, l.known)
		return trouble{bad, [wordings]string{
			"◐ POSSIBLE PARTITION: " + of + " for " + since, "◐ possible partition: " + of, "◐ partition? " + of,
			fmt.Sprintf("◐ partition? %d/%d silent", n, l.known),
		}}
	}
	gone := "✗ region at " + latency(l.at) + " down"
	return trouble{bad, [wordings]string{
		gone + ": " + listed(l.peers, 3) + " silent " + since, gone + ": " + listed(l.peers, 3), fmt.Sprintf("%s: %d silent", gone, n), gone,
	}}
}
