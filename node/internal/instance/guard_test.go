package instance

import (
	"net"
	"testing"
)

// Tunnels need SetLinger and CloseWrite, so the wrapper that recovers from panics must expose the connection inside it.
func TestTunnelsSeeThroughGuardedConnections(t *testing.T) {
	inner := new(net.TCPConn)
	guarded, _ := guardConn(inner, nil, nil)
	if got := guarded.(interface{ Unwrap() net.Conn }).Unwrap(); got != net.Conn(inner) {
		t.Errorf("Unwrap returned a %T, want the inner connection", got)
	}
}
