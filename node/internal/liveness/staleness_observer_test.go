package liveness

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// This file simulates one observer and its peers. Times are in heartbeat periods. Each peer produces heartbeats at random
// intervals, which reach the observer after an exponential delay. In each period, the observer checks ages ten times and
// starts three exchanges with random peers that it has not declared dead. An exchange with a dead peer fails.
const (
	runPeriods   = 220.0
	crashAt      = 100.0
	checkEvery   = 0.1
	meanDelay    = 0.1
	exchanges    = 3.0
	witnessCount = 3
)

// A rhythm is a distribution of the intervals between a peer's heartbeats.
type rhythm struct {
	name string
	pace func(peer int) float64 // mean gap
	gap  func(*rand.Rand) float64
}

// level gives every peer a mean interval of one period.
func level(int) float64 { return 1 }

var rhythms = []rhythm{
	{"fixed, a tenth more or less", level, fixedGap},
	{"exponential", level, (*rand.Rand).ExpFloat64},
	{"lognormal, sigma 1", level, func(r *rand.Rand) float64 { return math.Exp(r.NormFloat64() - 0.5) }},
	{"Pareto, alpha 2.5", level, func(r *rand.Rand) float64 { return 0.6 * math.Pow(1-r.Float64(), -1/2.5) }},
	{"fixed, every tenth peer 10 x slower", func(peer int) float64 {
		if peer%10 == 1 {
			return 10
		}
		return 1
	}, fixedGap},
}

// fixedGap draws an interval between 0.9 and 1.1 periods.
func fixedGap(r *rand.Rand) float64 { return 0.9 + 0.2*r.Float64() }

// watched holds the true state of a peer, and what the observer knows about it.
type watched struct {
	next      float64 // when it produces its next heartbeat
	flights   []flight
	born      float64   // when the observer's latest heartbeat of it was produced
	came      float64   // when that arrived
	gaps      []float64 // the latest 100 intervals between arrivals
	dead      bool      // it has really crashed
	fallen    bool      // declared dead by the rule under test
	suspect   bool
	witnesses map[int]bool // peers that the observer has exchanged with since it became suspect
}

// A flight is a heartbeat on its way to the observer.
type flight struct{ born, arrives float64 }

// A rule is a failure detector that marks suspects. If witnesses is set, a suspect is declared dead only after the observer
// has exchanged with other peers.
type rule struct {
	witnesses bool
	check     func(w *stalenessWorld)
	completed func(peer int, age float64)
}

// A stalenessWorld is an observer, which is node 0, and its peers.
type stalenessWorld struct {
	now       float64
	random    *rand.Rand
	rhythm    rhythm
	peers     []watched // index 0 is the observer
	rule      rule
	rows      []HeartbeatAge
	convicted int // number of verdicts
	falsely   int // number of verdicts on live peers
}

// newStalenessWorld returns n nodes whose first heartbeats come at random times. The caller sets the rule.
func newStalenessWorld(n int, seed uint64, r rhythm) *stalenessWorld {
	w := &stalenessWorld{random: rand.New(rand.NewPCG(seed, uint64(n))), rhythm: r, peers: make([]watched, n)}
	for i := range w.peers {
		w.peers[i].next = w.random.Float64() * r.pace(i)
	}
	return w
}

// step advances the simulation to the next check.
func (w *stalenessWorld) step() {
	w.now += checkEvery
	for i := range w.peers {
		w.publish(i)
		if i > 0 {
			w.arrive(i)
		}
	}
	w.exchange()
	w.rule.check(w)
	for i := 1; i < len(w.peers); i++ {
		w.convict(i)
	}
}

// publish produces the heartbeats of node i that are due. The observer's own take no time to arrive.
func (w *stalenessWorld) publish(i int) {
	p := &w.peers[i]
	for ; !p.dead && p.next <= w.now; p.next += w.rhythm.pace(i) * w.rhythm.gap(w.random) {
		if i == 0 {
			p.born = p.next
			continue
		}
		p.flights = append(p.flights, flight{p.next, p.next + meanDelay*w.random.ExpFloat64()})
	}
}

// arrive delivers a peer's heartbeats that are due, and ignores those that a newer one has overtaken.
func (w *stalenessWorld) arrive(i int) {
	p := &w.peers[i]
	slices.SortFunc(p.flights, func(a, b flight) int { return int(math.Copysign(1, a.arrives-b.arrives)) })
	for len(p.flights) > 0 && p.flights[0].arrives <= w.now {
		f := p.flights[0]
		p.flights = p.flights[1:]
		if f.born <= p.born {
			continue
		}
		if !p.fallen && p.came > 0 {
			w.rule.completed(i, f.arrives-p.born)
		}
		p.gaps = append(p.gaps, f.arrives-p.came)
		p.gaps = p.gaps[max(0, len(p.gaps)-100):]
		p.born = f.born
		p.came = f.arrives
		p.fallen = false
		p.suspect = false
	}
}

