package memnet

import (
	"io"
	"net"
	"net/netip"
)

// Slow wraps c to add latency: there to writes and back to reads. Closing the wrapper closes c once
// pending writes have been delivered. When c ends, the wrapper returns the remaining data and then
// EOF.
func Slow(c net.Conn, there, back Latency) net.Conn {
	ours, theirs := pair(addressOf(c.LocalAddr()), addressOf(c.RemoteAddr()), there, back)
	go func() {
		_, _ = io.Copy(c, theirs)
		_ = c.Close()
	}()
	go func() {
		_, _ = io.Copy(theirs, c)
		_ = theirs.Close()
	}()
	return ours
}

func addressOf(a net.Addr) netip.AddrPort {
	at, _ := netip.ParseAddrPort(a.String()) // zero on error
	return at
}
