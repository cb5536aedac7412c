package node_test

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/g2g-net/g2g/node"
)

// check replaces a program's error handling.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

// loopback returns the settings of a node that listens on free loopback ports.
func loopback(name string) node.Config {
	cfg := node.DefaultConfig()
	cfg.Name, cfg.Gossip.Listen, cfg.Register.Listen = name, "127.0.0.1:0", "127.0.0.1:0"
	return cfg
}

// withHealth holds the options of a node that serves gRPC's health service to every member.
var withHealth = node.Options{
	Services: func(r grpc.ServiceRegistrar) { healthpb.RegisterHealthServer(r, health.NewServer()) },
	Allow:    map[string]node.AllowList{"*": node.Allow("*")},
}

// tempDir creates a directory for an example's data directories.
func tempDir() (dir string, remove func()) {
	dir, err := os.MkdirTemp("", "g2g")
	check(err)
	return dir, func() { check(os.RemoveAll(dir)) }
}

// pair starts a network of two nodes with the given options, and waits until they see each other.
func pair(opt node.Options) (alder, birch *node.Node, stop func()) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	dir, remove := tempDir()
	opt.Found = "forest"
	alder, err := node.Start(ctx, filepath.Join(dir, "alder"), loopback("alder"), opt)
	check(err)
	token, _, err := alder.Nominate(ctx, node.NominateRequest{})
	check(err)
	opt.Found, opt.Token = "", token.Reveal()
	birch, err = node.Start(ctx, filepath.Join(dir, "birch"), loopback("birch"), opt)
	check(err)
	awaitPeer(ctx, alder)
	awaitPeer(ctx, birch)
	return alder, birch, func() {
		check(birch.Close())
		check(alder.Close())
		remove()
	}
}

// awaitPeer blocks until n has seen a peer alive.
func awaitPeer(ctx context.Context, n *node.Node) {
	for e := range n.EventsAfter(ctx, 0) {
		if e.Kind == node.EventAlive {
			return
		}
	}
	panic(ctx.Err())
}
