// Package proxy implements the sidecar proxy, which lets programs in any language make and serve
// gRPC calls over a node's mTLS connections. Messages are relayed as raw bytes and never decoded.
//
// [Routes] passes inbound calls from members to local backends. A [Forward] passes outbound calls
// from local programs to peers that serve the requested service.
//
// A Forward retries a call on another peer only if the previous peer cannot have processed it.
// Existing proxies (mwitkow/grpc-proxy, siderolabs/grpc-proxy) do not support this, because they
// choose the destination once, before the call starts.
package proxy

import "time"

// What the connections to programs on this host are bound by. They are those that members have between them.
const (
	maxMessage    = 4 << 20   // bytes of a message
	maxHeaders    = 8 << 10   // bytes of the headers of a call, and of its trailers
	maxStreams    = 256       // calls at once on one connection; one more waits at the caller
	window        = 1 << 20   // bytes of a stream that may be under way
	windowInAll   = 4 << 20   // bytes of a connection that may be under way
	maxCalls      = 1024      // calls of one Forward at once; one more is refused
	maxConns      = 256       // connections of programs to one Forward; one more is closed
	maxKept       = 256 << 10 // bytes that a call has sent, and may send again to another peer; gRPC keeps as many
	handshakeTime = 5 * time.Second
)
