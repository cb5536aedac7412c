package instance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/network"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// Start opens the data directory dir and runs a node in the background, as node.Start describes.
func Start(ctx context.Context, dir string, cfg config.Config, opt Options) (*Instance, error) {
	if opt.Token != "" && opt.Found != "" {
		return nil, fmt.Errorf("start node: %w: Options.Token and Options.Found are mutually exclusive", core.ErrInvalid)
	}
	if opt.Log == nil {
		opt.alerts = slog.Default()
	}

	var ignored []string
	if opt.Reloader == nil { // a program that has one reads the file itself
		ignored = ignoredSettings(dir, cfg)
	}
	if restricted := lists.Filter(ignored, IsRestriction); len(restricted) > 0 {
		return nil, fmt.Errorf("start node: %w: %s restricts %s, but the Config has the default; read the file with config.Load, or remove the settings",
			core.ErrInvalid, config.FileName, strings.Join(restricted, ", "))
	}

	if opt.Found != "" {
		if _, err := Found(dir, cfg, opt.Found, nil); err != nil && !errors.Is(err, core.ErrHasNetwork) {
			return nil, fmt.Errorf("start node: %w", err)
		}
	}

	n, err := open(dir, cfg, opt)
	if err != nil {
		return nil, err
	}
	if len(ignored) > 0 {
		n.opt.alerts.Warn("ignoring settings in g2g.toml; read the file with config.Load, or remove them", "settings", ignored)
	}

	err = n.setUp()
	if err == nil {
		err = n.Services.EndSetup()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start node: %w", err), n.Close())
	}
	n.Services.WatchReadiness(ctx)

	go n.run()
	if err := n.enter(ctx); err != nil {
		if closeErr := n.Close(); closeErr != nil {
			return nil, closeErr // the node has failed, and err is only the consequence
		}
		return nil, fmt.Errorf("start node: %w", err)
	}
	return n, nil
}

// Found creates a network, and writes the files of its first node to dir. It issues a token for each of tokenModes.
func Found(dir string, cfg config.Config, name string, tokenModes []pki.Mode) (members.Founded, error) {
	if err := cfg.Validate(); err != nil {
		return members.Founded{}, fmt.Errorf("create network: %w", err)
	}
	if err := store.Create(dir); err != nil {
		return members.Founded{}, fmt.Errorf("create network: %w", err)
	}
	d, err := store.Open(dir)
	if err != nil {
		return members.Founded{}, fmt.Errorf("create network: %w", err)
	}

	founded, err := members.Found(d, cfg, name, network.PlannedAddresses(cfg), tokenModes)
	if err := errors.Join(err, d.Close()); err != nil {
		return members.Founded{}, fmt.Errorf("create network: %w", err)
	}
	return founded, nil
}

// ignoredSettings returns the settings in g2g.toml that the program has neither loaded nor overridden. It skips the
// setting "name", because its default changes with the host. It returns nothing if the file cannot be read.
func ignoredSettings(dir string, cfg config.Config) (ignored []string) {
	file, err := config.Load(dir, func(string) string { return "" }, nil)
	if err != nil {
		return nil
	}

	used := config.Loaded{Config: cfg}.Entries()
	defaults := config.Loaded{Config: config.Default()}.Entries()
	for i, e := range file.Entries() {
		// A setting is ignored if the file's value is not in use, and the program has left it at the default.
		if e.Key != "name" && e.Value != used[i].Value && used[i].Value == defaults[i].Value {
			ignored = append(ignored, e.Key)
		}
	}
	return ignored
}

// setUp calls Options.Setup, if it is set, and turns a panic into an error.
func (n *Instance) setUp() (err error) {
	if n.opt.Setup == nil {
		return nil
	}
	defer n.Panics.Catch("Options.Setup", &err)
	return n.opt.Setup(n)
}

// enter waits until the node runs, and then applies Options.Token. Without a token, it fails if the node is not a member,
// unless Options.Unjoined is set.
func (n *Instance) enter(ctx context.Context) error {
	select {
	case <-n.Life.Ready:
	case <-n.Life.Done:
		return core.ErrStopped
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	switch m := n.Self.Member(); {
	case n.opt.Token != "":
		return n.Enroller.UseToken(ctx, n.opt.Token, n.opt.At)
	case m == nil && !n.opt.Unjoined:
		return fmt.Errorf("%w; set Options.Token to join one or Options.Found to create one", core.ErrNoNetwork)
	case m != nil && n.opt.Found != "" && n.opt.Found != m.Genesis.Name:
		n.opt.alerts.Warn("ignoring Options.Found because the data directory belongs to another network", "network", m.Genesis.Name)
	}
	return nil
}

// IsRestriction reports whether the default of a setting can share more data, or allow more access, than a value that an
// operator chose. A node must not start with the default by accident.
func IsRestriction(key string) bool { return slices.Contains(restrictions, key) }

var restrictions = []string{
	"gossip.listen", "register.listen", "outbound.proxy", "signature.source", "data.rate", "leaf.life", "relay.offer", "relay.rate", "relay.use",
}
