// Package transport connects nodes using gRPC over mutual TLS (mTLS). It owns the servers, the
// connection pool, per-method authorization and the limits on unauthenticated clients. It must not
// make gossip decisions, hold the state machine or access the data directory.
//
// Membership decisions are delegated to package pki, and request processing to a [Handler]. A
// server's TLS handshake rejects only certificates that are malformed, expired, tampered with or
// incorrectly signed. A caller that is not a member, is in the wrong mode or has a revoked
// certificate completes the handshake and receives the reason on its first call. Its connection is
// closed shortly afterward. A rejection during the handshake would reach it as a broken pipe, with
// no explanation.
//
// The gossip port and the registration port each have their own gRPC server, even if they are the same
// port. They share one [Registry], which tracks open connections, and one [Gate], which limits inbound
// connections.
// Application services are served on the gossip port. A [Pool] holds the outbound connections to
// peers, with separate connections for gossip, application calls and bulk transfers.
package transport

import "github.com/g2g-net/g2g/pki"

// A Source provides a node's current certificate and trust data. Both are read at every handshake,
// and the trust data at every call, so changes need no restart. The methods must be cheap and safe
// for concurrent use, and must not return nil once connections are possible.
type Source interface {
	Certificate() *pki.Certificate
	Trust() *pki.Trust
}
