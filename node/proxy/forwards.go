package proxy

import (
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/pki"
)

type (
	// ForwardsConfig is what [Forwards] need of their node.
	ForwardsConfig = proxy.ForwardsConfig
	// A Network is the node as forwards see it.
	Network = proxy.Network
	// A Selection describes the providers that a forward uses.
	Selection = proxy.Selection
	// A Use is what a connection to providers carries.
	Use = proxy.Use
	// A Search is for the providers of a service.
	Search = proxy.Search
)

// The uses.
const (
	ForTest    = proxy.ForTest
	ForCalls   = proxy.ForCalls
	ForTunnels = proxy.ForTunnels
	ForProgram = proxy.ForProgram
)

// NewForwards returns an empty table.
func NewForwards(c ForwardsConfig) *Forwards { return proxy.NewForwards(c) }

// Searches returns one search for each entry of a list.
func Searches(service pki.Selector, list config.AllowList) []Search {
	return proxy.Searches(service, list)
}
