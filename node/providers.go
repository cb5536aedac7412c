package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/services"
	"github.com/g2g-net/g2g/pki"
)

// A ProviderList is the result of [Node.Providers].
type ProviderList struct {
	Peers   []Peer          // sorted by ID; must not be modified
	Changed <-chan struct{} // closed when this list is out of date

	// Complete is false if the list may lack providers: the node has just started or is stopping, it reaches none of its
	// peers, or the network is larger than the view.
	Complete bool
}

// Providers lists the members that provide a service and that the list allows, including this node. The service is
// the full name of a gRPC service, or that of a listener or route. It can be followed by tags that the providers must
// have, as in "pkg.Store?zone=eu". Any member can set any tag, so use the allow list for authorization.
//
// A provider is listed while it is alive or late, so a brief pause does not remove it. One whose service becomes
// unhealthy is removed within about ten seconds.
// The entries have no measurements: Age, Latency, Group and the fields about data are zero. Call one with [Node.Dial].
//
// To watch the providers, call Providers in a loop. No change can be missed, and a slow reader gets only the latest list:
//
//	for {
//		list, err := n.Providers(ctx, "pkg.Store", node.Allow("role:store"))
//		if err != nil {
//			return err
//		}
//		rebalance(list)
//		select {
//		case <-list.Changed:
//		case <-ctx.Done():
//			return ctx.Err()
//		}
//	}
//
// A change is any difference in Complete or in an entry, such as a new Run after a restart. Changed is also closed when
// the node has stopped or lost its membership. Until then, calls return the same cached list, so they are cheap. The node
// keeps each list up to date until it has changed and has not been asked for in a minute, so
// do not ask for an unlimited number of different ones.
//
// In a network larger than the view, the node searches for up to 64 more providers, and Complete stays false. To shard
// data, raise view.size until it holds every server.
//
// Providers waits while the node catches up after a start, so that missing grants cannot shorten the list. It fails with
// [ErrInvalid], [ErrNoNetwork], [ErrStopped] or the context's error, and with [ErrRefused] if this node is no longer a member.
func (n *Node) Providers(ctx context.Context, service string, allow AllowList) (ProviderList, error) {
	list, err := n.instance().Services.Providers(ctx, service, allow)
	if err != nil {
		return ProviderList{}, fmt.Errorf("list providers of %.80q: %w", service, err)
	}
	return ProviderList{Peers: services.Convert(list, serverAsPeer), Complete: list.Complete, Changed: list.Changed}, nil
}

// serverAsPeer returns a server without any measurements.
func serverAsPeer(s core.Server) Peer {
	return Peer{
		ID: s.ID, Name: s.Name, Mode: s.Mode, State: s.State.String(), Run: s.Run(), Addresses: slices.Clone(s.Addresses),
		Tags: pki.TagMap(s.Tags), Roles: s.Roles, Release: s.Release,
	}
}
