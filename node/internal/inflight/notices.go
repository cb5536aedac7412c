package inflight

import (
	"crypto/sha256"

	"golang.org/x/net/http2"
)

// A node notifies the callers of a draining route on their own connections, and all of its peers when it restarts.
//
// A caller has to know before it starts an upload, because it cannot repeat one that is refused. The member record comes
// too late for a caller that gossips rarely. A GOAWAY, as in a stop, would only make the caller reconnect, and a response
// header would miss one that is idle. A notice is therefore an HTTP/2 extension frame, which other clients must ignore.

// The frame of a notice. Its payload is a digest.
const (
	noticeFrame  http2.FrameType = 0xF2
	drainingFlag http2.Flags     = 0x1
)

// A digest stands for the name of a service. Its fixed size spares a caller from buffering what a provider sends.
type digest [8]byte

func digestOf(service string) digest {
	sum := sha256.Sum256([]byte(service))
	return digest(sum[:])
}

func appendNotice(b []byte, service string, flags http2.Flags) []byte {
	d := digestOf(service)
	b = append(b, 0, 0, byte(len(d)), byte(noticeFrame), byte(flags), 0, 0, 0, 0)
	return append(b, d[:]...)
}
