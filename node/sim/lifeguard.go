package sim

import (
	"fmt"
	"slices"
	"time"
)

// aftermath is how long an Experiment keeps counting false positives after the fault ends.
const aftermath = 15 * time.Second

// An Experiment is one configuration of the experiment in the Lifeguard paper (Dadgar, Phillips and
// Currey, DSN 2018), in which some members are blocked from sending and receiving, either once or
// repeatedly. To compare g2g with another failure detector, run both with the same parameters and
// compare their [Outcome] values.
type Experiment struct {
	Nodes     int
	Quiet     time.Duration // time before the fault starts
	Anomalous int           // number of members to block
	Blocked   time.Duration // duration of each block
	Between   time.Duration // pause between blocks; 0 blocks only once
	Lasts     time.Duration // total duration of the fault
	Interval  string        // value of gossip.interval
	Stall     bool          // stop the members' heartbeats instead of blocking their messages
}

// An Outcome is the result of an [Experiment]. Detection times are measured from the start of the
// fault and sorted in ascending order; undetected failures are omitted. Rates are per node per
// second.
type Outcome struct {
	Subjects     int                // number of blocked members
	First, Full  []time.Duration    // time until the first, and all, healthy members marked a subject dead
	False        int                // number of times a healthy member was marked dead
	FalseHealthy int                // like False, but counting only healthy observers
	Calm         float64            // message rate before the fault
	Messages     float64            // message rate during the fault
	Bytes        float64            // byte rate during the fault
	CalmKinds    map[string]float64 // g2g message rates by type before the fault
	Kinds        map[string]float64 // g2g message rates by type during the fault
}

// A Verdict records that the member Observer marked the member Subject dead.
type Verdict struct{ Observer, Subject int }

// Found fills in o.First and o.Full from dead, which maps each verdict to its time. The observers
// argument is the number of healthy members. The before argument is a cutoff time: later verdicts
// are ignored.
func (o *Outcome) Found(dead map[Verdict]time.Duration, observers int, before time.Duration) {
	bySubject := map[int][]time.Duration{}
	for v, at := range dead {
		if at <= before {
			bySubject[v.Subject] = append(bySubject[v.Subject], at)
		}
	}
	for _, times := range bySubject { // the order does not matter, because the results are sorted below
		o.First = append(o.First, slices.Min(times))
		if len(times) == observers {
			o.Full = append(o.Full, slices.Max(times))
		}
	}
	slices.Sort(o.First)
	slices.Sort(o.Full)
}

// scenario returns the experiment in the scenario language.
func (e Experiment) scenario() string {
	end := e.Quiet + e.Lasts
	actions := fmt.Sprintf("at %s block %d for %s", e.Quiet, e.Anomalous, e.Blocked)
	if e.Between > 0 {
		actions += fmt.Sprintf(" every %s", e.Blocked+e.Between)
	}
	if e.Stall {
		actions = fmt.Sprintf("at %s stall %d", e.Quiet, e.Anomalous)
	}
	if e.Between > 0 || e.Stall {
		actions += fmt.Sprintf("\nat %s continue all", end)
	}
	return fmt.Sprintf("nodes %d\njoined\ninterval %s\nlength %s\n%s\n", e.Nodes, e.Interval, end+aftermath, actions)
}

// Play runs the experiment on a simulated g2g network. It returns an error if the parameters are
// invalid or an invariant check fails.
func (e Experiment) Play(seed uint64) (Outcome, error) {
	plans, err := Parse("experiment", e.scenario())
	if err != nil {
		return Outcome{}, err
	}
	w, err := newWorld(plans[0], seed)
	if err != nil {
		return Outcome{}, fmt.Errorf("simulate: %w", err)
	}

	// Traffic before the fault is measured in the second half of the quiet time.
	w.at(int64(e.Quiet)/2, func() { w.beginPhase("quiet") })
	end := e.Quiet + e.Lasts
	w.watch(checkInterval, end-1)
	w.run(end - 1) // just before the blocked nodes resume

	o := Outcome{Subjects: e.Anomalous}
	quietPhase, faultPhase := &w.phases[len(w.phases)-2], w.currentPhase()
	o.setRates(e, quietPhase, faultPhase)

	// Keep counting false positives during the aftermath.
	w.watch(end, w.plan.Length)
	r := w.report(seed)
	if r.Checks.Failed > 0 {
		return o, fmt.Errorf("%d checks failed: %q", r.Checks.Failed, r.Checks.Failures)
	}

	o.Found(w.episodes[0].verdicts(), e.Nodes-e.Anomalous, e.Lasts)
	o.False, o.FalseHealthy = r.False.Dead, r.False.DeadHealthy
	return o, nil
}

// watch runs the world from one time to another, and inspects it once a second.
func (w *world) watch(from, to time.Duration) {
	for at := from; at <= to; at += checkInterval {
		w.run(at)
		w.inspect()
	}
}

// verdicts returns how long each observer took to mark each failed node dead.
func (e *episode) verdicts() map[Verdict]time.Duration {
	dead := map[Verdict]time.Duration{}
	for _, h := range e.holdings {
		if !h.void && h.dead != never {
			dead[Verdict{h.holder, h.subject}] = time.Duration(h.dead - e.at)
		}
	}
	return dead
}

// setRates fills in the traffic rates from the phases before and during the fault.
func (o *Outcome) setRates(e Experiment, quiet, fault *phase) {
	quietNodeSeconds := float64(e.Nodes) * (e.Quiet / 2).Seconds()
	faultNodeSeconds := float64(e.Nodes) * e.Lasts.Seconds()
	o.Calm, o.CalmKinds = float64(quiet.messages)/quietNodeSeconds, quiet.kinds.rates(quietNodeSeconds)
	o.Messages, o.Kinds = float64(fault.messages)/faultNodeSeconds, fault.kinds.rates(faultNodeSeconds)
	o.Bytes = float64(fault.bytes) / faultNodeSeconds
}

// rates returns the messages of each type per node and second.
func (t *tally) rates(nodeSeconds float64) map[string]float64 {
	rates := make(map[string]float64, len(t))
	for i, k := range t {
		rates[kindNames[i]] = float64(k.messages) / nodeSeconds
	}
	return rates
}
