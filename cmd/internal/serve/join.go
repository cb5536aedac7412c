package serve

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
)

// startToken returns the token to join with at startup, or "". It returns errNoTokenYet if the node is not a
// member and the token file does not exist. A member needs no token, so an unreadable one is ignored. A token for
// the member's own network is still returned, so that the node remembers the addresses in it.
func startToken(ctx context.Context, a *cli.App, o serveOptions, from handover, log *slog.Logger) (string, error) {
	hasToken := o.join || a.Getenv("G2G_TOKEN") != ""
	if !hasToken || from.Member { // the member has used its token before the restart, and standard input is empty now
		return "", nil
	}

	var membership local.Membership
	if from.ID == "" { // otherwise, the node is no member, and its data directory is still locked
		var err error
		if membership, err = local.MembershipIn(o.dir); err != nil {
			return "", local.BusyHint(err)
		}
	}

	text, err := local.JoinToken(ctx, a, o.given)
	switch {
	case membership.ID == "" && errors.Is(err, fs.ErrNotExist):
		log.Warn("waiting for the token file to be created", "error", cli.Reason(err))
		return "", errNoTokenYet
	case membership.ID == "" || ctx.Err() != nil:
		return text, err
	case err != nil:
		log.Info("ignoring unreadable token because the node is already a member", "token", cli.Reason(err))
		return "", nil
	}

	if token, err := local.ParseToken(text); err == nil && !token.Fits(membership.ID) {
		if o.join {
			return "", local.OtherNetwork(membership)
		}
		log.Warn("ignoring G2G_TOKEN because it is for a different network", "network", membership.Network())
		return "", nil
	}
	return text, nil
}

// errNoTokenYet means that the token file does not exist.
var errNoTokenYet = errors.New("the token file does not exist yet")

// tokenPollInterval is the interval at which joinLater polls for the token file.
const tokenPollInterval = time.Second

// joinLater joins in the background once the token file exists, since Kubernetes can add it to a running pod. The
// node already serves its admin socket, so g2g init or g2g join may come first. The returned channel receives a
// value only if the join fails.
func joinLater(ctx context.Context, a *cli.App, r *local.Running, o serveOptions, cfg config.Config) <-chan error {
	failed := make(chan error, 1)
	go func() {
		text, err := local.JoinToken(ctx, a, o.given)
		for errors.Is(err, fs.ErrNotExist) && !r.Entered() {
			cli.Pause(ctx, tokenPollInterval)
			if ctx.Err() != nil {
				return
			}
			text, err = local.JoinToken(ctx, a, o.given)
		}
		if err == nil {
			err = r.JoinUntil(ctx, text, o.at)
		}
		// An error does not matter if the node is stopping, or has become a member in another way.
		if err != nil && ctx.Err() == nil && !r.Entered() && !errors.Is(err, node.ErrStopped) {
			failed <- local.StartFailure(local.PortHint(err, o.dir, cfg))
		}
	}()
	return failed
}

// newestToken returns a function that rereads the token file, so that a node can switch to a new
// standing token. It returns nil if the token does not come from a file.
func newestToken(a *cli.App, given string) func() (string, error) {
	fromFile := strings.HasPrefix(given, "@") || (given == "" && strings.HasPrefix(a.Getenv("G2G_TOKEN"), "@"))
	if !fromFile {
		return nil
	}
	return func() (string, error) {
		ctx, cancel := context.WithTimeout(context.Background(), tokenReadTimeout)
		defer cancel()
		return a.TokenText(ctx, given)
	}
}

// tokenReadTimeout is the timeout for reading the token file.
const tokenReadTimeout = 10 * time.Second

// standBy supervises a node that is still trying to join with its token, until end is called. The
// service manager considers the node started as soon as its admin socket is open, because a unit
// that waits for other machines would block the boot.
func standBy(ctx context.Context, a *cli.App, r *local.Running, reload *restarter, hangups <-chan os.Signal) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		select {
		case <-r.Node.Ready():
		case <-ctx.Done():
			return
		}
		if r.Entered() {
			return
		}
		notifyReady(a, "joining a network")
		reload.process.markReady()
		defer watchdog(a, r)()
		for {
			select {
			case <-hangups:
				reload.onHangup(context.WithoutCancel(ctx))
			case <-ctx.Done():
				return
			}
		}
	})
	return func() { cancel(); wg.Wait() }
}
