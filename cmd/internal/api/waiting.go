package api

import (
	"cmp"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// A WaitingView describes the sessions with one peer and service that have no path at the moment.
type WaitingView struct {
	Peer     string `json:"peer"`
	Name     string `json:"name"`
	Side     string `json:"side"`    // "client" if this node is the caller, and "server" if the peer is
	Service  string `json:"service"` // empty on a caller's connection that several services share
	Sessions uint32 `json:"sessions"`
	SilentMS int64  `json:"silent_ms"`
	LeftMS   int64  `json:"left_ms"`
}

func waitingOf(s *adminpb.Self) []WaitingView {
	return cli.NonNil(viewsOf(s.GetWaitingSessions(), func(w *adminpb.WaitingSessions) WaitingView {
		return WaitingView{
			Peer: w.GetPeer(), Name: w.GetName(), Side: w.GetSide(), Service: w.GetService(), Sessions: w.GetSessions(),
			SilentMS: w.GetSilentMs(), LeftMS: w.GetLeftMs(),
		}
	}))
}

// String says which sessions wait, for whom and for how long.
func (w WaitingView) String() string {
	return w.Subject() + ": no path for " + cli.Milliseconds(w.SilentMS) + ", " + cli.Milliseconds(w.LeftMS) + " left to resume"
}

// Subject returns the number of waiting sessions, with their service and peer.
func (w WaitingView) Subject() string {
	sessions := health.Count(int(w.Sessions), "session")
	if w.Service != "" {
		sessions += " of " + w.Service
	}
	direction := " to "
	if w.Side == SideServer {
		direction = " from "
	}
	return sessions + direction + cmp.Or(w.Name, cli.ShortID(w.Peer))
}

// WaitingFields returns a row for each entry.
func WaitingFields(waiting []WaitingView) []cli.Field {
	return cli.Map(waiting, func(w WaitingView) cli.Field { return cli.Field{Label: "waiting", Value: w.String()} })
}
