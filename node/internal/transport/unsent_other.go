//go:build !linux && !darwin

package transport

import "net"

// limitUnsent does nothing, because the system lacks TCP_NOTSENT_LOWAT.
func limitUnsent(net.Conn) {}
