package services

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/pki"
)

// InheritBackends takes over the provider's ends of the tunnels that a restart has paused. The routes must be in effect.
func (s *Services) InheritBackends(genesis pki.Genesis) {
	s.Routes.InheritBackends(s.Handover, genesis)
	s.endPausedOfNonMembers()
}

// endPausedOfNonMembers is needed because a paused tunnel has no connection whose close would end it.
func (s *Services) endPausedOfNonMembers() {
	s.Calls.EndPaused(func(caller pki.Chain) bool { return s.Self.CheckMembership(caller) != nil })
}

// Withdraw asks the callers of the routes to prefer other providers, because the node is about to restart.
func (s *Services) Withdraw(ctx context.Context) {
	_ = s.Loop.Do(ctx, func(time.Time, *gossip.Machine) { s.Routes.Withdraw() }) // the restart goes on without it
}

// providerRestarts implements [proxy.ForwardsConfig.ProviderRestarts].
func (s *Services) providerRestarts(stream context.Context) context.Context {
	return s.Self.Member().Registry.PeerRestarts(stream)
}
