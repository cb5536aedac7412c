package proxy

import (
	"context"
	"sync"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/call/inflight"
	"github.com/g2g-net/g2g/node/internal/call/provider"
	"github.com/g2g-net/g2g/node/internal/call/proxy"
	"github.com/g2g-net/g2g/node/internal/call/upstream"
	"github.com/g2g-net/g2g/node/view"
)

// A program's [Network] may have the following methods too. The list is closed: a new feature extends the internal interface.

// A selfLister is a Network with a variant in which the node itself is a provider too.
type selfLister interface{ WithSelf() Network }

// A memberFinder is a Network that can connect to one member.
type memberFinder interface {
	FindMember(ctx context.Context, text string, list config.AllowList) (*view.Contact, grpc.ClientConnInterface, error)
}

// An adapter adapts a Network to the interface that forwards use.
type adapter struct {
	network  Network
	withSelf func() Network
	calls    *inflight.Tracker
}

func newAdapter(n Network, calls *inflight.Tracker) *adapter {
	a := &adapter{network: n, withSelf: func() Network { return n }, calls: calls}
	if local, ok := n.(selfLister); ok {
		a.withSelf = sync.OnceValue(local.WithSelf)
	}
	return a
}

func (a *adapter) variant(withSelf bool) Network {
	if withSelf {
		return a.withSelf()
	}
	return a.network
}

func (a *adapter) Snapshot(withSelf bool) provider.Snapshot { return snapshot{a.variant(withSelf)} }

func (a *adapter) Connect(s upstream.Selection) (*grpc.ClientConn, error) {
	// The Network decides who serves the target, and Keep about all else.
	keep := func(p gossip.Place) bool { return s.Filter.Check(p, a.calls.Provider(p.ID))&^provider.NotServing == 0 }
	return a.variant(s.WithSelf).Connect(Selection{Target: s.Target, Keep: keep, Find: s.Searches, Use: s.Use, Allow: s.Handshake})
}

func (a *adapter) FindMember(ctx context.Context, text string, list config.AllowList) (*view.Contact, grpc.ClientConnInterface, error) {
	if finder, ok := a.withSelf().(memberFinder); ok {
		return finder.FindMember(ctx, text, list)
	}
	return nil, nil, proxy.ErrNoLookup
}

func (*adapter) CheckMembership(context.Context) error { return nil }

// A snapshot adapts a Network to [provider.Snapshot]. Its lists can change from one call to the next.
type snapshot struct{ Network }

func (snapshot) LastResorts() []provider.LastResort { return nil }
func (snapshot) Absent() []gossip.Place             { return nil }
