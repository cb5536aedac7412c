package services

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/audit"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/pki"
)

// Resumer returns what the node's resumable connections need from it.
func (s *Services) Resumer() transport.Resumer { return resumer{s} }

type resumer struct{ services *Services }

func (r resumer) Paths(ctx context.Context, id pki.ID) []string {
	return r.services.AddressesOf(ctx, id)
}

// CatchUp holds an attach as it would a new call that depends on a role, since any of the connection's calls may.
//
// A node that is only cut off does not hold new calls, because that can last any length of time. It must hold an attach,
// because the first peer that it hears from may be one that was removed hours ago.
func (r resumer) CatchUp(ctx context.Context, afterAbsence bool) error {
	self := r.services.Self
	if afterAbsence && !r.services.Life.Stopping.Reached() {
		err := self.Await(ctx, core.PeerPoll, func(now time.Time, m *gossip.Machine) bool {
			m.NoteHeard(now)
			return m.CaughtUp(now)
		})
		if err != nil {
			return err
		}
	}
	return self.AwaitRecords(ctx, true)
}

func (r resumer) Resumed(caller pki.Chain, from net.Addr, silence time.Duration) {
	r.services.Self.NoteCaller(caller) // it may have switched to a token with fewer roles

	trail := r.services.Events.Trail
	if key := (audit.Key{Action: "connection resumed", Peer: caller.Subject().ID()}); trail.Admit(key) {
		trail.Write(key, slog.String("address", from.String()), slog.Duration("silence", silence.Round(time.Millisecond)))
	}
}

// waitingSessions describes the calls that wait for a path to their peer, the longest wait first.
func (s *Services) waitingSessions() (list []core.WaitingSessions) {
	m := s.Self.Member()
	if m == nil {
		return nil
	}
	for _, w := range m.Registry.Waiting() {
		side := inflight.Client
		if w.Inbound {
			side = inflight.Server
		}
		for _, service := range slices.Sorted(maps.Keys(w.Calls)) {
			list = append(list, core.WaitingSessions{
				Peer: w.Peer, Name: s.NameOf(w.Peer), Side: side.String(), Service: service, Sessions: w.Calls[service], Since: w.Since, Until: w.Until,
			})
		}
	}
	return list
}
