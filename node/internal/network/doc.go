// Package network is the subsystem that connects a node to other hosts:
//
//   - A [Dialer] opens outgoing connections. It owns the DNS cache, the advertised addresses, the dials of seeds, and
//     the rules for addresses that others ask the node to dial.
//   - [Ports] binds the gossip and registration ports and the admin socket, and runs and drains their servers.
//   - [Relays] connects the node to its relays, runs its own relay, and moves relayed connections to direct paths.
//
// It must not keep connections or handle requests, which package transport does, or choose seeds and relays, which the
// state machine does.
package network
