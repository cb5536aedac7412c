package memberlist_test

import (
	"context"
	"errors"
	"log"

	"github.com/hashicorp/memberlist"

	"github.com/g2g-net/g2g/node"
	g2gmemberlist "github.com/g2g-net/g2g/node/example/libraries/memberlist"
)

// create starts memberlist on a node, and joins a peer that runs it too.
func create(n *node.Node, cfg *memberlist.Config, peer node.ID) (*memberlist.Memberlist, error) {
	transport, err := g2gmemberlist.NewTransport(n, node.Allow("*"))
	if err != nil {
		return nil, err
	}
	cfg.Name, cfg.Transport = n.ID().String(), transport
	list, err := memberlist.Create(cfg)
	if err != nil {
		return nil, errors.Join(err, transport.Shutdown())
	}
	if _, err := list.Join([]string{g2gmemberlist.Address(peer)}); err != nil {
		return nil, errors.Join(err, list.Shutdown())
	}
	return list, nil
}

func Example() {
	n, err := node.Start(context.Background(), "data", node.DefaultConfig(), node.Options{})
	if err != nil {
		log.Print(err)
		return
	}
	defer n.Close()
	list, err := create(n, memberlist.DefaultLANConfig(), n.ID()) // the first member joins itself
	if err != nil {
		log.Print(err)
		return
	}
	log.Print(list.Members(), list.Shutdown())
}
