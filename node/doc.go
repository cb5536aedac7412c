// Package node embeds a g2g node in a Go program. A node joins a network, detects failed peers
// through gossip, and serves and calls gRPC services over mutual TLS (mTLS).
//
// [Start] runs a node that keeps its identity and state in a data directory:
//
//	n, err := node.Start(ctx, dir, node.DefaultConfig(), node.Options{
//		Token: token, // from "g2g nominate"; or set Found to create a network
//		Services: func(r grpc.ServiceRegistrar) {
//			pb.RegisterGreeterServer(r, greeter{})
//		},
//	})
//	if err != nil {
//		return err
//	}
//	defer n.Close()
//
// With a running node, a program can:
//
//   - call gRPC services on other members with [Node.NewClient] or [Node.Dial];
//   - track membership with [Node.Peers], [Node.AllPeers] and [Node.Events];
//   - send and answer queries with [Node.Query] and [Node.HandleQuery];
//   - replicate data with [Node.LoadData], or with [Items] and [Node.Publish];
//   - admit and remove members with [Node.Nominate] and [Node.Evict].
//
// Setting names such as signature.source refer to keys in g2g.toml and to the corresponding fields
// of [Config]. To start a network in a test, use [github.com/g2g-net/g2g/node/nodetest].
//
// This package holds the public API, and starts, wires and stops a node's subsystems. It must not
// hold a feature's state or logic. Those belong in node/internal, and the protocol's decisions in
// the state machine in package gossip.
package node
