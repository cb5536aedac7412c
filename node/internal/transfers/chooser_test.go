package transfers

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// The time until a peer is asked again depends on how its earlier transfers ended, and on changes of its data signature.
func TestBackoffAfterTransfers(t *testing.T) {
	peer := Candidate{ID: pki.ID{1}, Divergence: 0.2, Hash: 1}
	// backoff returns how long after from the chooser first picks p, in whole seconds.
	backoff := func(c *Chooser, from time.Time, p Candidate) time.Duration {
		for d := time.Duration(0); ; d += time.Second {
			if _, ok := c.Next(from.Add(d), []Candidate{p}); ok || d > 2*maxBackoff {
				return d
			}
		}
	}
	now := time.Unix(0, 0)
	// The last two arguments of Ended and Part are the bytes transferred, and how many of them were new.
	for _, c := range []struct {
		what string
		do   func(*Chooser)
		want time.Duration
	}{
		{"half was new", func(c *Chooser) { c.Ended(now, peer, 100, 50) }, 0},
		{"some was new", func(c *Chooser) { c.Ended(now, peer, 100, 1) }, time.Second},
		{"nothing was new, three times", func(c *Chooser) {
			for range 3 {
				c.Ended(now, peer, 100, 0)
			}
		}, 4 * time.Second},
		{"nothing was new, very often", func(c *Chooser) {
			for range 100 {
				c.Ended(now, peer, 100, 0)
			}
		}, time.Hour},
		{"it is busy, very often", func(c *Chooser) {
			for range 100 {
				c.Busy(now, peer)
			}
		}, 8 * time.Second},
		{"it is busy after many transfers without new data", func(c *Chooser) {
			for range 100 {
				c.Ended(now, peer, 100, 0)
			}
			c.Busy(now, peer)
		}, 8 * time.Second},
		{"it misbehaved", func(c *Chooser) { c.Misbehaved(now, peer) }, time.Hour},
		{"there is more to come", func(c *Chooser) {
			for range 100 {
				c.Part(now, peer, 100, 0)
			}
		}, 0},
		{"all parts together had little new", func(c *Chooser) { c.Part(now, peer, 100, 0); c.Ended(now, peer, 100, 50) }, time.Second},
		{"it always claims that there is more to come", func(c *Chooser) {
			for range 4 * (maxParts + 1) {
				c.Part(now, peer, 100, 0)
			}
		}, 8 * time.Second},
	} {
		chooser := NewChooser(rand.New(rand.NewPCG(1, 1)))
		c.do(chooser)
		if got := backoff(chooser, now, peer); got != c.want {
			t.Errorf("%s: got backoff %s, want %s", c.what, got, c.want)
		}
	}

	// A change in the peer's divergence ends or shortens its backoff, unless it has misbehaved.
	c := NewChooser(rand.New(rand.NewPCG(1, 1)))
	c.Ended(now, peer, 100, 0)
	if far := (Candidate{ID: peer.ID, Divergence: 0.5}); backoff(c, now, far) != 0 {
		t.Error("a peer whose data has diverged further is still backed off")
	}
	for range 100 {
		c.Ended(now, peer, 100, 0)
	}
	if other := (Candidate{ID: peer.ID, Divergence: 0.1, Hash: 1}); backoff(c, now, other) != time.Minute {
		t.Errorf("a peer with changed data that is no farther away has a backoff of %s, want 1m", backoff(c, now, other))
	}
	c.Misbehaved(now, peer)
	if backoff(c, now, Candidate{ID: peer.ID, Divergence: 1}) != time.Hour {
		t.Error("a new data signature ended the backoff of a peer that misbehaved")
	}

	// The peer has no new data in 100 transfers while it looks like before, and then looks like after.
	same, unhashed := Candidate{ID: peer.ID, Same: true, Hash: 1}, Candidate{ID: peer.ID, Same: true}
	for what, test := range map[string]struct {
		before, after Candidate
		want          time.Duration
	}{
		"in sync":                           {same, same, 10 * time.Minute},
		"in sync without a content hash":    {unhashed, unhashed, time.Minute},
		"only the content hash now differs": {same, Candidate{ID: peer.ID, Hash: 2}, 0},
		"the content hash changed":          {peer, Candidate{ID: peer.ID, Divergence: peer.Divergence, Hash: 2}, 10 * time.Second},
	} {
		c := NewChooser(rand.New(rand.NewPCG(1, 1)))
		if got := backoff(c, now, test.before); got != 0 {
			t.Errorf("%s: the first transfer waits for %s, want 0", what, got)
		}
		for range 100 {
			c.Ended(now, test.before, 100, 0)
		}
		if got := backoff(c, now, test.after); got != test.want {
			t.Errorf("%s: got backoff %s, want %s", what, got, test.want)
		}
	}
}

