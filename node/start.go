package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base/lists"
	"github.com/g2g-net/g2g/node/preflight"
)

// Start opens the data directory dir and runs a node in the background. It returns once the node is
// a member of a network and has opened its ports:
//
//   - If dir already belongs to a network, the node resumes its membership.
//   - Otherwise, if opt.Token is set, the node joins with that token. While no member is reachable,
//     it warns and retries until ctx is done or the token has expired.
//   - Otherwise, if opt.Found is set, the node creates a network with that name.
//   - Otherwise, Start fails with [ErrNoNetwork], unless opt.Unjoined is set.
//
// Start does not apply g2g.toml (see [config.Load]). It returns [ErrInvalid] if that would replace a restriction in the
// file, such as a listen address, with its default. It succeeds on an evicted node (see [Node.Membership]).
// The context applies only to startup. Call [Node.Close] to stop the node, and use [Node.Done] to
// detect that it has stopped on its own.
func Start(ctx context.Context, dir string, cfg Config, opt Options) (*Node, error) {
	if opt.Token != "" && opt.Found != "" {
		return nil, fmt.Errorf("start node: %w: Options.Token and Options.Found are mutually exclusive", ErrInvalid)
	}
	if opt.Log == nil {
		opt.alerts = slog.Default()
	}

	var ignored []string
	if opt.Reloader == nil { // a program that has one reads the file itself
		ignored = ignoredSettings(dir, cfg)
	}
	if restrictions := lists.Filter(ignored, preflight.IsRestriction); len(restrictions) > 0 {
		return nil, fmt.Errorf("start node: %w: %s restricts %s, but the Config has the default; read the file with config.Load, or remove the settings",
			ErrInvalid, config.FileName, strings.Join(restrictions, ", "))
	}

	if opt.Found != "" {
		if _, err := Found(dir, cfg, opt.Found); err != nil && !errors.Is(err, ErrHasNetwork) {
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

	if err := n.setUp(); err != nil {
		return nil, errors.Join(fmt.Errorf("start node: %w", err), n.Close())
	}

	go n.run()
	if err := n.enter(ctx); err != nil {
		if closeErr := n.Close(); closeErr != nil {
			return nil, closeErr // the node has failed, and err is only the consequence
		}
		return nil, fmt.Errorf("start node: %w", err)
	}
	return n, nil
}

// ignoredSettings returns the settings in g2g.toml that the program has neither loaded nor overridden. It skips the
// setting "name", because its default changes with the host. It returns nothing if the file cannot be read.
func ignoredSettings(dir string, cfg Config) (ignored []string) {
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
func (n *Node) setUp() (err error) {
	if n.opt.Setup == nil {
		return nil
	}
	defer n.panics.Catch("Options.Setup", &err)
	return n.opt.Setup(n)
}

// enter waits until the node runs, and then applies Options.Token. Without a token, it fails if the node is not a member,
// unless Options.Unjoined is set.
func (n *Node) enter(ctx context.Context) error {
	select {
	case <-n.life.Ready:
	case <-n.life.Done:
		return ErrStopped
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	switch m := n.self.Member(); {
	case n.opt.Token != "":
		return n.enroller.UseToken(ctx, n.opt.Token, n.opt.At)
	case m == nil && !n.opt.Unjoined:
		return fmt.Errorf("%w; set Options.Token to join one or Options.Found to create one", ErrNoNetwork)
	case m != nil && n.opt.Found != "" && n.opt.Found != m.Genesis.Name:
		n.opt.alerts.Warn("ignoring Options.Found because the data directory belongs to another network", "network", m.Genesis.Name)
	}
	return nil
}
