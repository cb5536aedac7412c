package integration

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// publishRecorder is an admin server that records the last published hash.
type publishRecorder struct {
	clitest.FakeNode
	hash atomic.Uint64
}

func (r *publishRecorder) PublishSignature(_ context.Context, req *adminpb.PublishSignatureRequest) (*adminpb.PublishSignatureResponse, error) {
	r.hash.Store(req.GetHash())
	return &adminpb.PublishSignatureResponse{Sequence: 1, Hash: req.GetHash()}, nil
}

// g2g signature publish sends a digest of the input's hash field, or 0 if it is empty.
func TestSignaturePublishSendsHash(t *testing.T) {
	const abc = 0xba7816bf8f01cfea // start of the SHA-256 digest of "abc"
	for _, c := range []struct {
		name, field string
		code        int
		sent        uint64
		message     string
	}{
		{"string", `, "hash": "abc"`, cli.ExitDone, abc, "published"},
		{"empty", `, "hash": ""`, cli.ExitDone, 0, "published"},
		{"number", `, "hash": 12`, cli.ExitUsage, 0, "hash must be a string"},
	} {
		t.Run(c.name, func(t *testing.T) {
			node := &publishRecorder{}
			clitest.ServeAdmin(t, &node.FakeNode, node)
			got := run(t, `{"mean": [1], "histogram": [1], "count": 1`+c.field+`}`, nil, "signature", "publish", "-", "--dir", node.Dir)
			if got.code != c.code || node.hash.Load() != c.sent || !strings.Contains(got.err, c.message) {
				t.Errorf("exit %d, sent %#x, stderr %q; want %d, %#x, %q", got.code, node.hash.Load(), got.err, c.code, c.sent, c.message)
			}
		})
	}
}