// A peer could monopolize transfers by appearing very divergent and always having new data. So no peer is asked twice in
// a row while another is due.
func TestNoPeerIsAskedTwiceInARow(t *testing.T) {
	c, now := NewChooser(rand.New(rand.NewPCG(1, 1))), time.Unix(0, 0)
	both, last := []Candidate{{ID: pki.ID{1}, Divergence: 1}, {ID: pki.ID{2}, Divergence: 0.001}}, pki.ID{}
	for range 100 {
		next, _ := c.Next(now, both)
		if next.ID == last {
			t.Fatalf("peer %v was asked twice in a row", last)
		}
		last = next.ID
		c.Ended(now, next, 100, 100)
	}
}

// A relayed peer is chosen only when no direct peer is due, even if it diverges much more.
func TestDirectPeersComeFirst(t *testing.T) {
	c, now := NewChooser(rand.New(rand.NewPCG(1, 1))), time.Unix(0, 0)
	direct, relayed := Candidate{ID: pki.ID{1}, Divergence: 0.01}, Candidate{ID: pki.ID{2}, Divergence: 1, Relayed: true}
	for range 10 {
		if next, _ := c.Next(now, []Candidate{direct, relayed}); next != direct {
			t.Fatal("the relayed peer was chosen while the direct one had new data")
		}
		c.Ended(now, direct, 100, 100)
	}
	c.Ended(now, direct, 100, 0)
	if next, _ := c.Next(now, []Candidate{direct, relayed}); next != relayed {
		t.Error("the relayed peer was not chosen once the direct one had no new data")
	}
}

// A peer that never runs out of new data gets four requests of five if it may send bulk batches and
// answers quickly, and otherwise every second one.
func TestLeaderDoesNotStarveOthers(t *testing.T) {
	for _, c := range []struct {
		bulk  bool
		takes time.Duration
		want  int // the leader's share of 100 requests
	}{{true, time.Millisecond, 80}, {true, maxTurn, 50}, {false, time.Millisecond, 50}} {
		peers := []Candidate{{ID: pki.ID{1}, Divergence: 1, Bulk: c.bulk}, {ID: pki.ID{2}, Divergence: 0.01, Bulk: c.bulk}, {ID: pki.ID{3}, Divergence: 0.01}}
		chooser := NewChooser(rand.New(rand.NewPCG(1, 1)))
		now := time.Unix(0, 0)
		asked := 0
		for range 100 {
			next, _ := chooser.Next(now, peers)
			fresh := 100
			if next == peers[0] { // the leader
				asked++
				fresh = MaxBatch
				now = now.Add(c.takes)
			}
			chooser.Part(now, next, fresh, fresh)
		}
		if asked > c.want || asked < c.want-5 {
			t.Errorf("%+v: the leading peer got %d of 100 requests, want %d or up to 5 fewer", c, asked, c.want)
		}
	}
}

// A slow peer is chosen only when no fast peer is due, even if it diverges much more. It ranks with relayed peers.
func TestFastPeersComeFirst(t *testing.T) {
	c, now := NewChooser(rand.New(rand.NewPCG(1, 1))), time.Unix(0, 0)
	fast, slow := Candidate{ID: pki.ID{1}, Divergence: 0.01}, Candidate{ID: pki.ID{2}, Divergence: 1, Bulk: true}
	c.Part(now, slow, MaxBatch, MaxBatch) // not even the leader is exempt
	c.Paused(now, slow, &Link{})
	for range 10 {
		if next, _ := c.Next(now, []Candidate{fast, slow}); next != fast {
			t.Fatal("the slow peer was chosen while the fast one was due")
		}
		c.Part(now, fast, 100, 0)
	}

	c.Ended(now, fast, 100, 0)
	relayed := Candidate{ID: pki.ID{3}, Divergence: 1, Relayed: true}
	turns := map[Candidate]int{}
	for range 10 {
		next, _ := c.Next(now, []Candidate{fast, slow, relayed})
		turns[next]++
		c.Ended(now, next, 100, 100)
	}
	if turns[slow] != 5 || turns[relayed] != 5 {
		t.Errorf("with no fast peer due, the slow one got %d of 10 turns and the relayed one %d, want 5 each", turns[slow], turns[relayed])
	}
}

// While a fast peer never runs out of new data, a slow peer gets a turn whenever its mark expires. If that transfer
// is not slow, the peer gets its usual share again.
func TestSlowMarkExpires(t *testing.T) {
	const period = int(slowPeriod / time.Second)
	for _, test := range []struct {
		staysSlow bool
		want      int // turns in four periods, at one transfer per second
	}{{true, 3}, {false, 3 * period / 2}} {
		c, now := NewChooser(rand.New(rand.NewPCG(1, 1))), time.Unix(0, 0)
		fast, slow := Candidate{ID: pki.ID{1}, Divergence: 1}, Candidate{ID: pki.ID{2}}
		c.Paused(now, slow, &Link{})
		turns := 0
		for range 4 * period {
			next, _ := c.Next(now, []Candidate{fast, slow})
			c.Ended(now, next, MaxBatch, MaxBatch)
			if next == slow {
				turns++
			}
			if next == slow && test.staysSlow {
				c.Paused(now, slow, &Link{})
			}
			now = now.Add(time.Second)
		}
		if turns != test.want {
			t.Errorf("stays slow: %t: the peer got %d turns, want %d", test.staysSlow, turns, test.want)
		}
	}
}

