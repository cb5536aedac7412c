package wire

import (
	"math"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// statement returns a data signature statement of the given dimension with every field set.
func statement(dimension int) signature.Statement {
	s := signature.Signature{Dimension: dimension, Mean: make([]float32, dimension), Histogram: make([]float32, signature.MaxBins), Count: 77}
	for i := range s.Mean {
		s.Mean[i] = float32(i) - 0.5
	}
	s.Histogram[1] = 3
	return signature.Statement{Incarnation: 5, Version: 6, Signature: s}
}

// full returns the server's signed data signature in its full form.
func (nw *testNetwork) full(dimension int) *view.Summary {
	return testutil.Must(SignSummary(nw.server, nw.genesis.Network(), statement(dimension)))
}

// summary returns the server's signed data signature in its short form.
func (nw *testNetwork) summary(dimension int) *view.Summary {
	s := statement(dimension)
	s.Signature = s.Short()
	return testutil.Must(SignSummary(nw.server, nw.genesis.Network(), s))
}

// signAsSummary signs arbitrary bytes as the server's data signature.
func (nw *testNetwork) signAsSummary(payload []byte) *gossippb.Envelope {
	return Envelope(testutil.Must(nw.server.Sign(pki.DomainSignature, nw.genesis.Network(), payload)))
}

// An invalid data signature causes the whole message to be refused: an exchange request, an exchange response or a signature
// response.
func TestSignatureRefusals(t *testing.T) {
	nw := newNetwork()
	// signChanged correctly signs a statement of dimension 3 with one defect.
	signChanged := func(change func(*signature.Statement)) *gossippb.Envelope {
		s := statement(3)
		change(&s)
		return nw.signAsSummary(s.AppendBinary(nil))
	}
	tampered := Envelope(nw.summary(3).Envelope)
	tampered.Payload[9]++
	otherNetwork := testutil.Must(nw.server.Sign(pki.DomainSignature, pki.NetworkID{1}, statement(3).AppendBinary(nil)))
	// The table maps a part of the expected error to the envelope that causes it.
	for want, e := range map[string]*gossippb.Envelope{
		"invalid signature":                                           tampered,
		"mean[1] is NaN":                                              signChanged(func(s *signature.Statement) { s.Mean[1] = float32(math.NaN()) }),
		"mean[0] is +Inf":                                             signChanged(func(s *signature.Statement) { s.Mean[0] = float32(math.Inf(1)) }),
		"10000 dimensions exceed the limit of 4096":                   signChanged(func(s *signature.Statement) { s.Dimension = 10_000 }),
		"histogram[2] is -1":                                          signChanged(func(s *signature.Statement) { s.Histogram[2] = -1 }),
		"mean has 2 coordinates, expected 3":                          signChanged(func(s *signature.Statement) { s.Mean = s.Mean[:2] }),
		"incarnation and version must be at least 1":                  signChanged(func(s *signature.Statement) { s.Version = 0 }),
		"mean and histogram must be empty when the sample count is 0": signChanged(func(s *signature.Statement) { s.Count = 0 }),
		"signature is 0 bytes long":                                   {Key: keyBytes(nw.server.Key())},
		"payload is too large: 6145 bytes":                            {Key: keyBytes(nw.server.Key()), Payload: make([]byte, pki.MaxPayload+1)},
		"truncated input":                                             nw.signAsSummary(nil),
	} {
		expectRefused := func(m gossip.Message, err error) {
			t.Helper()
			if m != nil || err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %+v, %v, want %q", m, err, want)
			}
		}
		expectRefused(nw.gate.Request(now, &gossippb.ExchangeRequest{Signature: proto.CloneOf(e)}))
		expectRefused(nw.gate.Response(now, &gossippb.ExchangeResponse{Signature: proto.CloneOf(e)}, gossip.ExchangeRequest{}))
		expectRefused(nw.gate.Response(now, &gossippb.SignatureResponse{Signature: e}, gossip.SignatureRequest{}))
	}
	if _, err := nw.gate.Request(now, &gossippb.ExchangeRequest{Signature: Envelope(otherNetwork)}); err == nil {
		t.Error("a data signature of another network was accepted")
	}
	if _, err := nw.gate.Request(now, &gossippb.ExchangeRequest{Signature: Envelope(nw.full(129).Envelope)}); err == nil {
		t.Error("a full data signature was accepted where the short form is required")
	}
	if _, err := nw.gate.Request(now, &gossippb.ExchangeRequest{Signature: Envelope(nw.signedServerRecord().Envelope)}); err == nil {
		t.Error("a member record was accepted as a data signature")
	}
	if m, err := nw.gate.Response(now, &gossippb.SignatureResponse{}, gossip.SignatureRequest{}); err != nil || m != (gossip.SignatureResponse{}) {
		t.Errorf("response without a data signature: got %+v, %v; want an empty response", m, err)
	}
	withNaN := statement(3)
	withNaN.Mean[0] = float32(math.NaN())
	if s, err := SignSummary(nw.server, nw.genesis.Network(), withNaN); err == nil || s != nil {
		t.Error("SealSummary signed a statement with a NaN, which every receiver refuses")
	}
}
