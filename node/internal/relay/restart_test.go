package relay

import (
	"errors"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// dial returns a caller's connection to member number 1, and leaves its offer where it is.
func (f fixture) dial() net.Conn {
	conn, far := net.Pipe()
	go f.Pass(Caller{Conn: far, Opening: f.openings[pki.ID{1}], Known: true, Proven: func() {}})
	synctest.Wait()
	return conn
}

// Only a held session outlives its stream, until it is replaced or PickupTime has passed.
func TestAwaitRestart(t *testing.T) {
	withHub(t, func(f fixture) {
		wantWait := func(s *Session, want time.Duration) {
			f.Helper()
			began := time.Now()
			s.AwaitRestart()
			if got := time.Since(began); got != want {
				f.Errorf("waited for %s, want %s", got, want)
			}
		}
		s := f.attach(1)
		wantWait(s, 0)

		s.Hold()
		s.Hold() // an edge can repeat its notice
		wantWait(s, PickupTime)

		time.AfterFunc(time.Second, func() { f.attach(1) })
		wantWait(s, time.Second)
		synctest.Wait()
		if s.Close() || !f.Attached(pki.ID{1}) {
			f.Error("closing the held session has detached its successor")
		}
	})
}

func TestSuspendReturnsTheAttachedEdges(t *testing.T) {
	withHub(t, func(f fixture) {
		s, err := f.Attach(Credentials{ID: pki.ID{1}, Epoch: 7})
		detached := f.attach(2)
		f.join(detached) // the connection keeps the edge known
		detached.Close()

		if got, want := f.Suspend(), []Edge{{ID: pki.ID{1}, Epoch: 7}}; err != nil || !slices.Equal(got, want) {
			f.Fatalf("got %v, %v; want %v", got, err, want)
		}
		if !errors.Is(s.Err, ErrRestarting) {
			f.Errorf("the session has ended with %v, want ErrRestarting", s.Err)
		}
		if _, err := f.Attach(Credentials{ID: pki.ID{1}}); err == nil {
			f.Error("the suspended hub has accepted an edge")
		}
	})
}

// While an edge or its relay restarts, a caller waits for the edge's next session, but only for PickupTime.
func TestCallersWaitDuringARestart(t *testing.T) {
	for name, restart := range map[string]func(f *fixture){
		"of the edge": func(f *fixture) {
			s := f.attach(1)
			s.Hold()
			go func() { // like the handler of its stream
				s.AwaitRestart()
				s.Close()
			}()
		},
		"of the relay": func(f *fixture) {
			f.attach(1)
			edges := f.Suspend()
			f.Hub = new(Hub)
			f.Configure(true, 0)
			f.Cleanup(f.Close)
			f.Expect(edges)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHub(t, func(f fixture) {
				restart(&f)
				if closedWithin(f.dial(), PickupTime-time.Second) {
					f.Fatal("the caller was refused")
				}
				next := f.attach(1)
				if conn, _ := net.Pipe(); len(next.Offers) != 1 || !f.Pickup((<-next.Offers).Ticket, conn) {
					f.Error("the next session cannot pick up the caller")
				}
				<-time.After(PickupTime)
				if !f.Attached(pki.ID{1}) {
					f.Error("the end of the wait has detached the next session")
				}
			})

			withHub(t, func(f fixture) {
				restart(&f)
				if !closedWithin(f.dial(), PickupTime+time.Millisecond) {
					f.Error("the caller still waits for an edge that has not returned")
				}
				synctest.Wait()
				if !f.Idle() {
					f.Error("the hub still holds an edge that has not returned")
				}
			})
		})
	}
}

func TestExpectNeedsTheOfferToRelay(t *testing.T) {
	var h Hub
	h.Expect([]Edge{{ID: pki.ID{1}}})
	if !h.Idle() {
		t.Error("a hub that does not offer to relay holds an edge")
	}
}
