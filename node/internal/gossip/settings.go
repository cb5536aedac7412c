package gossip

import (
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
)

// Settings are the part of Config that may change while the machine runs.
type Settings struct {
	Name      string
	Addresses []string // gossip addresses to advertise; none in client mode
	Seeds     []string
	Serves    []string      // sorted full names of the gRPC services; none in client mode
	Offers    []view.Offer  // see view.MemberRecord
	Tags      []string      // as in view.MemberRecord
	Gives     bool          // whether peers may replicate data from this node
	Shares    bool          // whether this node keeps a share of the samples; see view.FeatureShares
	Capacity  uint32        // as in view.MemberRecord
	Observe   bool          // advertise the addresses at which peers see and can reach this node
	Interval  time.Duration // between this node's exchanges; see exchangeInterval
	ViewSize  int           // server-mode peers in the view; at least view.MaxServers
	DeadKeep  time.Duration // how long dead peers stay listed; 0 for view.Forget
	Relay     RelaySettings
}

// Configure applies new settings, and publishes a member record if needed. On error, nothing
// changes.
func (m *Machine) Configure(now time.Time, s Settings) error {
	oldConfig := m.cfg
	oldAddresses := m.reach.addresses.base
	oldSeeds := m.seedAddresses
	configured, err := oldSeeds.configured(s.Seeds, now)
	if err != nil {
		return fmt.Errorf("configure: %w", err)
	}

	m.seedAddresses = configured
	m.cfg.Settings = s
	m.reach.configure(oldConfig.Settings)
	if m.recordOutdated(m.ownRecord) {
		if err := m.publish(now); err != nil {
			m.cfg = oldConfig
			m.reach.addresses.base = oldAddresses
			m.seedAddresses = oldSeeds
			return fmt.Errorf("configure: %w", err)
		}
	}

	m.view.Keep(s.DeadKeep)
	m.view.Size(s.ViewSize)
	m.reach.tendRelays(now)
	if s.Gives != oldConfig.Gives {
		m.announceGiving(now)
	}

	m.wake(now)
	m.nextCheck = now
	if soon := now.Add(m.jitteredInterval(now)); soon.Before(m.nextExchange) {
		m.nextExchange = soon
	}
	return nil
}

// recordOutdated reports whether a member record differs from the settings.
func (m *Machine) recordOutdated(c *view.MemberRecord) bool {
	return c.Name != m.cfg.Name || !slices.Equal(c.Serves, m.cfg.Serves) || !slices.Equal(c.Tags, m.cfg.Tags) ||
		!slices.Equal(c.Addresses, m.cfg.Addresses) || !slices.Equal(c.Seeds, m.seedAddresses.addresses()) ||
		!slices.Equal(c.Offers, m.cfg.Offers) || c.Interval != view.DeclaredInterval(m.cfg.Interval) || c.Capacity != m.cfg.Capacity
}

// configured returns a copy with new configured addresses. Those that an operator added remain.
func (s *seedAddresses) configured(addresses []string, now time.Time) (*seedAddresses, error) {
	next := &seedAddresses{entries: slices.DeleteFunc(slices.Clone(s.entries), func(e SeedAddress) bool {
		return e.Origin == "config" && !slices.Contains(addresses, e.Address)
	})}
	for _, a := range addresses {
		if _, ok := next.find(a); !ok && !next.add(SeedAddress{Address: a, Origin: "config", next: now}) {
			return nil, fmt.Errorf("seed address %q: too many seed addresses (limit %d, including those added at run time)",
				a, view.MaxSeeds)
		}
	}
	return next, nil
}
