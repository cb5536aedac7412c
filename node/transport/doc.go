// Package transport connects nodes using gRPC over mutual TLS (mTLS).
//
// Membership decisions are delegated to package pki, and request processing to a [Handler]. A
// server's TLS handshake rejects only certificates that are malformed, expired, tampered with or
// incorrectly signed. A caller that is not a member, is in the wrong mode or has a revoked
// certificate completes the handshake and receives the reason on its first call. Its connection is
// closed shortly afterward.
//
// The gossip port and the registration port each have their own gRPC server. They share one
// [Registry], which tracks open connections, and one [Gate], which limits inbound connections.
// Application services are served on the gossip port. A [Pool] holds the outbound connections to
// peers, with separate connections for gossip and for application calls.
package transport

import "github.com/g2g-net/g2g/pki"

// A Source gives what a node shows and what it believes, as of now. Both are asked at every handshake and the trust at every
// call, so a rotation or a new Trust needs no restart; both must be cheap, safe for concurrent use, and never nil once a
// connection is possible.
type Source interface {
	Leaf() *pki.Leaf
	Trust() *pki.Trust
}
