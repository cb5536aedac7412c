// Package members is the subsystem that changes membership:
//
//   - An [Enroller] creates networks, issues tokens, joins with a token, accepts joins on the registration port, and
//     renews a membership that a standing token granted. Gossip's Join RPC is unrelated.
//   - An [Evictor] carries out evictions, reinstatements, token revocations and changes of roles, and has another server
//     confirm each removal.
//   - A [Rotator] creates, renews and revokes the node's TLS certificates.
//   - [Tags] merges the tags that are set on a running node with the configured ones.
//
// It must not decide whether a token admits a node or what an eviction affects, which packages records and access do.
// The state machine spreads the records.
package members
