// Package proxy implements routes and forwards, which let programs in any language use a node's
// mTLS connections. gRPC messages are passed on as raw bytes and never decoded. A TCP connection is
// tunneled through one gRPC stream.
//
// [Routes] passes inbound calls from members to local backends. [Forwards] passes outbound calls
// from local programs to peers that serve the requested service. A [Listener] and [Forwards.Dial]
// do the same for a program in this process, through pipes in memory.
//
// A forward retries a call on another peer only if the previous peer cannot have processed it.
// Existing proxies (mwitkow/grpc-proxy, siderolabs/grpc-proxy) do not support this, because they
// choose the destination once, before the call starts.
//
// The package owns the local ports, the connections to backends and their health checks. It must
// not authenticate members or choose providers: the node passes it verified callers, and package
// upstream finds the provider for each call.
package proxy

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/inflight"
)

// Limits on the connections to programs on this host.
const (
	// maxHeaders limits a call's headers, and its trailers. It leaves space for what nodes add
	// within the 32 KiB that they accept from each other.
	maxHeaders = 30 << 10

	// decodeHeaders is the limit of the HTTP/2 decoder, which fails the whole connection. It is
	// gRPC's default, so it rejects nothing that a direct client would accept.
	decodeHeaders = 16 << 20

	// messageSlack is how far a client's compressed message can exceed proxy.max_message and still get an error
	// that names the setting. gRPC itself answers larger ones; see refusalLog.
	messageSlack = 28 << 20

	maxStreams    = 4 * inflight.MaxPerForward // on one client connection; high enough that calls are refused, not queued
	maxConns      = 256                        // gRPC client connections to one port
	window        = 1 << 20                    // the most unread bytes of a stream
	connWindow    = 4 << 20                    // bytes in transit on a connection
	maxKept       = 256 << 10                  // bytes of a call that are kept for another peer; gRPC keeps as many
	minKept       = 32 << 10                   // likewise, while memory is scarce
	streamWorkers = 64
	handshakeTime = 5 * time.Second

	// logEvery limits how often a route or forward logs failures that clients can cause at will.
	logEvery = 10 * time.Second
)
