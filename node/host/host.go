// Package host runs a node for the g2g command, which needs more than other programs: it starts nodes that have no network
// yet, restarts its process, and runs handlers that outlive a restart.
// This package is not meant for programs to import.
package host

import (
	"context"
	"log/slog"
	"net"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/restart"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// JoinTimeout limits one call of [Node.Join], across all of the token's addresses.
const JoinTimeout = members.JoinTimeout

// A Program is a process that can replace itself with another program, without stopping its node's connections.
type Program = restart.Program

// An Item is what a [Program] hands over to the next one.
type Item = sockets.HandoverItem

// A Reloader connects a running node to the source of its configuration.
type Reloader = admin.Reloader

// A Setting is one setting of a running node.
type Setting = admin.Setting

// A Snapshot is a snapshot of a node's state.
type Snapshot = core.Snapshot

// Options holds what the command passes to its node. All fields are optional.
type Options struct {
	// [node.Options] describes these.
	Token    string
	At       string
	Renew    func() (string, error)
	Log      *slog.Logger
	Setup    func(*Node) error
	Reloader Reloader
	Listen   func(network, address string) (net.Listener, error)
	Dial     func(ctx context.Context, address string) (net.Conn, error)

	// Program lets "g2g restart" restart the process.
	Program Program

	// Standalone says that the process does nothing but run this node, so proxy.memory can be
	// compared with the whole heap. Otherwise, the node counts only the data of calls whose receivers
	// do not keep up, and takes a smaller share of a container's memory.
	Standalone bool

	// JoinOnly keeps the node of "g2g join" from gossiping, so that peers list it only once it is
	// started without this option.
	JoinOnly bool

	// Stalled simulates a hung node in "g2g demo". While it returns true, the node skips its automatic
	// heartbeats but still responds to peers.
	Stalled func() bool
}

// A Node is a node with the operations that only the command needs.
type Node struct{ *node.Node }

func nodeOf(in *instance.Instance) *Node { return &Node{(*node.Node)(in.Handle)} }

func (n *Node) instance() *instance.Instance { return (*instance.Handle)(n.Node).Instance() }

// Start is like [node.Start], but succeeds even if the node belongs to no network. The node then waits to create or join
// one. It reports [node.Version] to its peers as its release.
func Start(ctx context.Context, dir string, cfg config.Config, o Options) (*Node, error) {
	opt := instance.Options{
		Token: o.Token, At: o.At, Renew: o.Renew, Log: o.Log, Reloader: o.Reloader, Listen: o.Listen, Dial: o.Dial,
		Program: o.Program, Standalone: o.Standalone, JoinOnly: o.JoinOnly, Stalled: o.Stalled,
		Version: node.Version, Release: node.Version, Unjoined: true,
	}
	if o.Setup != nil {
		opt.Setup = func(in *instance.Instance) error { return o.Setup(nodeOf(in)) }
	}

	in, err := instance.Start(ctx, dir, cfg, opt)
	if err != nil {
		return nil, err
	}
	return nodeOf(in), nil
}

// Ready returns a channel that is closed once the node runs, and its admin socket is open.
func (n *Node) Ready() <-chan struct{} { return n.instance().Life.Ready }

// Entered returns a channel that is closed once the node is a member of a network and has opened its ports.
func (n *Node) Entered() <-chan struct{} { return n.instance().Life.Entered }

// Join joins the network for which token was issued. If at is not empty, it replaces the addresses in
// the token. It is safe to retry with a token that this same node has already used.
//
// Join returns [node.ErrHasNetwork] if the node already belongs to a network, [node.ErrRefused] if the token
// is rejected, and [node.ErrUnreachable] if no member responds.
func (n *Node) Join(ctx context.Context, token pki.Token, at string) (members.Joined, error) {
	return n.instance().Enroller.Join(ctx, token, at)
}

// JoinUntil repeats [Node.Join] with backoff until ctx or the token expires, while the members or the token's issuer are
// unreachable. It returns nil if the node is already a member.
func (n *Node) JoinUntil(ctx context.Context, token pki.Token, at string) error {
	return n.instance().Enroller.JoinUntil(ctx, token, at)
}

// Snapshot returns a snapshot of the node's state.
func (n *Node) Snapshot(ctx context.Context) (Snapshot, error) { return n.instance().Snapshot(ctx) }

// DataStat returns the number and size of the samples that the node stores.
func (n *Node) DataStat(context.Context) (store.Stat, error) {
	return n.instance().Replicator.Stat()
}
