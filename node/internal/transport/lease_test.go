package transport

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// A lease counts toward the pool's limit and survives sweeps. It appears in Clients and is notified by Redial like any other
// connection.
func TestLeasedPoolSlots(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		notified := 0
		lend := func(i int) (*Lease, error) {
			return n.pool.Lend(pki.ID{1, byte(i >> 8), byte(i)}, []string{"10.0.0.9:1"}, func() { notified++ })
		}
		var leases []*Lease
		for i := range MaxPool {
			l, err := lend(i)
			if err != nil {
				t.Fatal(err)
			}
			leases = append(leases, l)
		}
		// Leased peers are neither evicted nor swept, however long they have been idle.
		advance(2 * minIdleToEvict)
		if _, err := lend(MaxPool); !errors.Is(err, ErrPoolFull) {
			t.Errorf("Lend on a full pool: got %v, want ErrPoolFull", err)
		}
		n.pool.Sweep(time.Second, func(pki.ID) bool { return false })
		if n.pool.Len() != MaxPool || n.pool.Lent() != MaxPool {
			t.Errorf("after a sweep: got %d peers and %d leases, want MaxPool of each", n.pool.Len(), n.pool.Lent())
		}
		// Begin three calls: one stays in flight, one is never sent and so is not counted, and one fails.
		first := leases[0]
		first.Note(connectivity.Ready)
		first.Begin()
		first.Begin()
		first.End(nil, false) // the call used another connection
		first.Begin()
		first.End(errors.New("refused"), true)
		c := n.pool.Clients()[0]
		if c.State != connectivity.Ready || c.Running != 1 || c.Calls != 2 || c.Failures != 1 || c.LastError != "refused" {
			t.Errorf("got %+v, want a ready client with 2 calls, 1 running and 1 refused", c)
		}
		n.pool.Redial(pki.ID{1}) // the peer of the first lease
		if notified != 1 {
			t.Errorf("Redial notified %d leases, want 1", notified)
		}
		for _, l := range leases {
			l.Return()
		}
		// The call in flight may end after its lease was returned.
		first.End(nil, true)
		if n.pool.Len() != 0 {
			t.Errorf("%d peers are left after all leases were returned, want 0", n.pool.Len())
		}
		n.pool.Close()
		if _, err := lend(0); !errors.Is(err, ErrPoolClosed) {
			t.Errorf("Lend on a closed pool: got %v, want ErrPoolClosed", err)
		}
	})
}

// Begin and End run for every call on a leased connection, so they must not allocate.
func TestCountingACallAllocatesNothing(t *testing.T) {
	l := &Lease{peer: newPooled(nil)}
	if n := testing.AllocsPerRun(100, func() { l.Begin(); l.End(nil, true) }); n != 0 {
		t.Errorf("got %v allocations per call, want 0", n)
	}
}