// exchange may call a random peer, which then counts as a witness against all suspects.
func (w *stalenessWorld) exchange() {
	if w.random.Float64() >= exchanges*checkEvery || len(w.peers) < 3 {
		return
	}
	callee := 1 + w.random.IntN(len(w.peers)-1)
	for tries := 0; w.peers[callee].fallen && tries < len(w.peers); tries++ {
		callee = 1 + callee%(len(w.peers)-1)
	}
	if w.peers[callee].dead || w.peers[callee].fallen {
		return
	}
	for i := range w.peers {
		if p := &w.peers[i]; p.suspect && i != callee {
			p.witnesses[callee] = true
		}
	}
}

// convict declares a suspect dead once there are enough witnesses. In a network of two, a refused dial replaces them. In a
// larger one, an observer without witnesses is isolated and declares nobody dead.
func (w *stalenessWorld) convict(i int) {
	p := &w.peers[i]
	if p.fallen || !p.suspect {
		return
	}
	witnessesNeeded := 0
	if w.rule.witnesses && len(w.peers) > 2 {
		for j := 1; j < len(w.peers) && witnessesNeeded < witnessCount; j++ {
			if q := &w.peers[j]; j != i && !q.fallen && !q.suspect {
				witnessesNeeded++
			}
		}
		witnessesNeeded = max(1, witnessesNeeded)
	}
	if w.rule.witnesses && len(p.witnesses) < witnessesNeeded {
		return
	}
	p.fallen = true
	w.convicted++
	if !p.dead {
		w.falsely++
	}
}

// doubt records whether a peer is suspect now.
func (p *watched) doubt(suspect bool) {
	if suspect && !p.suspect {
		p.witnesses = map[int]bool{}
	}
	p.suspect = suspect
}

// detectorRule returns the rule of this package's Staleness. If ignoreNone is set, no peer is ignored for the tolerance
// factor.
func detectorRule(cfg StalenessConfig, ignoreNone bool) rule {
	d := NewStaleness(cfg)
	return rule{!cfg.Strict, func(w *stalenessWorld) {
		if ignoreNone {
			stretchByAll(d)
		}
		w.rows = w.rows[:0]
		for i, p := range w.peers {
			if !p.fallen {
				w.rows = append(w.rows, HeartbeatAge{ID: id(i), Age: seconds(w.now - p.born), Period: seconds(w.rhythm.pace(i))})
			}
		}
		d.Limit(w.rows)
		row := 0
		for i := range w.peers {
			if p := &w.peers[i]; !p.fallen {
				p.doubt(w.rows[row].Suspect)
				row++
			}
		}
	}, func(peer int, age float64) { d.Completed(id(peer), seconds(age)) }}
}

// stretchByAll recomputes the tolerance factor without ignoring any peer.
func stretchByAll(d *Staleness) {
	d.ages.top = 0
	d.ages.samples = 0
	d.ages.changed = false
	for _, p := range d.peers {
		d.ages.top = max(d.ages.top, p.top)
		d.ages.samples += len(p.list)
	}
}

// each returns a rule that assesses every peer independently.
func each(suspect func(now float64, p *watched) bool) rule {
	return rule{false, func(w *stalenessWorld) {
		for i := range w.peers {
			w.peers[i].doubt(suspect(w.now, &w.peers[i]))
		}
	}, func(int, float64) {}}
}

// phi is the phi accrual detector (Hayashibara 2004) with common settings: a normal distribution fitted to the latest 100
// intervals, a standard deviation of at least 0.1, and a threshold of 8.
func phi(now float64, p *watched) bool {
	mean, sd := 1.0, 0.25
	if n := float64(len(p.gaps)); n > 1 {
		sum, squares := 0.0, 0.0
		for _, g := range p.gaps {
			sum, squares = sum+g, squares+g*g
		}
		mean = sum / n
		sd = max(0.1, math.Sqrt(max(0, squares/n-mean*mean)))
	}
	return 0.5*math.Erfc((now-p.came-mean)/sd/math.Sqrt2) < 1e-8
}

// falseVerdictRate returns how often a live peer is declared dead, per 1,000 node-periods.
func falseVerdictRate(n, runs int, r rhythm, newRule func() rule) float64 {
	wrong := 0
	for seed := range uint64(runs) {
		w := newStalenessWorld(n, seed, r)
		w.rule = newRule()
		for w.now < runPeriods {
			w.step()
		}
		wrong += w.falsely
	}
	return 1000 * float64(wrong) / (float64(runs*(n-1)) * runPeriods)
}

// detection crashes some of the peers of n nodes. It returns the median number of periods until each is declared dead, and
// the fraction detected within 100 periods. The first peers crash, so a rhythm's slow peer is among them.
func detection(n, crashed, runs int, r rhythm, newRule func() rule) (median, found float64) {
	var delays []float64
	for seed := range uint64(runs) {
		w := newStalenessWorld(n, 1000+seed, r)
		w.rule = newRule()
		for w.now < crashAt {
			w.step()
		}
		seen := map[int]bool{}
		for i := 1; i <= crashed; i++ {
			w.peers[i].dead = true
		}
		for len(seen) < crashed && w.now < crashAt+100 {
			w.step()
			for i := 1; i <= crashed; i++ {
				if w.peers[i].fallen && len(w.peers[i].flights) == 0 && !seen[i] {
					seen[i] = true
					delays = append(delays, w.now-crashAt)
				}
			}
		}
	}
	if len(delays) == 0 {
		return math.Inf(1), 0
	}
	slices.Sort(delays)
	return delays[len(delays)/2], float64(len(delays)) / float64(crashed*runs)
}

