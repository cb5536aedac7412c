package gossip

import (
	"errors"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

var start = time.Unix(1_800_000_000, 0)

func sign(s signature.Statement) (*view.Summary, error) {
	return view.NewSummary(s, pki.Envelope{Payload: s.AppendBinary(nil)}), nil
}

// next publishes a data signature of three samples with the given mean.
func next(t *testing.T, o PublishedSignature, mean ...float64) PublishedSignature {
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

// Only a changed data signature gets a new version. Peers are sent its short form, and a failure to sign changes
// nothing.
func TestOnlyChangedContentIsSigned(t *testing.T) {
	first := next(t, PublishedSignature{}, 1)
	if next(t, first, 1) != first {
		t.Error("an unchanged data signature was signed again")
	}
	second := next(t, first, make([]float64, 2*signature.ShortMean)...)
	if first.Full().Version != 1 || second.Full().Version != 2 || second.Full().IsShort() {
		t.Errorf("published %+v, then %+v; want versions 1 and 2, the second in full", first.Full(), second.Full())
	}
	var newPeer SentSignature
	if sent := second.For(start, &newPeer); sent == nil || !sent.IsShort() || sent.Version != 2 {
		t.Errorf("sent %+v, want the short form of version 2", sent)
	}
	signErr := errors.New("too long")
	after, err := second.Next(signature.Signature{}, 7, func(signature.Statement) (*view.Summary, error) { return nil, signErr })
	if after != second || !errors.Is(err, signErr) {
		t.Errorf("after a failure to sign: got error %v, want the signer's error and an unchanged summary", err)
	}
}

// countSends returns how often a summary is sent to a peer within a minute, with ten messages per second. The function
// ownAt returns the node's summary at each message. With accepts, the peer reports holding what it was sent.
func countSends(ownAt func(i int) PublishedSignature, to *SentSignature, accepts bool) (n int) {
	for i := range 600 {
		if sent := ownAt(i).For(start.Add(time.Duration(i)*100*time.Millisecond), to); sent != nil {
			n++
			if accepts {
				to.Holds = sent.Hash
			}
		}
	}
	return n
}

// A peer is sent a summary once if it accepts it, and with a growing backoff if it does not. A summary that keeps
// changing is sent once per spacing, which is 30 times a minute.
func TestSummariesAreRateLimited(t *testing.T) {
	same := next(t, PublishedSignature{}, 1)
	changing := func(i int) PublishedSignature { return next(t, same, float64(i)) }
	if n := countSends(func(int) PublishedSignature { return PublishedSignature{} }, &SentSignature{}, true); n != 0 {
		t.Errorf("without a summary: got %d sends, want 0", n)
	}
	if n := countSends(func(int) PublishedSignature { return same }, &SentSignature{}, true); n != 1 {
		t.Errorf("to a peer that accepts it: got %d sends, want 1", n)
	}
	if n := countSends(func(int) PublishedSignature { return same }, &SentSignature{}, false); n < 2 || n > 6 {
		t.Errorf("to a peer that never accepts it: got %d sends in a minute, want 2 to 6", n)
	}
	if n := countSends(changing, &SentSignature{}, true); n != 30 {
		t.Errorf("of a summary that keeps changing: got %d sends in a minute, want 30", n)
	}
}
