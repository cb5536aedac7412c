package liveness

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

var epoch = time.Unix(1_800_000_000, 0)

// heartbeats records the next n heartbeats of a peer that declares an interval of 1 s, gap apart. After each, the peer reports
// reportedAge for it.
func heartbeats(d *Staleness, peer, n int, gap, reportedAge time.Duration) {
	last := d.peers[d.track(id(peer))].direct.last
	for i := range n {
		sequence := last.sequence + uint64(i) + 1
		d.Heartbeat(id(peer), 1, sequence, epoch.Add(time.Duration(sequence)*gap))
		d.Met(id(peer), sequence, reportedAge, time.Second)
	}
}

// The measured heartbeat interval is exact, however many heartbeats the observer misses.
func TestMeasuredIntervalIgnoresMissedHeartbeats(t *testing.T) {
	// The peer produces a heartbeat every 4 s, and the observer sees one in step, starting with heartbeat 5.
	for _, step := range []uint64{1, 3, 40} {
		d := NewStaleness(DefaultConfig())
		for sequence := uint64(5); sequence < 500; sequence += step {
			d.Heartbeat(id(1), 7, sequence, epoch.Add(time.Duration(sequence)*4*time.Second))
			measured := &d.peers[0].direct
			pace, known := measured.pace()
			wantKnown := sequence-5 >= minSpan
			if known != wantKnown || (known && pace != 4*time.Second) {
				t.Fatalf("step %d, heartbeat %d: got interval %s and known = %v, want 4s from minSpan heartbeats on",
					step, sequence, pace, known)
			}
			if span := measured.last.sequence - measured.first.sequence; span >= 2*spanHeartbeats+step {
				t.Fatalf("step %d: the interval is measured over %d heartbeats, want fewer than %d", step, span, 2*spanHeartbeats+step)
			}
		}
	}
}

// The threshold for self-reported ages is the peer's interval times a tolerance factor, which starts at 6 and then is twice
// the largest ratio of a reported age to an interval. All peers declare an interval of 1 s.
func TestDirectLimit(t *testing.T) {
	d := NewStaleness(DefaultConfig())
	expectLimit := func(peer int, want time.Duration) {
		t.Helper()
		if got := d.Direct(id(peer), time.Second); got.Round(time.Millisecond) != want {
			t.Errorf("Direct for peer %d = %s, want %s", peer, got, want)
		}
	}
	expectLimit(1, 6*time.Second) // only its declared interval is known

	// Five peers have an interval of 4 s and report ages of 3 s.
	for p := 1; p <= 5; p++ {
		heartbeats(d, p, 5*spanHeartbeats, 4*time.Second, 3*time.Second)
	}
	expectLimit(1, 8*time.Second) // a factor of 2 x 0.75 is raised to the minimum

	// Two of them report an age of three intervals.
	heartbeats(d, 2, 2, 4*time.Second, 12*time.Second)
	expectLimit(1, 8*time.Second) // one peer is ignored
	heartbeats(d, 3, 2, 4*time.Second, 12*time.Second)
	expectLimit(1, 24*time.Second) // a factor of 2 x 3
	expectLimit(9, 6*time.Second)  // an unknown peer has only its declared interval

	// Peer 4 speeds up, peer 1 restarts, and peer 5 dies and is forgotten.
	heartbeats(d, 4, 2*spanHeartbeats, 100*time.Millisecond, 0)
	expectLimit(4, 6*time.Second) // at least the declared interval times the tolerance factor
	d.Heartbeat(id(1), 2, 1, epoch.Add(time.Hour))
	expectLimit(1, 24*time.Second) // a new incarnation keeps the measured interval
	d.Fell(id(5))
	expectLimit(5, 24*time.Second) // so does a death
	d.Forget(id(5))
	expectLimit(5, 6*time.Second)
	if got := NewStaleness(StalenessConfig{Strict: true, Period: time.Second}).Direct(id(1), time.Second); got != math.MaxInt64 {
		t.Errorf("Direct under the basic rule = %s, want no limit", got)
	}
}

// A self-reported age becomes a sample only when a later heartbeat shows that the peer was healthy.
func TestStalledPeersDoNotRaiseDirectLimit(t *testing.T) {
	const n = 9
	d := NewStaleness(DefaultConfig())
	for p := 1; p <= n; p++ {
		heartbeats(d, p, 40, time.Second, time.Second/2)
	}
	before := d.Direct(id(1), time.Second)

	// All peers but the first report ever higher ages for one heartbeat, are declared dead, and then return.
	for p := 2; p <= n; p++ {
		last := d.peers[d.index[id(p)]].direct.last.sequence
		for age := time.Second; age < time.Hour; age *= 2 {
			d.Met(id(p), last, age, time.Second)
		}
		d.Fell(id(p))
		d.Heartbeat(id(p), 1, last+1, epoch.Add(2*time.Hour))
	}
	if after := d.Direct(id(1), time.Second); after != before {
		t.Errorf("the threshold changed from %s to %s after the other peers stalled", before, after)
	}
}

