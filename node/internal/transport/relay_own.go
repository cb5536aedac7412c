package transport

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// This file makes a relay call its own edges over its own link: the edge picks the connection up at this node, so no
// third node carries it and no rate limit applies. A connection through another of the edge's relays is a detour.

const (
	// ownLinkLead is how long a dial through another relay waits for the own link. The order of the paths is not
	// enough, because gRPC alternates between address families, and starts the next path after dialStagger.
	ownLinkLead = connectTimeout

	// ownLinkDoubt is how long an own link gets no lead after it has failed.
	ownLinkDoubt = time.Minute
)

// isOwn reports whether the given relay address is this node's own.
func (p *Pool) isOwn(relay string) bool { return p.config.Hub != nil && p.config.IsOwn(relay) }

// isOwnLink reports whether a path names this node as the relay.
func (p *Pool) isOwnLink(path string) bool {
	address, relayed := view.SplitPath(path)
	return relayed && p.isOwn(address)
}

// ownLinkFirst returns a peer's paths with the own link ahead of the other relays. It does not modify paths.
func (p *Pool) ownLinkFirst(paths []string) []string {
	own := slices.IndexFunc(paths, p.isOwnLink)
	if own < 0 {
		return paths
	}
	firstRelay := slices.IndexFunc(paths, func(path string) bool {
		_, relayed := view.SplitPath(path)
		return relayed
	})
	return slices.Concat(paths[:firstRelay], paths[own:own+1], paths[firstRelay:own], paths[own+1:])
}

// ownLink returns the own link among a peer's paths, or "" if this node is not relaying for that peer now.
func (p *Pool) ownLink(id pki.ID, paths []string) string {
	path := lists.Find(paths, p.isOwnLink)
	if path == "" || !p.config.Hub.Attached(id) {
		return ""
	}
	return path
}

// yieldToOwnLink delays a dial through another relay, if the peer has an own link that has not failed recently. It
// returns an error if ctx ends first, as it does when the own link has connected.
func (p *Pool) yieldToOwnLink(ctx context.Context, id pki.ID) error {
	var paths []string
	p.mu.Lock()
	if peer := p.peers[id]; peer != nil {
		paths = peer.listed
	}
	p.mu.Unlock()
	own := p.ownLink(id, paths)
	if own == "" {
		return nil
	}
	dials, _ := p.config.Registry.Dials(id)
	if time.Since(dials.Failures[own].At) >= ownLinkDoubt {
		base.Sleep(ctx, ownLinkLead)
	}
	return ctx.Err()
}

// leaveDetours replaces the connections to a peer if one of them is a detour and the own link works. Calls in flight
// finish on the old connections. It reports whether it has replaced them.
func (p *Pool) leaveDetours(ctx context.Context, id pki.ID, paths []string) bool {
	own := p.ownLink(id, paths)
	if own == "" {
		return false
	}
	detours := p.detours(id)
	if len(detours) == 0 {
		return false
	}
	address, _ := view.SplitPath(own)
	creds := peerCredentials{source: p.config.Source, registry: p.config.Registry, expected: id, via: address}
	pickUp := func(ctx context.Context, _ string) (net.Conn, error) { return p.config.Hub.Dial(ctx, id) }
	if err := creds.find(ctx, pickUp, address); err != nil {
		return false
	}
	p.config.Registry.dials.forgetFailure(id, own)
	for _, c := range detours {
		c.replaced.Store(true)
	}
	p.Redial(id)
	return true
}

// detours returns the connections to a peer that another relay carries, unless they have been replaced already.
func (p *Pool) detours(id pki.ID) (found []*connection) {
	r := p.config.Registry
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.peers[id] {
		if !c.inbound && c.relayed() && !p.isOwn(c.via) && !c.replaced.Load() {
			found = append(found, c)
		}
	}
	return found
}
