package admin

import (
	"time"

	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// maxWaiting limits the entries about waiting sessions in a snapshot.
const maxWaiting = 64

// WaitingSessions are the open calls and tunnels to one service on a connection that has no path to its peer at the moment.
type WaitingSessions struct {
	Peer     pki.ID
	Name     string    // of the peer; empty if it is not known
	Side     string    // "client" if this node is the caller, and "server" if the peer is
	Service  string    // empty on a caller's connection that several services share
	Sessions int       // the number of calls and tunnels
	Since    time.Time // when the last byte arrived
	Until    time.Time // when they fail
}

func waitingOf(now time.Time, all []WaitingSessions) (out []*adminpb.WaitingSessions) {
	for _, w := range all[:min(len(all), maxWaiting)] {
		out = append(out, &adminpb.WaitingSessions{
			Peer: w.Peer.String(), Name: w.Name, Side: w.Side, Service: w.Service, Sessions: count(w.Sessions),
			SilentMs: millis(now.Sub(w.Since)), LeftMs: millis(w.Until.Sub(now)),
		})
	}
	return out
}
