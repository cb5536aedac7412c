package admin

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// maxWaiting limits the entries about waiting sessions in a snapshot.
const maxWaiting = 64

func waitingOf(now time.Time, all []core.WaitingSessions) (out []*adminpb.WaitingSessions) {
	for _, w := range all[:min(len(all), maxWaiting)] {
		out = append(out, &adminpb.WaitingSessions{
			Peer: w.Peer.String(), Name: w.Name, Side: w.Side, Service: w.Service, Sessions: count(w.Sessions),
			SilentMs: millis(now.Sub(w.Since)), LeftMs: millis(w.Until.Sub(now)),
		})
	}
	return out
}
