package upstream

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// An Attempt is one try of a call through a forward.
type Attempt struct {
	inflight.Attempt
	call *inflight.Call
	up   *Upstream
}

func (u *Upstream) newAttempt(call *inflight.Call) *Attempt {
	a := &Attempt{call: call, up: u}
	a.Forward = a
	return a
}

// SharesConnection reports whether the attempt's connection also carries the calls of other services.
func (a *Attempt) SharesConnection() bool { return a.up.only.Conn != nil }

// Accepts implements [inflight.Forward]. It checks the allow list again, because a reload may have excluded the peer
// just before the balancer chose it.
func (a *Attempt) Accepts(peer pki.ID) bool {
	chain := a.up.only.Chain
	if chain.IsZero() {
		chain = a.up.config.Calls.ChainOf(peer)
	}
	return a.call.SetVerifiedPeer(peer, chain) == nil
}

// PathWorks implements [inflight.Forward]. It clears the remembered failure.
func (a *Attempt) PathWorks() {
	if a.up.failure.Load() != nil { // spares most calls an atomic write
		a.up.failure.Store(nil)
	}
}

// attribute records in the call who is to blame if this attempt, which ended with err, is its last.
func (a *Attempt) attribute(err error) { a.call.Attribute(a.blame(err), a.Answered(err)) }

// blame returns who has ended an attempt with err, unless the client did.
func (a *Attempt) blame(err error) inflight.Party {
	switch {
	case err == nil:
		return inflight.ByBackend
	case a.HitOwnLimit(err), a.CheckAllowed() != nil:
		return inflight.ByForward
	case a.Unsent():
		return inflight.ByRoute
	case a.Ended():
		return inflight.ByProvider
	case !a.Handed() && len(a.up.Providers().Usable()) == 0:
		return inflight.ByForward
	}
	return inflight.ByNetwork
}

// A SharedConn is the connection that all callers of one peer share.
type SharedConn interface {
	grpc.ClientConnInterface

	// ChainOf returns the chain in the handshake of a stream's connection, unless that is closed.
	ChainOf(stream context.Context) (pki.Chain, bool)
}

// Verify checks the forward's allow list against the chain that the peer presented in the handshake of the stream's
// connection. It applies only to a [SharedConn], for which the node may know another chain of that peer, or none.
func (a *Attempt) Verify(stream grpc.ClientStream) error {
	if !a.SharesConnection() {
		return nil
	}
	chain, open := a.up.only.Conn.ChainOf(stream.Context())
	if !open {
		return status.Error(codes.Unavailable, "the connection was closed")
	}
	return a.call.SetVerifiedPeer(a.Peer(), chain)
}

// Upstream returns the upstream that the attempt goes through.
func (a *Attempt) Upstream() *Upstream { return a.up }

// Provider describes the peer that has accepted a tunnel.
func (a *Attempt) Provider() health.Check {
	id := a.Peer()
	place := lists.Find(a.up.Providers().From.Order(), func(p gossip.Place) bool { return p.ID == id })
	return health.Check{Provider: id.String(), Name: place.Name}
}

// Explain returns why a tunnel's last attempt failed, or the zero check if the path is not to blame. The attempt may be nil.
func (a *Attempt) Explain(ctx context.Context, err error) health.Check {
	if a == nil {
		return health.Check{}
	}

	cause := a.up.causeOf(&a.Attempt, err)
	if cause == "" || a.up.only.Conn != nil {
		return health.Check{Cause: cause}
	}
	if checks := a.up.failures(&a.Attempt, err, a.up.config.Peers(ctx)); len(checks) > 0 {
		return a.up.remember(checks)[0]
	}
	return health.Check{}
}