// runsOf returns a number of runs that gives small networks about as many node-periods as larger ones.
func runsOf(n int) int { return max(8, 200/n) }

// The rules to compare: the basic rule, the detector, the detector that ignores no peer, a fixed timeout of five periods,
// and the phi accrual detector.

func plainRule() rule { return detectorRule(StalenessConfig{Strict: true, Period: time.Second}, false) }
func ourRule() rule   { return detectorRule(DefaultConfig(), false) }
func allRule() rule   { return detectorRule(DefaultConfig(), true) }
func fixedRule() rule {
	return each(func(now float64, p *watched) bool { return now-p.born > 5 })
}
func phiRule() rule { return each(phi) }

// crashes lists pairs of a network size and the number of peers that crash together.
var crashes = [][2]int{{2, 1}, {3, 1}, {5, 1}, {5, 3}, {10, 5}, {10, 8}, {50, 1}, {50, 25}, {50, 45}}

// checkFalseVerdicts checks that the detector's false positive rate is below the phi accrual detector's. It returns a table
// of the rates of all rules.
func checkFalseVerdicts(t *testing.T) string {
	var b strings.Builder
	b.WriteString("Living peers convicted, in 1,000 node-periods:\n\n| gaps | plain, n = 10 / 50 | fixed 5, n = 50 | phi 8, n = 50 | g2g, n = 2 / 5 / 10 / 50 | g2g with all, n = 50 | own word, n = 2 / 5 / 10 / 50 |\n| --- | --- | --- | --- | --- | --- | --- |\n")
	for _, r := range rhythms {
		rate := func(n int, newRule func() rule) string {
			return fmt.Sprintf("%.2f", falseVerdictRate(n, runsOf(n), r, newRule))
		}
		directRate := func(n int) string { return fmt.Sprintf("%.2f", falselyStuck(n, runsOf(n), r)) }
		ourRate, phiRate := falseVerdictRate(50, runsOf(50), r, ourRule), falseVerdictRate(50, runsOf(50), r, phiRule)
		fmt.Fprintf(&b, "| %s | %s / %s | %s | %.2f | %s / %s / %s / %.2f | %s | %s / %s / %s / %s |\n", r.name,
			rate(10, plainRule), rate(50, plainRule), rate(50, fixedRule), phiRate,
			rate(2, ourRule), rate(5, ourRule), rate(10, ourRule), ourRate, rate(50, allRule),
			directRate(2), directRate(5), directRate(10), directRate(50))
		if ourRate >= phiRate {
			t.Errorf("%s: %.2f false verdicts, want fewer than the %.2f of the phi accrual detector", r.name, ourRate, phiRate)
		}
	}
	return b.String()
}

// checkDetection checks that the detector finds every crashed peer, and returns a table of the detection times.
func checkDetection(t *testing.T) string {
	var b strings.Builder
	b.WriteString("Periods from a crash to the conviction, median (n, how many died at once), and the part found by the plain rule:\n\n| gaps |")
	for _, c := range crashes {
		fmt.Fprintf(&b, " (%d, %d) |", c[0], c[1])
	}
	b.WriteString(" with all (50, 1) | phi 8 (50, 1) | plain (5, 1) | plain (50, 25) |\n|" + strings.Repeat(" --- |", len(crashes)+5) + "\n")
	for _, r := range rhythms {
		fmt.Fprintf(&b, "| %s |", r.name)
		for _, c := range crashes {
			median, found := detection(c[0], c[1], max(4, 60/c[0]), r, ourRule)
			if found < 1 {
				t.Errorf("%s: %d of %d crashed: detected a fraction of %v, want 1", r.name, c[1], c[0], found)
			}
			fmt.Fprintf(&b, " %.1f |", median)
		}
		medianWithAll, _ := detection(50, 1, 8, r, allRule)
		medianOfPhi, _ := detection(50, 1, 8, r, phiRule)
		_, foundAmongFew := detection(5, 1, 12, r, plainRule)
		_, foundOfMany := detection(50, 25, 4, r, plainRule)
		fmt.Fprintf(&b, " %.1f | %.1f | %.0f %% | %.0f %% |\n", medianWithAll, medianOfPhi, 100*foundAmongFew, 100*foundOfMany)
	}
	return b.String()
}

// TestOneObserver prints the false positive rates and detection times of the detector and of other rules. The detector must
// find all crashed peers, with fewer false positives than the phi accrual detector.
func TestOneObserver(t *testing.T) {
	testenv.Long(t)
	falseVerdicts := checkFalseVerdicts(t)
	detectionTimes := checkDetection(t)
	t.Log("\n" + falseVerdicts + "\n" + detectionTimes)
}
