package transport

import (
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
)

// dialOptions are what every connection from here has, but for those of programs.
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

// programOptions stand in for some of dialOptions on the connections of programs. Their calls need have no deadline, as gossip's have, so
// a connection that has fallen silent under one must be found out.
func programOptions(l Limits) []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: programPing, Timeout: keepaliveTimeout}),
		grpc.WithMaxHeaderListSize(programHeaders),
		grpc.WithReadBufferSize(programBuffer),
		grpc.WithWriteBufferSize(programBuffer),
		grpc.WithStaticStreamWindowSize(l.Window),
		grpc.WithStaticConnWindowSize(l.connWindow()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(int(l.MaxMessage)), grpc.MaxCallSendMsgSize(int(l.MaxMessage))),
	}
}

// tcpKeepaliveTime is how long a connection between two nodes is idle before TCP probes it.
const tcpKeepaliveTime = 5 * time.Minute

// relaxKeepalive replaces Go's default TCP keepalive period of 15 s. The server side sends a gRPC
// keepalive every keepaliveTime, which detects dead connections and keeps NAT mappings open.
func relaxKeepalive(conn net.Conn) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetKeepAlivePeriod(tcpKeepaliveTime) // a failure only costs traffic
	}
}
