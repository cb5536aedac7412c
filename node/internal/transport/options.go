package transport

import (
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/transfers"
)

// ownCodec is the option that every call of g2g's own methods needs.
var ownCodec = grpc.ForceCodecV2(grpcx.Codec{})

// dialOptions returns the base options for outbound connections.
func dialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithAuthority(authority),
		grpc.WithNoProxy(),
		grpc.WithDisableServiceConfig(),
		grpc.WithIdleTimeout(0),
		grpc.WithMaxHeaderListSize(maxHeaders),
		grpc.WithReadBufferSize(bufferSize),
		grpc.WithWriteBufferSize(bufferSize),
		grpc.WithStaticStreamWindowSize(window),
		grpc.WithStaticConnWindowSize(window),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxMessage), grpc.MaxCallSendMsgSize(MaxMessage)),
	}
}

// programOptions returns the overrides of dialOptions for application calls. Unlike gossip, those
// calls may have no deadline, so keepalive pings must detect a dead connection.
func programOptions(l Limits) []grpc.DialOption {
	return []grpc.DialOption{
		programKeepalive(patience.PingTimeout),
		grpc.WithMaxHeaderListSize(programHeaders),
		grpc.WithReadBufferSize(programBuffer),
		grpc.WithWriteBufferSize(programBuffer),
		grpc.WithStaticConnWindowSize(l.connWindow()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(int(l.MaxMessage)), grpc.MaxCallSendMsgSize(int(l.MaxMessage))),
	}
}

// programKeepalive returns the keepalive of a connection for application calls. It also pings without calls, because
// some NATs forget a flow after 30 s, and the next call would vanish. A caller's connections close a minute after its last
// call, so a pause costs three pings, which is far less than a handshake.
//
// A test before the next call would delay that call, and a new connection cannot be made while the relay is down.
// Idle gossip connections are pinged at most every keepaliveTime, to keep the traffic of quiet members low. Behind
// such a NAT, one gossip call can therefore fail before its connection is replaced.
func programKeepalive(timeout time.Duration) grpc.DialOption {
	return grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: programPing, Timeout: timeout, PermitWithoutStream: true})
}

// bulkOptions returns the overrides of programOptions for bulk transfers. Each batch is a new stream, whose
// window could grow only after a round trip, so it starts large enough for a whole batch and its framing.
func bulkOptions() []grpc.DialOption {
	const batch = transfers.MaxBulk + transfers.MaxBulk/8
	return []grpc.DialOption{grpc.WithStaticStreamWindowSize(batch), grpc.WithStaticConnWindowSize(2 * batch)}
}

// tune sets the options of a socket between two nodes.
func tune(conn net.Conn) {
	relaxKeepalive(conn)
	limitUnsent(conn)
}

// tcpKeepaliveTime is how long a connection between two nodes is idle before TCP probes it.
const tcpKeepaliveTime = 5 * time.Minute

// relaxKeepalive replaces Go's default TCP keepalive period of 15 s. The server's pings already
// detect dead connections and keep NAT mappings open.
func relaxKeepalive(conn net.Conn) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetKeepAlivePeriod(tcpKeepaliveTime) // a failure only costs traffic
	}
}
