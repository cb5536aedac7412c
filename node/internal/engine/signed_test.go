package engine

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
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

// A query goes from n0 through n1 to n2, which requires a proof. The proof arrives in the request's field, and also in the
// wrapper that release 0.8 sends.
func TestProofSurvivesARelay(t *testing.T) {
	inWorld(t, layout{nodes: 3, viewSize: 2, oneWay: time.Millisecond}, func(w *world) {
		nodes := w.chain()
		nodes[2].engine.cfg.Authenticator = needsProof{}
		testutil.NoError(t, nodes[2].engine.Handle("echo", func(_ context.Context, q []byte) ([]byte, error) { return q, nil }))

		for _, c := range []struct{ name, payload, proof, want string }{
			{name: "echo", payload: "a\nb", want: "refused: the query is not signed"},
			{name: "echo", payload: "a\nb", proof: "proof", want: "a\nb"},
			{name: signed, payload: "\x00\x05proofecho\na\nb", want: "a\nb"},
			{name: signed, payload: "\x00\x05wrongecho\na\nb", proof: "proof", want: "refused: the query is not signed"},
		} {
			query := fanout.Query{Name: c.name, Question: []byte(c.payload), Fanout: 1, Budget: time.Second}
			r := testutil.Must(nodes[0].engine.start(context.Background(), Request{Query: query, Room: MaxRoom, Proof: []byte(c.proof)}))
			if len(r.Answers) != 1 || string(r.Answers[0].Body)+r.Answers[0].Error != c.want {
				t.Errorf("%+v: got the answers %+v", c, r.Answers)
			}
		}
	})
}

// A node can receive an unsigned copy and then the signed one. Its real answer counts, in any order.
func TestAnswerReplacesRefusal(t *testing.T) {
	refusal, answer := fanout.Answer{ID: pki.ID{2}, Error: fanout.Refusal(ErrUnsigned).Error()}, fanout.Answer{ID: pki.ID{2}, Body: []byte("ok")}
	for _, order := range [][]fanout.Answer{{refusal, answer}, {answer, refusal}} {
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
		if got := (Request{Query: fanout.Query{Name: signed, Question: []byte(payload)}}).unwrapped(); got.Name != "" {
			t.Errorf("%q runs the handler %q", payload, got.Name)
		}
	}
	r := Request{Query: fanout.Query{Name: "a", Fanout: 1, Budget: time.Second}, Hops: 1, Room: MaxRoom, Proof: make([]byte, MaxProof+1)}
	if r.Check() == nil {
		t.Error("accepted an oversized proof")
	}
}
