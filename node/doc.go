// Package node embeds a g2g node in a Go program. Nodes form a network, detect failed members
// through gossip, and connect to each other by name, ID or role over mutual TLS (mTLS).
//
// The guide docs/programs.md in g2g's repository builds a gRPC service, its client and a sharded store. Most programs need
// only these names, and each has an example:
//
//   - [Start] runs a node, which creates a network or joins one with a token.
//   - [Node.Close] shuts the node down gracefully.
//   - [Node.Nominate] issues a token with which another node can join.
//   - [Node.NewClientAllowing] calls the gRPC services that members register in Options.Services.
//   - [Node.Providers] lists the members that provide a service, and [Node.Dial] calls one of them.
//   - [Node.Listen] returns a net.Listener that accepts connections from members.
//   - [Node.DialContext] returns a net.Conn to such a listener.
//   - [CallerFrom] tells an HTTP or gRPC handler which member is calling.
//   - [Node.Members] lists the members that are running.
//   - [Node.Events] reports membership changes and broadcasts.
//   - [Node.SetTags] labels the node for other members.
//   - [Node.Query] asks every member a question, which they answer through [Node.HandleQuery].
//   - [Node.Broadcast] sends a small message to every member.
//
// # Other tasks
//
//   - Change settings: [Config], [Node.Reload]. A name such as stop.timeout in these comments is a
//     key of g2g.toml, and stands for the corresponding field of Config.
//   - Register a service that needs the node: [Node.RegisterService].
//   - Control access: [Allow], [Node.SetAllow], [Node.SetRoles].
//   - Remove members and tokens: [Node.Evict], [Node.Revoke].
//   - Inspect peers: [Node.Peers], [Node.AllPeers], [Node.Order], [Node.Near], [Node.Ping].
//   - Replicate data: [Items] and [Node.PublishSummary], or [Node.LoadData] for vectors.
//   - Notice that the node has stopped or lost its membership: [Node.Done], [Node.Membership].
//   - Serve metrics: [github.com/g2g-net/g2g/node/monitor].
//   - Start a network in a test: [github.com/g2g-net/g2g/node/nodetest].
package node

// This package holds only the public API. Package instance wires the subsystems behind it.
