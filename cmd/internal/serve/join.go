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

// startToken is the token that a node joins with when it starts, or empty. A member needs none, so that its token may be gone by now; it
// remembers the addresses of one that is there.
func startToken(ctx context.Context, a *cli.App, o serveOptions, log *slog.Logger) (string, error) {
	if !o.join && a.Getenv("G2G_TOKEN") == "" {
		return "", nil
	}
	held, err := local.MembershipIn(o.dir)
	if err != nil {
		return "", local.BusyHint(err)
	}
	text, err := local.JoinToken(ctx, a, o.given)
	switch {
	case held.ID == "" && errors.Is(err, fs.ErrNotExist):
		log.Warn("waiting for the token file to be created", "error", cli.Reason(err))
		return "", errNoTokenYet
	case held.ID == "" || ctx.Err() != nil:
		return text, err
	case err != nil:
		log.Info("ignoring unreadable token because the node is already a member", "token", cli.Reason(err))
		return "", nil
	}
	if token, err := local.ParseToken(text); err == nil && !token.Fits(held.ID) {
		if o.join {
			return "", local.OtherNetwork(held)
		}
		log.Warn("ignoring G2G_TOKEN because it is for a different network", "network", held.Network())
		return "", nil
	}
	return text, nil
}

// errNoTokenYet is a token whose file does not exist.
var errNoTokenYet = errors.New("the token file does not exist yet")

// tokenEvery is the time between two looks for a token's file.
const tokenEvery = time.Second

// joinLater joins once the token's file is there: Kubernetes brings it to a running pod. The node serves its folder before, so that g2g init
// or g2g join may be sooner.
func joinLater(ctx context.Context, a *cli.App, r *local.Running, o serveOptions, cfg config.Config) <-chan error {
	joined := make(chan error, 1)
	go func() {
		text, err := local.JoinToken(ctx, a, o.given)
		for errors.Is(err, fs.ErrNotExist) && !r.Entered() {
			cli.Pause(ctx, tokenEvery)
			if ctx.Err() != nil {
				return
			}
			text, err = local.JoinToken(ctx, a, o.given)
		}
		if err == nil {
			err = r.JoinUntil(ctx, text, o.at)
		}
		if err != nil && ctx.Err() == nil && !r.Entered() && !errors.Is(err, node.ErrStopped) {
			joined <- local.StartFailure(local.PortHint(err, o.dir, cfg))
		}
	}()
	return joined
}

// newestToken reads the token's file again, so that a node can switch to a new standing token. It is nil where the token came from no file.
func newestToken(a *cli.App, given string) func() (string, error) {
	if !strings.HasPrefix(given, "@") && (given != "" || !strings.HasPrefix(a.Getenv("G2G_TOKEN"), "@")) {
		return nil
	}
	return func() (string, error) {
		ctx, cancel := context.WithTimeout(context.Background(), readTime)
		defer cancel()
		return a.TokenText(ctx, given)
	}
}

// readTime is how long a token's file may take.
const readTime = 10 * time.Second

// standBy supervises a node that is still trying to join with its token, until end is called. The
// service manager considers the node started as soon as its admin socket is open, because a unit
// that waits for other machines would block the boot.
func standBy(ctx context.Context, a *cli.App, r *local.Running, reload *reloader, hangups <-chan os.Signal) (end func()) {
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
