package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// Reload applies the settings in cfg that can change at run time (see the Live field of
// [config.Key]). Changing any other setting requires a restart. If Reload returns an error, the
// configuration is unchanged.
func (n *Node) Reload(ctx context.Context, cfg config.Config) error {
	if err := cfg.Validate(); err != nil {
		return fmt.Errorf("reload: %w", err)
	}
	var fault, err error
	if !n.life.before(func() { fault = n.configure(time.Now(), nil, cfg, false) }) {
		err = n.do(ctx, func(now time.Time, machine *gossip.Machine) { fault = n.configure(now, machine, cfg, true) })
	}
	if err = firstOf(err, fault); err != nil {
		return fmt.Errorf("reload: %w", err)
	}
	return nil
}

// Config returns the settings in effect.
func (n doors) Config() admin.Config {
	if n.opt.Reloader != nil {
		settings, err := n.opt.Reloader.Settings()
		return admin.Config{Settings: settings, Reloadable: true, LoadError: err}
	}
	var c admin.Config
	keys := config.Keys()
	for i, e := range (config.Loaded{Config: *n.cfg.Load()}).Entries() {
		c.Settings = append(c.Settings, admin.Setting{Key: e.Key, Value: e.Value, Origin: "program", Live: keys[i].Live})
	}
	return c
}

// ReloadConfig reloads the configuration through Options.Reloader.
func (n doors) ReloadConfig(ctx context.Context) ([]admin.Setting, error) {
	if n.opt.Reloader == nil {
		return nil, errors.New("the node is embedded in a program that does not support reloading; " +
			"change the program's own configuration instead")
	}
	return n.opt.Reloader.Reload(ctx)
}

// configure applies cfg, or changes nothing. It runs in the event loop, or before the node runs.
func (n *Node) configure(now time.Time, machine *gossip.Machine, cfg config.Config, running bool) error {
	next := n.cfg.Load().WithLive(cfg)
	if err := firstOf(next.Validate(), checkRoutes(next.Routes, n.programs)); err != nil { // old and new settings may conflict
		return err
	}
	if running && n.life.asked() {
		return ErrStopped
	}
	var forwards []config.Passage // Run opens the ports of a node that is not running yet
	if running {
		forwards = next.Forwards
	}
	change, err := n.services.forwards.Prepare(forwards)
	if err != nil {
		return err
	}
	if err := n.configureMachine(now, machine, next); err != nil {
		change.Cancel()
		return err
	}
	n.trade.limit(next.Data.Rate)
	n.cfg.Store(&next)
	n.configureHub()
	n.services.calls.SetMemory(int64(next.Proxy.WithDefaults().Memory))
	change.Commit(next.Stop.Timeout)
	if m := n.member.Load(); m != nil && m.gossip != nil {
		n.applyRoutes(m)
		n.enforceOptOut(now)
		n.advertiseHealth(now, machine)
	}
	return nil
}

// configureMachine passes cfg to the machine, if there is one.
func (n *Node) configureMachine(now time.Time, machine *gossip.Machine, cfg config.Config) error {
	m := n.member.Load()
	if machine == nil || m == nil {
		return nil
	}
	s := n.settings(m, cfg)
	if err := machine.Configure(now, s); err != nil {
		return err
	}
	n.addresses.told = s.Addresses
	m.tokensCarry(s.Addresses)
	return nil
}

// settings are what a configuration says to a machine with the ports of this member.
func (n *Node) settings(m *member, cfg config.Config) gossip.Settings {
	s := gossip.Settings{
		Name: cfg.Name, Services: cfg.Services, Observe: len(cfg.Gossip.Advertise) == 0, Interval: cfg.Gossip.Interval,
		DeadKeep: max(cfg.Dead.Keep, time.Nanosecond), // zero would select the default
		ViewSize: cfg.View.Size,
		Gives:    n.trade.open(cfg), Tags: pki.TagList(n.tags.with(cfg.Tags)),
		Relay: relaySettings(cfg.Relay),
	}
	if m.gossipAt != "" {
		s.Addresses, s.Offers = advertised(cfg.Gossip.Advertise, m.gossipAt, n.opt.hosts), n.offers(cfg.Routes)
		s.Serves = view.Available(s.Offers)
	}
	return s
}

// tokensCarry tells where the Registration port can be reached, by the Gossip addresses.
func (m *member) tokensCarry(gossip []string) {
	if m.registerAt != "" {
		hosts := registerAddresses(gossip, m.registerAt)
		m.tokenHosts.Store(&hosts)
	}
}
