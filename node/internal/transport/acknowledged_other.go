//go:build !linux

package transport

import (
	"math"
	"net"
	"time"
)

// sinceAcknowledged returns a huge time, because the system lacks Linux's TCP_INFO.
func sinceAcknowledged(net.Conn) time.Duration { return math.MaxInt64 }
