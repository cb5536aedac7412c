package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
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
	if !n.life.before(func() { fault = n.configure(time.Now(), nil, cfg) }) {
		err = n.do(ctx, func(now time.Time, machine *gossip.Machine) { fault = n.configure(now, machine, cfg) })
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

// configure is the loop's, so that no two run at once.
func (n *Node) configure(now time.Time, machine *gossip.Machine, cfg config.Config) error {
	next := n.cfg.Load().WithLive(cfg)
	if err := next.Validate(); err != nil { // what waits and what counts may not go together
		return err
	}
	if m := n.member.Load(); machine != nil && m != nil {
		s := n.settings(m, next)
		if err := machine.Configure(now, s); err != nil {
			return err
		}
		n.addresses.told = s.Addresses
		m.tokensCarry(s.Addresses)
	}
	n.trade.limit(next.Data.Rate)
	n.cfg.Store(&next)
	return nil
}

// settings are what a configuration says to a machine with the ports of this member.
func (n *Node) settings(m *member, cfg config.Config) gossip.Settings {
	s := gossip.Settings{
		Name: cfg.Name, Services: cfg.Services, Observe: len(cfg.Gossip.Advertise) == 0, Interval: cfg.Gossip.Interval,
		DeadKeep: max(cfg.Dead.Keep, time.Nanosecond), // zero would select the default
		ViewSize: cfg.View.Size,
		Gives:    n.trade.open(cfg), Tags: pki.TagList(n.tags.with(cfg.Tags)),
	}
	if m.gossipAt != "" {
		s.Addresses, s.Serves = advertised(cfg.Gossip.Advertise, m.gossipAt, n.opt.hosts), m.serves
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
