// Package pki implements node identity and membership for g2g: long-lived identity keys,
// short-lived TLS certificates, join tokens, admission chains and revocation records.
//
// A network starts with a [Genesis] record signed by the founder key. Each node has an [Identity]
// and proves its membership with a [Chain] of signed admissions that leads from the founder key to
// the node. The chain is embedded in the node's TLS certificate, a [Certificate]. To authenticate a peer,
// verify its certificate with [VerifyCertificate], then check its membership with [Trust.Judge].
//
// Every signature covers a [Domain], the network ID and the exact payload bytes, so it cannot be
// replayed for another kind of record or in another network.
//
// The package owns the formats that prove identity and membership, and the rules for verifying
// them. It must not do I/O, keep state or import any other g2g package. Callers supply the current
// time and a source of randomness. See docs/internals/protocol.md for the formats and test vectors.
package pki
