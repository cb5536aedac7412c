package view

import (
	"testing"

	"github.com/g2g-net/g2g/pki"
)

// Views that share a record's cache of verified heartbeats reach the same verdicts as views that do not.
func TestSharedProofs(t *testing.T) {
	w := newNetwork().writer(1, pki.Server)
	alone, shared := w.memberRecord(1), w.memberRecord(1)
	shared.Share()
	random := seeded(1)
	shared.Proved(w.heartbeat(7)) // caches a genuine heartbeat
	alone.Proved(w.heartbeat(7))  // does nothing, because the record is not shared
	for range 50 {
		aloneView, sharedView := New(pki.ID{}), New(pki.ID{})
		put(t, aloneView, start, alone)
		put(t, sharedView, start, shared)
		for sequence := uint64(1); sequence < 40; sequence += 1 + random.Uint64N(3) {
			b := w.heartbeat(sequence)
			if random.IntN(3) == 0 {
				b.Link[random.IntN(len(b.Link))]++ // a forged link
			}
			if random.IntN(5) == 0 {
				b = Heartbeat{Sequence: sequence, Link: w.heartbeat(1 + random.Uint64N(40)).Link} // a link from a random position in the same hash chain
			}
			want := aloneView.Advance(start, alone.ID, uint16(alone.Sequence), b)
			got := sharedView.Advance(start, shared.ID, uint16(shared.Sequence), b)
			if got != want {
				t.Fatalf("heartbeat %d: got verdict %d with the shared cache, want %d as without it", sequence, got, want)
			}
			if want == Revived {
				aloneView.Revive(start, alone.ID)
				sharedView.Revive(start, shared.ID)
			}
		}
	}
}
