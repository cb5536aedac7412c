package summary

import (
	"errors"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/signature"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

var start = time.Unix(1_800_000_000, 0)

func sign(s signature.Statement) (*view.Summary, error) {
	return view.NewSummary(s, pki.Envelope{Payload: s.AppendBinary(nil)}), nil
}

// next publishes the signature of three samples with a mean.
func next(t *testing.T, o Own, mean ...float64) Own {
	t.Helper()
	s, err := signature.Of(mean, []float64{1, 2}, 3)
	if err != nil {
		t.Fatal(err)
	}
	if o, err = o.Next(s, 7, sign); err != nil {
		t.Fatal(err)
	}
	return o
}

func TestOnlyOtherContentIsSealed(t *testing.T) {
	first := next(t, Own{}, 1)
	if next(t, first, 1) != first {
		t.Error("the same signature was sealed again")
	}
	second := next(t, first, make([]float64, 2*signature.ShortMean)...)
	if first.Full().Version != 1 || second.Full().Version != 2 || second.Full().IsShort() {
		t.Errorf("published %+v, then %+v", first.Full(), second.Full())
	}
	var none Peer
	if sent := second.For(start, &none); sent == nil || !sent.IsShort() || sent.Version != 2 {
		t.Errorf("told %+v", sent)
	}
	fault := errors.New("too long")
	after, err := second.Next(signature.Signature{}, 7, func(signature.Statement) (*view.Summary, error) { return nil, fault })
	if after != second || !errors.Is(err, fault) {
		t.Errorf("a signature that cannot be sealed changed what is told, or %v", err)
	}
}

// tellings counts how often a peer is told something within a minute, with ten messages a second.
func tellings(o func(i int) Own, to *Peer, takes bool) (n int) {
	for i := range 600 {
		if sent := o(i).For(start.Add(time.Duration(i)*100*time.Millisecond), to); sent != nil {
			n++
			if takes {
				to.Holds = sent.Hash
			}
		}
	}
	return n
}

func TestPeersAreToldSeldom(t *testing.T) {
	same := next(t, Own{}, 1)
	changing := func(i int) Own { return next(t, same, float64(i)) }
	if n := tellings(func(int) Own { return Own{} }, &Peer{}, true); n != 0 {
		t.Errorf("told %d times of nothing", n)
	}
	if n := tellings(func(int) Own { return same }, &Peer{}, true); n != 1 {
		t.Errorf("a peer that takes it is told %d times", n)
	}
	if n := tellings(func(int) Own { return same }, &Peer{}, false); n < 2 || n > 6 {
		t.Errorf("a peer that never takes it is told %d times in a minute", n)
	}
	if n := tellings(changing, &Peer{}, true); n != 30 {
		t.Errorf("of what changes all the time a peer is told %d times in a minute", n)
	}
}