// Latency alone does not mark a peer as slow, and neither does a bulk batch that has outgrown a fast link.
func TestDistantPeerIsNotSlow(t *testing.T) {
	const bandwidth = 10 << 20
	peer, now := Candidate{ID: pki.ID{1}}, time.Unix(0, 0)
	for _, rtt := range []time.Duration{100 * time.Millisecond, 400 * time.Millisecond, 1200 * time.Millisecond} {
		for _, limit := range []int{0, MaxBulk} {
			c, link := NewChooser(rand.New(rand.NewPCG(1, 1))), &Link{Limit: limit}
			for i := range 100 {
				jitter := time.Duration(i%4) * 10 * time.Millisecond
				if link.Received(link.Batch(), 300, rtt+jitter+time.Duration(link.Batch())*time.Second/bandwidth) > 0 {
					c.Paused(now, peer, link)
				}
			}
			if c.isSlow(now, peer.ID) {
				t.Errorf("RTT %s, limit %d: the peer was marked as slow", rtt, limit)
			}

			link.TimedOut()
			c.Paused(now, peer, link)
			if !c.isSlow(now, peer.ID) {
				t.Errorf("RTT %s, limit %d: the peer was not marked as slow after a timeout", rtt, limit)
			}
		}
	}
}

// After a fast peer has sent new data, a slow peer waits in proportion to the amount, even though no other is due.
func TestSlowPeerWaitsForSupplier(t *testing.T) {
	slow := Candidate{ID: pki.ID{1}, Divergence: 1}
	fast, relayed := Candidate{ID: pki.ID{2}}, Candidate{ID: pki.ID{3}, Relayed: true}
	for _, test := range []struct {
		what     string
		supplier Candidate
		fresh    int
		want     time.Duration
	}{
		{"nothing from a fast peer", fast, 0, 0},
		{"a little from a fast peer", fast, 2 * slowestLink, 2 * time.Second},
		{"much from a fast peer", fast, MaxBulk, hashBackoff},
		{"much from a relayed peer", relayed, MaxBulk, 0},
		{"much from the peer itself, before it became slow", slow, MaxBulk, 0},
	} {
		c, now := NewChooser(rand.New(rand.NewPCG(1, 1))), time.Unix(0, 0)
		c.Part(now, test.supplier, test.fresh, test.fresh)
		c.Paused(now, slow, &Link{})
		c.Misbehaved(now, fast) // neither of the others is due for an hour
		c.Misbehaved(now, relayed)

		var waited time.Duration
		for ; waited < slowPeriod; waited += time.Second {
			if _, ok := c.Next(now.Add(waited), []Candidate{slow, fast, relayed}); ok {
				break
			}
		}
		if waited != test.want {
			t.Errorf("%s: the slow peer waited %s, want %s", test.what, waited, test.want)
		}
	}
}

// A peer is pending until a transfer has reached the end of its current data, however long it must wait for its turn.
func TestPending(t *testing.T) {
	now := time.Unix(0, 0)
	peer := Candidate{ID: pki.ID{1}, Divergence: 0.5, Hash: 1}
	changed := Candidate{ID: peer.ID, Divergence: 0.5, Hash: 2}
	inSync := Candidate{ID: peer.ID, Same: true, Hash: 2}
	for _, test := range []struct {
		what  string
		last  func(*Chooser)
		state Candidate
		want  bool
	}{
		{"complete transfer", func(*Chooser) {}, peer, false},
		{"partial transfer", func(c *Chooser) { c.Part(now, peer, 100, 100) }, peer, true},
		{"busy peer", func(c *Chooser) { c.Busy(now, peer) }, peer, true},
		{"failed transfer", func(c *Chooser) { c.Failed(now, peer) }, peer, true},
		{"changed data", func(*Chooser) {}, changed, true},
		{"peer that was never asked", func(*Chooser) {}, Candidate{ID: pki.ID{2}, Divergence: 0.5}, true},
		{"busy peer with the same data", func(c *Chooser) { c.Busy(now, peer) }, inSync, false},
		{"peer that misbehaved", func(c *Chooser) { c.Misbehaved(now, peer) }, changed, false},
	} {
		c := NewChooser(rand.New(rand.NewPCG(1, 1)))
		c.Ended(now, peer, 100, 100)
		test.last(c)
		if got := c.Pending(test.state); got != test.want {
			t.Errorf("%s: pending is %t, want %t", test.what, got, test.want)
		}
	}
}
