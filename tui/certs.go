package tui

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// expiriesOf returns the known certificate expiries, earliest first, of this node and of the peers
// that are not dead, left or evicted.
func expiriesOf(snap *adminpb.Snapshot) []certExpiry {
	out := []certExpiry{expiryOf(snap.GetSelf().GetName(), snap.GetSelf().GetLeaf(), snap.GetTimeMs())}
	for _, peer := range snap.GetPeers() {
		if running(peer) {
			out = append(out, expiryOf(name(peer), peer.GetLeaf(), snap.GetTimeMs()))
		}
	}
	slices.SortStableFunc(out, func(a, b certExpiry) int { return cmp.Compare(a.left, b.left) })
	return slices.DeleteFunc(out, func(expiry certExpiry) bool { return !expiry.known })
}

// drawCerts shows certificate expiries on a timeline.
func drawCerts(a area, s *scene) {
	expiries := s.snap.expiries
	in := panel(a, s.framed(), "Certificate expiry", nil)
	if len(expiries) == 0 {
		in.put(0, 0, dim, "no expiry times known")
		return
	}

	next := expiries[0]
	x := in.put(0, 0, plain, "next ")
	x = in.put(x, 0, bold|next.style, fit(next.name, 20)+" "+next.text())
	in.put(x, 0, dim, fit(fmt.Sprintf("  %d more", len(expiries)-1), in.w-x))

	// The timeline covers the longest remaining time, rounded up to six hours, or to one hour if it is below six.
	longest := max(time.Hour, expiries[len(expiries)-1].left)
	timeline := time.Duration(math.Ceil(longest.Hours()/6)) * 6 * time.Hour
	if longest < 6*time.Hour {
		timeline = time.Duration(math.Ceil(longest.Hours())) * time.Hour
	}

	label := " " + health.ShortSpan(timeline)
	from := in.put(0, 1, dim, "now ")
	cols := in.w - 4 - width(label)
	if cols < 4 {
		return
	}

	in.put(from, 1, faint, "├")
	in.fill(from+1, 1, cols-2, faint, '─')
	in.put(from+cols-1, 1, faint, "┤"+label)

	column := func(expiry certExpiry) int {
		return from + min(int(float64(max(expiry.left, 0))/float64(timeline)*float64(cols-1)), cols-1)
	}
	// Draw the earliest expiry last, so that its color wins if several share a column.
	for _, expiry := range slices.Backward(expiries) {
		in.put(column(expiry), 1, bold|max(expiry.style, good), "●")
	}
	in.put(min(column(next), in.w-width(next.text())), 2, next.style, next.text())
}

// A certExpiry describes when a node's certificate expires.
type certExpiry struct {
	name  string
	left  time.Duration
	style style // warn in the last quarter of its lifetime, bad in the last twelfth, else plain
	known bool
}

// expiryOf describes the expiry of the named node's certificate, as seen at the time nowMs.
func expiryOf(name string, cert *adminpb.Leaf, nowMs int64) certExpiry {
	if cert.GetNotAfter() == 0 {
		return certExpiry{name: name}
	}
	left := health.Millis(secondsToMillis(cert.GetNotAfter()) - nowMs)
	life := lifeOf(cert)
	expiry := certExpiry{name: name, left: left, known: true}
	switch {
	case left <= 0, left < life/12:
		expiry.style = bad
	case left < life/4:
		expiry.style = warn
	}
	return expiry
}

// lifeOf returns a certificate's lifetime, or 0 if it is unknown.
func lifeOf(l *adminpb.Leaf) time.Duration {
	// The epoch is the time of issue, and not_before is an hour earlier.
	begin := max(l.GetNotBefore(), int64(min(l.GetEpoch(), math.MaxInt64)))
	if begin <= 0 || begin >= l.GetNotAfter() {
		return 0
	}
	return health.Millis(min(l.GetNotAfter()-begin, health.MaxMillis/1000) * 1000)
}

// text formats the remaining time, followed by "!" if the certificate expires soon.
func (e certExpiry) text() string {
	switch {
	case !e.known:
		return "-"
	case e.left <= 0:
		return "expired"
	case e.style != plain: // expiryOf colors a certificate in the last quarter of its lifetime
		return health.ShortSpan(e.left) + "!"
	}
	return health.ShortSpan(e.left)
}
