package instance

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/network"
	"github.com/g2g-net/g2g/node/internal/outbound"
	"github.com/g2g-net/g2g/node/internal/replication"
	"github.com/g2g-net/g2g/node/internal/services"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Reload applies the live settings in cfg, or changes nothing if it fails.
func (n *Instance) Reload(ctx context.Context, cfg config.Config) error {
	if err := cmp.Or(cfg.Validate(), outbound.CheckEnvironment(cfg.Outbound.Proxy)); err != nil {
		return fmt.Errorf("reload: %w", err)
	}

	previousTags := n.Settings().Tags
	var err error
	if !n.Life.BeforeRun(func() { err = n.configure(time.Now(), nil, cfg, false) }) {
		err = core.Try(ctx, n.Loop.Do, func(now time.Time, m *gossip.Machine) error { return n.configure(now, m, cfg, true) })
	}
	if err != nil {
		return fmt.Errorf("reload: %w", err)
	}
	n.Tags.Reconfigured(previousTags)
	return nil
}

// configure applies the live settings of cfg, or changes nothing if it fails. It runs in the event loop if running is
// true. Otherwise, the node has not started yet, and machine is nil.
func (n *Instance) configure(now time.Time, machine *gossip.Machine, cfg config.Config, running bool) error {
	next := n.Settings().WithLive(cfg) // validated again below, because new live settings may conflict with the old ones
	err := cmp.Or(
		next.Validate(),
		services.CheckListsKept(n.Settings(), &next),
		services.CheckRoutes(next.Routes, n.Services.Own()),
		services.CheckMemberAddresses(next, n.opt.customDial),
		sockets.CheckBackends(n.Dir.Path(), next.Routes...),
	)
	if err != nil {
		return err
	}
	if running && n.Life.StopRequested.Reached() {
		return core.ErrStopped
	}

	var forwards []config.Rule // a node that is not running yet opens its ports when it runs
	if running {
		forwards = next.Forwards
	}

	// The two steps that can fail come before the configuration is swapped. Prepare is first, because Cancel can undo it.
	forwardChange, err := n.Services.Forwards.Prepare(forwards)
	if err != nil {
		return err
	}
	if err := n.configureMachine(now, machine, next); err != nil {
		forwardChange.Cancel()
		return err
	}

	n.Replicator.SetRate(next.Data.Rate)
	n.Dir.Samples().SetCapacity(next.Data.Capacity)
	old := n.cfg.Swap(&next)
	directEnabled := next.Relay.Direct && !old.Relay.Direct
	if old.Outbound != next.Outbound || directEnabled {
		// Reconnect, so that the change takes effect and a wrong proxy is reported now, not at the next restart.
		n.Dialer.RedialAll()
	}

	n.Relays.Reload(now)
	n.Evictor.ListsChanged()
	n.Services.SetMemory(next.Proxy)
	forwardChange.Commit(next.Stop.Timeout)
	n.Services.ForwardsChanged()

	if m := n.Self.Member(); m != nil && m.Listening() {
		n.Services.Routes.Apply(next.Routes, next.Stop.Timeout)
		if len(next.Routes) > 0 {
			n.ports.EnableRoutes(n.Services.Routes)
		}
		n.Services.AdvertiseHealth(now, machine)
	}
	return nil
}

// advertise updates the node's member record after a subsystem has changed its part of it.
func (n *Instance) advertise(now time.Time, machine *gossip.Machine) error {
	return n.configureMachine(now, machine, *n.Settings())
}

// configureMachine passes cfg to the machine, and the resulting advertised addresses to the dialer. It does nothing if the
// node is not a member yet.
func (n *Instance) configureMachine(now time.Time, machine *gossip.Machine, cfg config.Config) error {
	m := n.Self.Member()
	if machine == nil || m == nil {
		return nil
	}
	s := n.machineSettings(m, cfg)
	if err := machine.Configure(now, s); err != nil {
		return err
	}
	n.Dialer.SetAdvertised(&cfg, m, s.Addresses)
	return nil
}

// machineSettings returns the machine's settings: those from cfg, and what the subsystems advertise.
func (n *Instance) machineSettings(m *core.Member, cfg config.Config) gossip.Settings {
	s := gossip.Settings{
		Name: cfg.Name, Seeds: cfg.Seeds, Observe: len(cfg.Gossip.Advertise) == 0, Interval: cfg.Gossip.Interval,
		DeadKeep: max(cfg.Dead.Keep, time.Nanosecond), // zero would select the default
		ViewSize: cfg.View.Size,
		Gives:    n.Replicator.Offers(cfg), Tags: pki.TagList(n.Tags.With(cfg.Tags)),
		Shares: n.Replicator.Shares(cfg), Capacity: replication.DeclaredCapacity(cfg),
		Relay: network.RelaySettings(cfg.Relay),
	}
	if m.Listening() {
		s.Addresses = n.Dialer.RecordAddresses(&cfg, m)
		s.Offers = n.Services.Offers(cfg.Routes)
		s.Serves = view.Available(s.Offers)
	}
	return s
}
