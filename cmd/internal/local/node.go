// Package local lets commands run a node in the current process, read a stopped node's data
// directory, edit g2g.toml and decode tokens. It defines no command. Calls to a running node belong
// in package api.
package local

import (
	"cmp"
	"context"
	"errors"
	"log/slog"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

func init() { node.Version = cli.BuildVersion().Version }

// Running is a node in this process.
type Running struct{ Node *host.Node }

// StartForJoin is like StartWith for a node that stops again once it has joined. Peers do not list it.
func StartForJoin(ctx context.Context, dir string, c config.Config) (*Running, error) {
	return StartWith(ctx, dir, c, host.Options{JoinOnly: true})
}

// StartWith opens the data directory and runs its node until Stop is called or the node fails. It
// returns once the ports are open; ctx limits only that wait.
func StartWith(ctx context.Context, dir string, c config.Config, o host.Options) (*Running, error) {
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	n, err := host.Start(ctx, dir, c, o)
	if err != nil {
		return nil, PortHint(BusyHint(err), dir, c)
	}
	return &Running{n}, nil
}

// Stop leaves the network gracefully and waits for the node to stop.
func (r *Running) Stop() error { return r.Node.Close() }

// Info returns the node's identity and addresses.
func (r *Running) Info() NodeInfo {
	i := r.Node.Info()
	return NodeInfo{Name: i.Name, ID: i.ID, Gossip: i.Gossip, Register: i.Register, Admin: i.Admin, Member: i.Member}
}

// Join joins the token's network. If at is not empty, it replaces the token's addresses.
func (r *Running) Join(ctx context.Context, text, at string) (api.JoinedView, error) {
	token, err := pki.ParseToken(text)
	if err != nil {
		return api.JoinedView{}, err
	}
	j, err := r.Node.Join(ctx, token, at)
	if err != nil && ctx.Err() != nil {
		return api.JoinedView{}, context.Cause(ctx)
	}
	if err != nil {
		return api.JoinedView{}, err
	}
	return api.JoinedView{
		Network: j.Network.String(), Acceptor: j.Acceptor.String(), Nominator: j.Nominator.String(),
		Mode: j.Mode.String(), Depth: j.Depth, Observed: j.Observed, Warning: j.Warning, Advice: j.Advice,
	}, nil
}

// JoinUntil is like Join, but retries while no member can be reached.
func (r *Running) JoinUntil(ctx context.Context, text, at string) error {
	token, err := pki.ParseToken(text)
	if err != nil {
		return err
	}
	return r.Node.JoinUntil(ctx, token, at)
}

// Entered reports whether the node is a member.
func (r *Running) Entered() bool {
	select {
	case <-r.Node.Entered():
		return true
	default:
		return false
	}
}

// BusyHint adds a hint if err means that another process has locked the data directory.
func BusyHint(err error) error {
	if errors.Is(err, node.ErrFolderBusy) {
		return &cli.Failure{
			Why:  err,
			Hint: "stop the node that is using it with g2g leave, or give each node its own --dir" + cli.StopEndsLogins, Code: cli.ExitFailed,
		}
	}
	return err
}

// Alive checks that the node's event loop responds.
func (r *Running) Alive(ctx context.Context) error {
	_, err := r.Node.Snapshot(ctx)
	return err
}

// QuietLog returns a logger that discards everything.
func QuietLog() *slog.Logger { return slog.New(slog.DiscardHandler) }

// KeyID validates a key file as a node would, and returns its ID.
func KeyID(path string) (string, error) {
	key, err := store.ReadKey(path)
	if err != nil {
		return "", err
	}
	return key.ID().String(), nil
}

// NodeInfo holds a node's identity and addresses. The addresses that it lacks are empty.
type NodeInfo struct {
	Name, ID, Gossip, Register, Admin string
	Member                            bool
}

// Ended reports whether the node has stopped.
func (r *Running) Ended() bool {
	select {
	case <-r.Node.Done():
		return true
	default:
		return false
	}
}
