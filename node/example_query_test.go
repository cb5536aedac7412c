package node_test

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/pki"
)

// Each node in this example knows only its own stock. One query collects the answers of all nodes,
// including those that the sender does not contact directly.
func ExampleNode_Query() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	stock := map[string]string{"alder": "3 apples", "birch": "no apples", "cherry": "12 apples", "dogwood": "1 apple"}
	names := []string{"alder", "birch", "cherry", "dogwood"}
	dirs, remove := folders(names...)
	defer remove()

	if _, err := node.Found(dirs[0], loopback("alder"), "forest"); err != nil {
		panic(err)
	}
	var nodes []*node.Node
	var stops []func()
	defer func() {
		for _, stop := range stops {
			stop()
		}
	}()
	var token pki.Token
	for i, name := range names {
		n, stop := run(dirs[i], loopback(name), node.Options{})
		stops = append(stops, stop)
		if err := n.HandleQuery("stock", func(_ context.Context, question []byte) ([]byte, error) {
			return fmt.Appendf(nil, "%s: %s", question, stock[name]), nil
		}); err != nil {
			panic(err)
		}
		if i == 0 {
			var err error
			if token, _, err = n.Nominate(ctx, gossip.NominateRequest{Mode: pki.Server, Life: 10 * time.Minute, Uses: 3}); err != nil {
				panic(err)
			}
		} else if _, err := n.Join(ctx, token, ""); err != nil {
			panic(err)
		}
		nodes = append(nodes, n)
	}

	for _, n := range nodes { // wait until the nodes have discovered each other
		hear(ctx, n, len(names)-1)
	}
	var lines []string
	for len(lines) < len(names) && ctx.Err() == nil {
		lines = nil
		r, err := nodes[3].Query(ctx, fanout.Query{Name: "stock", Question: []byte("apples"), Fanout: 2, Budget: 5 * time.Second})
		if err != nil {
			panic(err)
		}
		for _, a := range r.Answers {
			lines = append(lines, fmt.Sprintf("%s has %s", a.Name, a.Body))
		}
	}
	slices.Sort(lines)
	for _, line := range lines {
		fmt.Println(line)
	}
	// Output:
	// alder has apples: 3 apples
	// birch has apples: no apples
	// cherry has apples: 12 apples
	// dogwood has apples: 1 apple
}

// hear blocks until n sees at least the given number of peers as alive.
func hear(ctx context.Context, n *node.Node, others int) {
	all := func() bool {
		peers, err := n.Peers(ctx)
		return err != nil || len(slices.DeleteFunc(peers, func(p node.Peer) bool { return p.State != node.StateAlive })) >= others
	}
	events := n.Events(ctx)
	if all() {
		return
	}
	for range events {
		if all() {
			return
		}
	}
}
