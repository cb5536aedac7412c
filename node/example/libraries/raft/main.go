// Command raft runs one voter of a counter that hashicorp/raft replicates. The leader adds one every
// second. Raft addresses the voters by node ID, so their IP addresses can change.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/pki"
)

func main() {
	if len(os.Args) < 3 {
		log.Fatal("usage: raft DIRECTORY VOTER-ID...")
	}
	if err := run(os.Args[1], slices.Sorted(slices.Values(os.Args[2:]))); err != nil {
		log.Fatal(err)
	}
}

func run(dir string, voters []string) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	loaded, err := config.Load(dir, os.Getenv, nil)
	if err != nil {
		return err
	}
	n, err := node.Start(ctx, dir, loaded.Config, node.Options{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Close()) }()

	r, err := startRaft(n, filepath.Join(dir, "raft"), voters)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Shutdown().Error()) }()

	for tick := time.Tick(time.Second); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-n.Stopping(): // the node waits for connections that are in use
			return nil
		case <-tick:
			if err := r.Apply(nil, time.Second).Error(); err != nil && !errors.Is(err, raft.ErrNotLeader) {
				log.Print("increment: ", err)
			}
		}
	}
}

// startRaft resumes from the log in dir, or starts a cluster of the voters if there is none. The log
// stays open until the process exits.
func startRaft(n *node.Node, dir string, voters []string) (*raft.Raft, error) {
	var servers []raft.Server
	for _, id := range voters {
		if _, err := pki.ParseID(id); err != nil {
			return nil, fmt.Errorf("voter %q: %w", id, err)
		}
		servers = append(servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id + ":raft")})
	}
	if !slices.Contains(voters, n.ID().String()) {
		return nil, fmt.Errorf("the voters must include this node, %s", n.ID())
	}

	listener, err := n.Listen("raft", node.Allow(voters...)) // Raft obeys any caller that claims to lead
	if err != nil {
		return nil, err
	}
	transport := raft.NewNetworkTransport(streamLayer{listener, n}, 3, 10*time.Second, os.Stderr)

	snapshots, err := raft.NewFileSnapshotStore(dir, 2, os.Stderr) // also creates dir
	if err != nil {
		return nil, err
	}
	store, err := raftboltdb.NewBoltStore(filepath.Join(dir, "log.db"))
	if err != nil {
		return nil, err
	}

	cfg := raft.DefaultConfig()
	cfg.LocalID, cfg.LogLevel = raft.ServerID(n.ID().String()), "INFO"
	err = raft.BootstrapCluster(cfg, store, store, snapshots, transport, raft.Configuration{Servers: servers})
	if err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
		return nil, err
	}

	r, err := raft.NewRaft(cfg, new(counter), store, store, snapshots, transport)
	if err != nil {
		return nil, err
	}
	if stored := r.GetConfiguration().Configuration().Servers; !slices.Equal(stored, servers) {
		return nil, errors.Join(fmt.Errorf("the log in %s has other voters: %v", dir, stored), r.Shutdown().Error())
	}
	return r, nil
}

// A streamLayer carries Raft's connections. Its addresses have the form "ID:raft".
type streamLayer struct {
	net.Listener
	node *node.Node
}

func (s streamLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return s.node.DialContext(ctx, "tcp", string(address))
}

// A counter is the replicated state, and a copy of it is a snapshot. Only one goroutine uses each.
type counter int64

// Apply adds one and prints the count. After a restart, Raft replays the entries since the last snapshot.
func (c *counter) Apply(*raft.Log) any {
	*c++
	fmt.Println("count", *c)
	return nil
}

func (c *counter) Restore(r io.ReadCloser) error {
	_, err := fmt.Fscan(r, c)
	return err
}

func (c *counter) Persist(sink raft.SnapshotSink) error {
	_, err := fmt.Fprintln(sink, *c)
	return err // Raft closes or cancels the sink
}

func (c *counter) Snapshot() (raft.FSMSnapshot, error) { return new(*c), nil }
func (c *counter) Release()                            {}
