package core

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// A call stops waiting only if it needs no role, and its own caller restarts and is the last peer that the node waits for.
func TestCallDoesNotWaitForItsRestartingCaller(t *testing.T) {
	const noticeAfter = briefHold / 4
	caller, other := pki.ID{1}, pki.ID{2}
	for name, c := range map[string]struct {
		last                 pki.ID
		restarts, needsRoles bool
		want                 time.Duration
	}{
		"the caller restarts":      {last: caller, restarts: true, want: noticeAfter},
		"the caller keeps running": {last: caller, want: briefHold},
		"another peer is awaited":  {last: other, restarts: true, want: briefHold},
		"several are awaited":      {restarts: true, want: briefHold},
		"the call needs a role":    {last: caller, restarts: true, needsRoles: true, want: records.SuspendedAfter},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				s := &Self{Life: NewLife()}
				s.hold.changed = make(chan struct{})
				s.hold.set(began, holdState{resumed: began, all: true, last: c.last})

				notice := make(chan struct{})
				if c.restarts {
					time.AfterFunc(noticeAfter, func() { close(notice) })
				}
				ctx, cancel := context.WithTimeout(t.Context(), records.SuspendedAfter)
				defer cancel()
				_ = s.AwaitRecordsForCall(ctx, pki.Member{ID: caller}, c.needsRoles, notice) // the time says how it has ended
				if got := time.Since(began); got != c.want {
					t.Errorf("the call has waited %s, want %s", got, c.want)
				}
			})
		})
	}
}
