package view

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
)

// offerSample adds c to the sample if the view makes space for it.
func offerSample(t *testing.T, v *View, now time.Time, c *MemberRecord) {
	t.Helper()
	if _, ok := v.SqueezeSample(c); ok {
		put(t, v, now, c).Sampled = true
	}
}

// However many nodes one member admits, and whenever they arrive, they get no more of the sample than their branch's
// share of the view. The rest holds the other members that arrived last.
func TestNominatorCannotFillSample(t *testing.T) {
	g := newNetwork()
	sibling := func(n int) *MemberRecord {
		return fakeRecord(n, g.admit(g.root, g.chain, identity(n).Key(), pki.Server), start)
	}
	nominator := sibling(0)
	descendant := func(n int) *MemberRecord {
		return fakeRecord(n, g.admit(identity(0), nominator.Chain, identity(n).Key(), pki.Server), start)
	}
	inBranch := func(e *Entry) bool { return e.Chain.Depth() > nominator.Chain.Depth() }

	for _, branchSize := range []int{1, MaxServers / 4} {
		v := New(g.root.ID())
		for n := 1; !v.Full(); n++ {
			if n <= branchSize {
				put(t, v, start, descendant(n))
			} else {
				put(t, v, start, sibling(n))
			}
		}

		n := MaxServers
		var last *MemberRecord
		for _, arrive := range []func(int) *MemberRecord{descendant, sibling, descendant, sibling} {
			for range 2 * MaxSampled {
				n++
				last = arrive(n)
				offerSample(t, v, start.Add(time.Duration(n)*time.Second), last)
			}

			sample := lists.Filter(v.Entries(), (*Entry).OnlySampled)
			share := 1 + branchSize*MaxSampled/MaxServers
			if got := lists.Count(sample, inBranch); got > share || len(sample) > MaxSampled {
				t.Errorf("a branch of %d has %d of %d sampled slots, want at most %d of %d", branchSize, got, len(sample), share, MaxSampled)
			}
			if v.Get(last.ID) == nil {
				t.Errorf("branch of %d: the latest arrival is not in the view", branchSize)
			}
		}
	}
}

// Lookups and new links displace other peers first, and a new member does not copy the sample.
func TestSampleStaysInItsView(t *testing.T) {
	g := newNetwork()
	v := New(g.root.ID())
	for n := 0; !v.Full(); n++ {
		v.Revive(start, put(t, v, start, fakeRecord(n, g.chain, start)).ID)
	}
	sampled := fakeRecord(-1, g.chain, start)
	offerSample(t, v, start, sampled)
	v.Revive(start, sampled.ID)

	copied := v.Read(1, nil).Delta(start, nil, MaxServers, MaxServers, 1<<20, 0).MemberRecords
	if len(copied) != MaxServers-1 {
		t.Errorf("an empty view is sent %d records, want %d", len(copied), MaxServers-1)
	}

	for range MaxServers - 1 {
		v.Squeeze(sampled)
	}
	if v.Get(sampled.ID) == nil {
		t.Error("the sampled peer was dropped before the others")
	}
}
