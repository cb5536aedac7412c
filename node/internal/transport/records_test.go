package transport

import (
	"context"
	"slices"
	"testing"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// methodRecorder is a connection that answers every call with an empty message.
type methodRecorder struct {
	grpc.ClientConnInterface
	method string
}

func (r *methodRecorder) Invoke(_ context.Context, method string, _, _ any, _ ...grpc.CallOption) error {
	r.method = method
	return nil
}

// A pull of each kind of record maps to an RPC that returns the same kind, and that server-mode members may call.
func TestEveryRecordKindHasAnRPC(t *testing.T) {
	for kind := range gossip.NumRecordKinds {
		var conn methodRecorder
		resp, err := Ask(t.Context(), &conn, wire.NewGate(pki.Genesis{}), gossip.PullRequest{Kind: kind})
		if pull, ok := resp.(gossip.PullResponse); !ok || pull.Kind != kind {
			t.Errorf("kind %d: got %+v, %v", kind, resp, err)
		}
		if !slices.ContainsFunc(Table(), func(r Rule) bool { return r.Method == conn.method && r.Server }) {
			t.Errorf("kind %d: no rule lets a server-mode member call %q", kind, conn.method)
		}
	}
}
