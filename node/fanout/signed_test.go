package fanout

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// needsProof is an Authenticator that refuses unsigned queries.
type needsProof struct{}

func (needsProof) Sign(pki.Query) ([]byte, error) { return []byte("proof"), nil }

func (needsProof) Admit(ctx context.Context, d Delivery) (context.Context, error) {
	if string(d.Proof) != "proof" {
		return ctx, ErrUnsigned
	}
	return ctx, nil
}

// A query goes from n0 through n1, which does not support proofs, to n2, which requires one. By default, n1 gets no
// proof and n2 refuses. With Query.Signed, the proof travels inside the payload, and n2 answers.
func TestProofAndOlderRelays(t *testing.T) {
	inWorld(t, layout{nodes: 3, viewSize: 2, oneWay: time.Millisecond}, func(w *world) {
		nodes := w.chain()
		for _, a := range []*node{nodes[0], nodes[2]} {
			a.engine.cfg.Authenticator = needsProof{}
		}
		nodes[1].peers[0].Signed = true // n2 supports proofs, whereas n0's entry for n1 says that n1 does not
		testutil.NoError(t, nodes[2].engine.Handle("echo", func(_ context.Context, q []byte) ([]byte, error) { return q, nil }))
		for signed, want := range map[bool]string{false: "refused: the query is not signed", true: "a\nb"} {
			r := testutil.Must(nodes[0].engine.Query(context.Background(), Query{Name: "echo", Question: []byte("a\nb"), Fanout: 1, Signed: signed}))
			if len(r.Answers) != 1 || !strings.HasPrefix(string(r.Answers[0].Body)+r.Answers[0].Error, want) {
				t.Errorf("signed=%t: got %+v, want one answer that starts with %q", signed, r.Answers, want)
			}
		}
	})
}

// A node can receive an unsigned copy and then the signed one. Its real answer counts, in any order.
func TestAnswerReplacesRefusal(t *testing.T) {
	refusal, answer := Answer{ID: pki.ID{2}, Error: Refusal(ErrUnsigned).Error()}, Answer{ID: pki.ID{2}, Body: []byte("ok")}
	for _, order := range [][]Answer{{refusal, answer}, {answer, refusal}} {
		w := &work{engine: New(Config{}), answers: answerSet{maxCount: 2, maxBytes: MaxBytes}}
		for _, a := range order {
			w.takeRelayed(a, pki.ID{3}) // a third node relays both
		}
		if got := w.answers.answers; len(got) != 1 || got[0].Error != "" {
			t.Errorf("got %+v, want only the real answer", got)
		}
	}
}

// A signed wrapper that is truncated, or whose name is unterminated or too long, matches no handler. A request with an
// oversized proof is invalid.
func TestMalformedProofs(t *testing.T) {
	for _, payload := range []string{"", "\x00", "\x00\x09short", "\x00\x01pno newline", "\x00\x00" + strings.Repeat("a", 99) + "\n"} {
		if got := (Request{Query: Query{Name: signed, Question: []byte(payload)}}).unwrapped(); got.Name != "" {
			t.Errorf("%q runs the handler %q", payload, got.Name)
		}
	}
	r := Request{Query: Query{Name: "a", Fanout: 1, Budget: time.Second}, Hops: 1, Proof: make([]byte, MaxProof+1)}
	if r.Check() == nil {
		t.Error("accepted an oversized proof")
	}
}
