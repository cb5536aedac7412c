package node

import (
	"context"
	"errors"
	"fmt"
)

// Start opens the data directory dir and runs a node in the background. It returns once the node is
// a member of a network and has opened its ports:
//
//   - If dir already belongs to a network, the node resumes its membership.
//   - Otherwise, if opt.Token is set, the node joins with that token. While no member is reachable,
//     it retries until ctx is done.
//   - Otherwise, if opt.Found is set, the node creates a network with that name.
//   - Otherwise, Start fails with [ErrNoNetwork], unless opt.Unjoined is set.
//
// The context applies only to startup. Call [Node.Close] to stop the node, and use [Node.Done] to
// detect that it has stopped on its own.
func Start(ctx context.Context, dir string, cfg Config, opt Options) (*Node, error) {
	if opt.Token != "" && opt.Found != "" {
		return nil, fmt.Errorf("start node: %w: Options.Token and Options.Found are mutually exclusive", ErrInvalid)
	}
	if opt.Found != "" {
		if _, err := Found(dir, cfg, opt.Found); err != nil && !errors.Is(err, ErrHasNetwork) {
			return nil, fmt.Errorf("start node: %w", err)
		}
	}
	n, err := OpenWith(dir, cfg, opt)
	if err != nil {
		return nil, err
	}
	if err := n.setUp(); err != nil {
		return nil, errors.Join(fmt.Errorf("start node: %w", err), n.Close())
	}
	go func() { _ = n.Run(context.WithoutCancel(ctx)) }() // Close returns its error
	if err := n.enter(ctx); err != nil {
		if ended := n.Close(); ended != nil {
			return nil, ended // the cause of err
		}
		return nil, fmt.Errorf("start node: %w", err)
	}
	return n, nil
}

func (n *Node) setUp() (err error) {
	if n.opt.Setup == nil {
		return nil
	}
	defer n.panics.Catch("Options.Setup", &err)
	return n.opt.Setup(n)
}

// enter waits until the node runs, and then applies Options.Token.
func (n *Node) enter(ctx context.Context) error {
	select {
	case <-n.life.Ready:
	case <-n.life.Done:
		return ErrStopped
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	switch {
	case n.opt.Token != "":
		return n.enroller.UseToken(ctx, n.opt.Token, n.opt.At)
	case n.self.Member() == nil && !n.opt.Unjoined:
		return fmt.Errorf("%w; set Options.Token to join one or Options.Found to create one", ErrNoNetwork)
	}
	return nil
}
