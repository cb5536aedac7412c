package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/g2g-net/g2g/node/transport"
)

// A join that reached no member is tried again after joinAgain, and each time after twice as long, up to joinAgainMax.
const (
	joinAgain    = time.Second
	joinAgainMax = 30 * time.Second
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
	go func() { _ = n.Run(context.WithoutCancel(ctx)) }() // Close tells its error
	if err := n.enter(ctx); err != nil {
		if ended := n.Close(); ended != nil {
			return nil, ended // which is why it did not come so far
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

// enter waits until the node runs, and has it join if it must.
func (n *Node) enter(ctx context.Context) error {
	select {
	case <-n.life.ready:
	case <-n.life.done:
		return ErrStopped
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	m := n.member.Load()
	switch {
	case n.opt.Token == "" && m == nil && !n.opt.Unjoined:
		return fmt.Errorf("%w; set Options.Token to join one or Options.Found to create one", ErrNoNetwork)
	case n.opt.Token == "":
		return nil
	}
	token, err := ParseToken(n.opt.Token)
	switch {
	case m == nil && err != nil:
		return also{err, ErrInvalid}
	case m == nil:
		return n.JoinUntil(ctx, token, n.opt.At)
	case err == nil && token.Network != m.genesis.Network().Pin():
		return fmt.Errorf("%w, and the token is for a different network", ErrHasNetwork)
	case err != nil:
		n.logUnusedToken(err)
		return nil
	}
	n.logUnusedToken(n.renewBy(ctx, token))
	return n.remember(ctx, token.Addresses)
}

// JoinUntil is like [Node.Join] but keeps trying if no member is reachable, or if the member that
// issued the token is not. It retries with exponential backoff and jitter until ctx is done.
// It returns nil if the node is already a member.
func (n *Node) JoinUntil(ctx context.Context, token Token, at string) error {
	for pause := joinAgain; ; pause = min(2*pause, joinAgainMax) {
		joined, err := n.Join(ctx, token, at)
		if err != nil && n.life.asked() {
			return ErrStopped
		}
		if joined.Advice != "" {
			n.log.Warn("joined, but the network may be unreachable", "detail", joined.Advice)
		}
		switch {
		case err == nil && joined.Warning != "":
			n.log.Warn("joined, but the acceptor could not connect back; this node needs an open gossip port or a relay",
				"error", joined.Warning)
			return nil
		case errors.Is(err, ErrHasNetwork) || err == nil: // by g2g join, while this was waiting
			return nil
		case errors.Is(err, transport.ErrUndecided):
		case !errors.Is(err, ErrUnreachable) || errors.Is(err, ErrRefused):
			return err
		}
		wait := (pause/2 + rand.N(pause/2)).Round(time.Millisecond) // so that a fleet does not retry in step
		n.log.Warn("cannot reach any member to join, retrying", "error", err, "after", wait.String())
		select {
		case <-time.After(wait):
		case <-n.life.stop:
			return ErrStopped
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}
