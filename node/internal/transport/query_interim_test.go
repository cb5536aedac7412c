package transport

import (
	"io"
	"testing"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// An interimStream is a response in which every message is interim and holds one answer.
type interimStream struct {
	grpc.ClientStream
	left byte
}

func (s *interimStream) Recv() (*gossippb.QueryResponse, error) {
	if s.left == 0 {
		return nil, io.EOF
	}
	id := pki.ID{s.left}
	s.left--
	part := &gossippb.QueryAnswers{Interim: true, Answers: []*gossippb.QueryAnswer{{Node: id[:], Name: "a"}}}
	return &gossippb.QueryResponse{Step: &gossippb.QueryResponse_Answers{Answers: part}}, nil
}

// A peer cannot have this node validate and copy its whole response again for every message.
// After 16 interim messages, its further answers count only if the response ends.
func TestInterimReportsAreLimited(t *testing.T) {
	const parts = maxParts - 1
	reports := 0
	ctx := base.WithInterim(t.Context(), func(engine.Response) { reports++ })
	r, err := new(Pool).gatherAnswers(ctx, pki.ID{1}, &interimStream{left: parts}, engine.Request{Room: engine.MaxRoom})
	if err != nil || len(r.Answers) != parts {
		t.Errorf("got %d answers and %v, want %d", len(r.Answers), err, parts)
	}
	if reports != maxInterim {
		t.Errorf("got %d reports, want %d", reports, maxInterim)
	}
}