// A tenth of the peers (at least one) cannot move another peer's threshold by over 10% with false self-reported ages.
func TestFalseSelfReportsDoNotMoveDirectLimit(t *testing.T) {
	for n := 4; n <= 256; n = n*4/3 + 1 {
		// limit returns the threshold of an honest peer if the first liars peers claim an hour in a third of their reports.
		limit := func(liars int) time.Duration {
			random := rand.New(rand.NewPCG(3, uint64(n)))
			d := NewStaleness(DefaultConfig())
			for range 40 {
				for p := 1; p < n; p++ {
					age := seconds(1.9 * random.Float64())
					if p <= liars && random.IntN(3) == 0 {
						age = time.Hour
					}
					heartbeats(d, p, 1, time.Second, age)
				}
			}
			return d.Direct(id(n-1), time.Second)
		}
		honest := limit(0)
		if moved := limit(max(1, (n-1)/10)); moved > honest*11/10 || moved < honest*9/10 {
			t.Errorf("%d nodes: liars moved the threshold from %s to %s, want at most 10%%", n, honest, moved)
		}
	}
}

// Forgetting all peers discards their ratios of self-reported ages, so the threshold returns to its initial 6 s.
func TestForgetDropsDirectRatios(t *testing.T) {
	d := NewStaleness(DefaultConfig())
	for p := 1; p <= 20; p++ {
		heartbeats(d, p, 40, time.Second, time.Second)
	}
	if d.direct.peers != 20 {
		t.Errorf("%d peers have ratios, want 20", d.direct.peers)
	}
	for p := 1; p <= 20; p++ {
		d.Forget(id(p))
	}
	if d.direct.peers != 0 || d.Direct(id(1), time.Second) != 6*time.Second {
		t.Errorf("after Forget: %d peers have ratios and the threshold is %s, want 0 and 6s",
			d.direct.peers, d.Direct(id(1), time.Second))
	}
}

// A directPeer is a simulated peer that reports its own heartbeat age. If it seems stalled, the observer asks it twice more,
// half a period apart.
type directPeer struct {
	next, born     float64  // when it produces its next heartbeat, and when it produced its latest
	sequence, held uint64   // its latest heartbeat, and the latest that the observer has
	flights        []flight // of the sequences after held, in order
	since          uint64   // the heartbeat that seemed too old; 0 for none
	again          float64  // when the observer asks again
	answers        int      // answers without progress
	fallen         bool     // declared dead
}

// A directWorld simulates one observer and the peers that it calls.
type directWorld struct {
	d       *Staleness
	random  *rand.Rand
	rhythm  rhythm
	now     float64
	peers   []directPeer
	falsely int // number of false verdicts
}

// at converts a simulated time in seconds.
func (e *directWorld) at(t float64) time.Time { return epoch.Add(seconds(t)) }

// hear delivers a heartbeat of peer i to the observer. A newer one clears any suspicion or verdict.
func (e *directWorld) hear(i int, sequence uint64, born float64) {
	if p := &e.peers[i]; sequence > p.held {
		p.held = sequence
		p.since = 0
		p.answers = 0
		p.fallen = false
		e.d.Heartbeat(id(i), 1, sequence, e.at(born))
	}
}

// publish produces the peer's heartbeats, and delivers those whose gossip delay is over.
func (e *directWorld) publish(i int) {
	p := &e.peers[i]
	for ; p.next <= e.now; p.next += e.rhythm.pace(i) * e.rhythm.gap(e.random) {
		p.born = p.next
		p.sequence++
		p.flights = append(p.flights, flight{p.next, p.next + meanDelay*e.random.ExpFloat64()})
	}
	for len(p.flights) > 0 && p.flights[0].arrives <= e.now {
		e.hear(i, p.sequence-uint64(len(p.flights))+1, p.flights[0].born)
		p.flights = p.flights[1:]
	}
}

// meet makes the peer report its latest heartbeat. probe is set if the call is a probe of a suspect.
func (e *directWorld) meet(i int, probe bool) {
	p := &e.peers[i]
	if p.sequence == 0 || p.fallen {
		return
	}
	e.hear(i, p.sequence, p.born)
	age := seconds(e.now - p.born)
	declared := seconds(e.rhythm.pace(i))
	if p.since == 0 {
		e.d.Met(id(i), p.sequence, age, declared)
	}
	if age <= e.d.Direct(id(i), declared) {
		return
	}
	switch {
	case p.since == 0:
		p.since = p.sequence
		p.again = e.now + 0.5
	case probe:
		p.again = e.now + 0.5
		p.answers++
		if p.answers == 2 {
			p.fallen = true
			e.falsely++
			e.d.Fell(id(i))
		}
	}
}

// falselyStuck returns how often self-reported ages get a healthy peer declared dead, per 1,000 node-periods.
func falselyStuck(n, runs int, r rhythm) float64 {
	wrong := 0
	for seed := range uint64(runs) {
		e := &directWorld{d: NewStaleness(DefaultConfig()), random: rand.New(rand.NewPCG(seed, uint64(n))), rhythm: r, peers: make([]directPeer, n)}
		for i := range e.peers {
			e.peers[i].next = e.random.Float64() * r.pace(i)
		}
		for ; e.now < runPeriods; e.now += checkEvery {
			for i := 1; i < n; i++ {
				e.publish(i)
				if p := &e.peers[i]; p.since > 0 && e.now >= p.again {
					e.meet(i, true)
				}
			}
			if e.random.Float64() < exchanges*checkEvery {
				e.meet(1+e.random.IntN(n-1), false)
			}
		}
		wrong += e.falsely
	}
	return 1000 * float64(wrong) / (float64(runs*(n-1)) * runPeriods)
}
