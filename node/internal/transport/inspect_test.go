package transport

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// A fadingPeer sends one part and then some keepalives, one per second. It then goes silent, but keeps the stream open.
type fadingPeer struct {
	grpc.ClientConnInterface
	grpc.ClientStream
	ctx        context.Context
	sent       int
	keepalives int
}

func (p *fadingPeer) NewStream(ctx context.Context, _ *grpc.StreamDesc, _ string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	p.ctx = ctx
	return p, nil
}

func (p *fadingPeer) Context() context.Context             { return p.ctx }
func (p *fadingPeer) usesFormerRelay(context.Context) bool { return false }

func (p *fadingPeer) SendMsg(any) error { return nil }
func (p *fadingPeer) CloseSend() error  { return nil }

func (p *fadingPeer) RecvMsg(m any) error {
	if p.sent > p.keepalives || p.ctx.Err() != nil {
		<-p.ctx.Done()
		return p.ctx.Err()
	}
	time.Sleep(time.Second)
	m.(*gossippb.InspectResponse).End = p.sent == 0
	p.sent++
	return nil
}

// Only the peer's silence ends a call. Neither a quiet stream nor a slow reader does.
func TestAskInspectEndsAfterSilence(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		began := time.Now()
		parts := 0
		err := AskInspect(t.Context(), &fadingPeer{keepalives: 59}, "Events", nil, func(ReplyPart) error {
			parts++
			time.Sleep(time.Minute)
			return nil
		})
		if took, want := time.Since(began), 2*time.Minute+inspectSilence; !errors.Is(err, errInspectSilence) || took != want || parts != 1 {
			t.Errorf("got %v and %d parts after %s, want silence and 1 part after %s", err, parts, took, want)
		}
	})
}
