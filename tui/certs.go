package tui

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// ends are those of all certificates that are known, the next first: this node's and those of peers that are still there.
func (p *picture) ends() []leafEnd {
	var out []leafEnd
	add := func(end leafEnd) {
		if end.ok {
			out = append(out, end)
		}
	}
	add(endOf(p.GetSelf().GetName(), p.GetSelf().GetLeaf(), p.GetTimeMs()))
	for _, peer := range p.GetPeers() {
		if state := peer.GetState(); state != "left" && state != "evicted" && state != "dead" {
			add(endOf(name(peer), peer.GetLeaf(), p.GetTimeMs()))
		}
	}
	slices.SortStableFunc(out, func(a, b leafEnd) int { return int(min(max(a.left-b.left, -1), 1)) })
	return out
}

// drawCerts shows on a line of time when certificates end.
func drawCerts(a area, s *scene, framed bool) {
	ends := s.pic.ends()
	in := panel(a, framed, "Certificate expiry", nil)
	if len(ends) == 0 {
		in.put(0, 0, dim, "no expiry times known")
		return
	}
	next := ends[0]
	x := in.put(0, 0, plain, "next ")
	x = in.put(x, 0, bold|next.s, fit(next.name, 20)+" "+next.text())
	in.put(x, 0, dim, fit(fmt.Sprintf("  %d more", len(ends)-1), in.w-x))
	most := max(time.Hour, ends[len(ends)-1].left)
	full := time.Duration(math.Ceil(most.Hours()/6)) * 6 * time.Hour
	if most < 6*time.Hour {
		full = time.Duration(math.Ceil(most.Hours())) * time.Hour
	}
	label := " " + span(full)
	from, cols := in.put(0, 1, dim, "now "), in.w-4-width(label)
	if cols < 4 {
		return
	}
	in.put(from, 1, faint, "├")
	in.fill(from+1, 1, cols-2, faint, '─')
	in.put(from+cols-1, 1, faint, "┤"+label)
	for _, end := range slices.Backward(ends) {
		at := int(float64(max(end.left, 0)) / float64(full) * float64(cols-1))
		in.put(from+min(at, cols-1), 1, bold|max(end.s, good), "●")
	}
	at := int(float64(max(next.left, 0)) / float64(full) * float64(cols-1))
	in.put(min(from+at, in.w-width(next.text())), 2, next.s, next.text())
}

// A leafEnd is when the certificate of a node ends.
type leafEnd struct {
	name string
	left time.Duration
	s    style // plain while there is time, warn in the last quarter of its life, bad in the last twelfth
	ok   bool  // an end is known
}

func endOf(name string, l *adminpb.Leaf, nowMs int64) leafEnd {
	if l.GetNotAfter() == 0 {
		return leafEnd{name: name}
	}
	left := millis(min(max(l.GetNotAfter(), -maxMillis/1000), maxMillis/1000)*1000 - nowMs)
	life := lifeOf(l)
	end := leafEnd{name: name, left: left, ok: true}
	switch {
	case left <= 0, left < life/12:
		end.s = bad
	case left < life/4:
		end.s = warn
	}
	return end
}

// lifeOf is how long a certificate is used at most; 0 where that is not known.
func lifeOf(l *adminpb.Leaf) time.Duration {
	begin := max(l.GetNotBefore(), int64(min(l.GetEpoch(), math.MaxInt64))) // an epoch is when its certificate was made, not_before an hour earlier
	if begin <= 0 || begin >= l.GetNotAfter() {
		return 0
	}
	return millis(min(l.GetNotAfter()-begin, maxMillis/1000) * 1000)
}

// nextEnd is whose certificate ends first.
func (p *picture) nextEnd() leafEnd {
	if ends := p.ends(); len(ends) > 0 {
		return ends[0]
	}
	return leafEnd{}
}

// text is the time that is left, with a mark when it is short.
func (e leafEnd) text() string {
	switch {
	case !e.ok:
		return "-"
	case e.left <= 0:
		return "expired"
	case e.s != plain:
		return span(e.left) + "!"
	}
	return span(e.left)
}
