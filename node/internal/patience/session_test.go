package patience

import (
	"slices"
	"testing"
	"time"
)

// A timeline steps a session every 50 ms. Its carrier has read its last byte at time zero, and its dials take no time.
type timeline struct {
	Session
	facts  SessionFacts
	result DialResult                                   // of every dial
	events map[time.Duration]func(*timeline, time.Time) // by the time at which they happen

	probes, receipts, dials []time.Duration
	discarded, ended        time.Duration
	ending                  Ending
}

var zeroHour = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func newTimeline(caller bool) *timeline {
	carrier := Carrier{Began: zeroHour.Add(-time.Hour), LastRead: zeroHour}
	return &timeline{facts: SessionFacts{Carrier: carrier, Caller: caller, Busy: true}, result: Failed, events: map[time.Duration]func(*timeline, time.Time){}}
}

// breakAt ends the carrier at the given time.
func (l *timeline) breakAt(at time.Duration, kind Break) {
	l.events[at] = func(l *timeline, now time.Time) {
		l.facts.Detached = true
		l.facts.Break = kind
		l.facts.BrokeAt = now
	}
}

func (l *timeline) run(length time.Duration) {
	for at := time.Duration(0); at <= length; at += 50 * time.Millisecond {
		now := zeroHour.Add(at)
		if event := l.events[at]; event != nil {
			event(l, now)
		}
		step := l.Next(now, l.facts)
		l.facts.Used = false
		if step.End != Continues {
			l.ended, l.ending = at, step.End
			return
		}
		if step.Probe {
			l.probes = append(l.probes, at)
		}
		if step.Receipt {
			l.receipts = append(l.receipts, at)
			l.facts.Written++
		}
		if step.Discard {
			l.discarded, l.facts.Detached = at, true
		}
		if step.Dial {
			l.dials = append(l.dials, at)
			l.Dialed(now, l.result)
		}
	}
}

// The table of how long each end waits.
func TestSessionLimits(t *testing.T) {
	const s, soon = time.Second, 50 * time.Millisecond
	hold := func(l *timeline) { l.facts.Hold = 5 * time.Minute }
	fin := func(l *timeline) { l.breakAt(s, FIN) }
	reset := func(l *timeline) { l.breakAt(s, Reset) }
	relayed := func(l *timeline) { l.facts.Relayed = true }
	relayRuns := func(l *timeline) { l.facts.RelayRuns = true }
	idle := func(l *timeline) { l.facts.Busy = false }
	stopping := func(l *timeline) { l.facts.Stopping = true }
	refused := func(l *timeline) { l.result = Refused }
	alternative := func(l *timeline) { l.events[s+soon] = func(l *timeline, _ time.Time) { l.AlternativeAnswered() } }
	heardAt := func(times ...time.Duration) func(*timeline) {
		return func(l *timeline) {
			for _, at := range times {
				l.events[at] = func(l *timeline, now time.Time) { l.facts.PeerHeard = now }
			}
		}
	}
	anotherFIN := func(l *timeline) { l.facts.LastFIN = zeroHour.Add(s) }
	vanished := func(l *timeline) { l.facts.Path.Vanished = true }
	proxied := func(l *timeline) { l.facts.Proxied = true }
	type changes = []func(*timeline)

	for name, c := range map[string]struct {
		changes          changes
		caller, provider time.Duration
	}{
		"silence":                         {nil, Limit, Limit},
		"lost address":                    {changes{func(l *timeline) { l.breakAt(s, Lost) }, refused}, Limit, Limit},
		"hold":                            {changes{hold}, 5 * time.Minute, 5 * time.Minute},
		"hold while stopping":             {changes{hold, stopping}, Limit, Limit},
		"hold after an eviction":          {changes{hold, func(l *timeline) { l.facts.Path.Evicted = true }}, Limit, Limit},
		"hold, and the peer is back":      {changes{hold, heardAt(100*s, 140*s, 180*s)}, 5 * time.Minute, 180 * s},
		"hold, and brief visits":          {changes{hold, heardAt(100*s, 101*s, 200*s, 201*s)}, 5 * time.Minute, 5 * time.Minute},
		"FIN":                             {changes{fin, hold}, 4 * s, 4 * s},
		"FIN and refusals":                {changes{fin, refused}, s + soon, 4 * s},
		"FIN after a long silence":        {changes{func(l *timeline) { l.breakAt(31*s, FIN) }, refused}, Limit, Limit},
		"FIN from a proxy":                {changes{fin, anotherFIN, proxied, hold}, 35 * s, 35 * s},
		"FIN from a proxy, and a verdict": {changes{fin, anotherFIN, proxied, vanished}, 11 * s, 11 * s},
		"FIN from a lost relay":           {changes{fin, anotherFIN, relayed, refused, vanished}, Limit, Limit},
		"FIN from a running relay":        {changes{fin, anotherFIN, relayed, relayRuns, hold}, 11 * s, 11 * s},
		"relayed reset and another FIN":   {changes{reset, anotherFIN, relayed, relayRuns}, 11 * s, 11 * s},
		"the relay has no link":           {changes{fin, anotherFIN, relayed, func(l *timeline) { l.result = NotLinked }}, 11 * s, Limit},
		"reset":                           {changes{reset, hold}, 35 * s, 35 * s},
		"reset and a verdict":             {changes{reset, vanished}, 35 * s, 35 * s},
		"reset and refusals":              {changes{reset, refused}, 11 * s, 35 * s},
		"reset, and gossip is refused":    {changes{reset, func(l *timeline) { l.facts.Path.Refuses = true }}, 11 * s, 11 * s},
		"reset and another FIN":           {changes{reset, anotherFIN}, 11 * s, 11 * s},
		"reset and an old FIN":            {changes{reset, func(l *timeline) { l.facts.LastFIN = zeroHour.Add(-time.Minute) }}, 35 * s, 35 * s},
		"reset from a lost relay":         {changes{reset, relayed}, Limit, Limit},
		"reset from a running relay":      {changes{reset, relayed, relayRuns, vanished, hold}, 35 * s, 35 * s},
		"reset with an alternative":       {changes{reset, alternative}, s + soon, 35 * s},
		"slow dial and alternative":       {changes{reset, alternative, func(l *timeline) { l.dial.began = zeroHour }}, s + failoverTime, 35 * s},
		"no calls":                        {changes{idle, hold}, longSilence + soon, Limit},
		"no calls and a reset":            {changes{idle, reset}, s + replaceTime, 35 * s},
		"no calls while stopping":         {changes{idle, reset, stopping}, s, s},
		"undelivered":                     {changes{idle, reset, stopping, func(l *timeline) { l.facts.Undelivered = !l.facts.Caller }}, s, 35 * s},
		"the caller is removed":           {changes{reset, func(l *timeline) { l.facts.Path.Removed = true }}, s, 35 * s},
		"the peer has exited":             {changes{reset, func(l *timeline) { l.facts.Path.GoneAt = zeroHour }}, s, s},
		"it had exited earlier":           {changes{reset, func(l *timeline) { l.facts.Path.GoneAt = zeroHour.Add(-2 * time.Hour) }}, 35 * s, 35 * s},
	} {
		for caller, want := range map[bool]time.Duration{true: c.caller, false: c.provider} {
			l := newTimeline(caller)
			for _, change := range c.changes {
				change(l)
			}
			if l.events[s+soon] != nil && !caller { // only a caller tests an alternative
				delete(l.events, s+soon)
			}
			if l.run(time.Hour); l.ended != want {
				t.Errorf("%s, caller %t: ended after %s, want %s", name, caller, l.ended, want)
			}
			if !caller && len(l.dials)+len(l.probes) > 0 {
				t.Errorf("%s: the provider dialed or probed", name)
			}
		}
	}
}

// A caller does not dial for an idle connection, but does if a call begins just after the break.
func TestCallBeginsAfterTheBreak(t *testing.T) {
	const begins = time.Second + replaceTime/2
	l := newTimeline(true)
	l.facts.Busy = false
	l.breakAt(time.Second, Reset)
	l.events[begins] = func(l *timeline, _ time.Time) { l.facts.Busy = true }
	if l.run(10 * time.Second); l.ended != 0 || len(l.dials) == 0 || l.dials[0] != begins {
		t.Errorf("dialed at %v and ended after %s, want a first dial at %s and no end", l.dials, l.ended, begins)
	}
}

// A call that begins just after the break can fail over like any other.
func TestCallAfterTheBreakTestsAnAlternative(t *testing.T) {
	l := newTimeline(true)
	l.facts.Busy = false
	l.breakAt(time.Second, Reset)
	l.run(time.Second)

	l.facts.Busy = true
	if step := l.Next(zeroHour.Add(time.Second+replaceTime), l.facts); !step.TestAlternative {
		t.Errorf("got %+v, want a test of another provider", step)
	}
}

func TestAttachSuspendsTheLimit(t *testing.T) {
	l := newTimeline(false)
	l.breakAt(time.Second, FIN)
	l.events[2*time.Second] = func(l *timeline, _ time.Time) { l.facts.Attaching = true }
	l.events[15*time.Second] = func(l *timeline, _ time.Time) { l.facts.Attaching = false }
	if l.run(time.Minute); l.ended != 15*time.Second {
		t.Errorf("ended after %s, want when the attach fails at 15s", l.ended)
	}
}

// A used connection is probed after a second and replaced two seconds later. An idle one relies on gRPC's ping.
func TestSilentCarrierIsReplaced(t *testing.T) {
	for used, want := range map[bool]time.Duration{true: probeAfter + probeTime, false: Ping + probeTime} {
		l := newTimeline(true)
		l.facts.Used = used
		l.run(time.Minute)
		if late := l.dials[0] - want; late < 0 || late > 100*time.Millisecond || (len(l.probes) == 1) != used {
			t.Errorf("used %t: probed at %v and first dialed at %s, want a dial at %s", used, l.probes, l.dials[0], want)
		}
	}
}

// An idle session sends nothing of its own. One that only receives still lets the provider hear from it.
func TestWhatAWorkingCarrierSends(t *testing.T) {
	idle, receiving, chatty := newTimeline(true), newTimeline(true), newTimeline(true)
	for at := time.Duration(0); at <= 100*time.Second; at += 500 * time.Millisecond {
		use := func(l *timeline, now time.Time) { l.facts.LastRead, l.facts.Used = now, true }
		receiving.events[at] = use
		if at%(2*time.Second) == 0 {
			chatty.events[at] = func(l *timeline, now time.Time) { use(l, now); l.facts.Written++ }
		}
		if at%Ping == 0 {
			idle.events[at] = func(l *timeline, now time.Time) { l.facts.LastRead = now; l.facts.Written++ }
		}
	}
	for name, c := range map[string]struct {
		*timeline
		probes, receipts int
	}{"idle": {idle, 0, 0}, "receiving": {receiving, 0, 4}, "chatty": {chatty, 20, 0}} {
		c.run(100 * time.Second)
		if len(c.timeline.probes) > c.probes || len(c.timeline.receipts) != c.receipts || len(c.dials) > 0 {
			t.Errorf("%s: probes at %v, receipts at %v and dials at %v; want at most %d, %d and none",
				name, c.timeline.probes, c.timeline.receipts, c.dials, c.probes, c.receipts)
		}
	}
}

// A held connection discards its carrier and backs off to one dial a minute, until there is a reason to expect the peer.
func TestHeldConnectionBacksOff(t *testing.T) {
	const news = 30*time.Minute + 7*time.Second
	for name, event := range map[string]func(*timeline, time.Time){
		"a retry":      func(l *timeline, _ time.Time) { l.Retry() },
		"an answer":    func(l *timeline, now time.Time) { l.facts.Heard = now },
		"the peer's":   func(l *timeline, now time.Time) { l.facts.PeerHeard = now },
		"a suspension": func(l *timeline, now time.Time) { l.stepped = now.Add(-time.Minute) },
	} {
		l := newTimeline(true)
		l.facts.Hold = time.Hour
		l.events[news] = event
		l.run(news + time.Second)
		between := func(from, to time.Duration) int {
			return len(slices.DeleteFunc(slices.Clone(l.dials), func(at time.Duration) bool { return at < from || at >= to }))
		}
		if early, late := between(30*time.Second, Limit), between(20*time.Minute, 30*time.Minute); early != 40 || late != 10 {
			t.Errorf("%s: got %d dials in the last 40 s before the limit and %d in ten later minutes, want 40 and 10", name, early, late)
		}
		if !slices.Contains(l.dials, news) {
			t.Errorf("%s caused no dial", name)
		}
		if l.discarded.Truncate(time.Second) != Stale {
			t.Errorf("%s: the carrier was discarded after %s, want %s", name, l.discarded, Stale)
		}
	}
}

func TestOnlyOneConnectionRetriesAPeer(t *testing.T) {
	l := newTimeline(true)
	l.facts.Yields = true
	if l.run(time.Minute); len(l.dials) != 1 {
		t.Errorf("dialed at %v, want only once", l.dials)
	}
}

// A relayed connection tries for a better path only once it is in use.
func TestOnlyAUsedCarrierMoves(t *testing.T) {
	for relayed, want := range map[bool][]time.Duration{true: {10 * time.Second}, false: nil} {
		l := newTimeline(true)
		l.facts.Relayed = relayed
		l.events[time.Second] = func(l *timeline, _ time.Time) { l.Retry() }
		l.events[10*time.Second] = func(l *timeline, now time.Time) { l.facts.LastRead, l.facts.Used = now, true }
		if l.run(12 * time.Second); !slices.Equal(l.dials, want) {
			t.Errorf("relayed %t: dialed at %v, want %v", relayed, l.dials, want)
		}
	}
}

// A dial that hangs is replaced when the carrier breaks, and when there is news of the peer.
func TestHangingDialIsInterrupted(t *testing.T) {
	for name, event := range map[string]func(*timeline, time.Time){
		"break": func(l *timeline, now time.Time) { l.facts.Detached, l.facts.Break, l.facts.BrokeAt = true, FIN, now },
		"close": func(l *timeline, _ time.Time) { l.facts.Detached = true },
		"news":  func(l *timeline, _ time.Time) { l.Retry() },
	} {
		l := newTimeline(true)
		now := zeroHour.Add(25 * time.Second)
		if !l.Next(now, l.facts).Dial {
			t.Fatal("the silent carrier is not replaced")
		}

		now = now.Add(2 * time.Second)
		event(l, now)
		if !l.Next(now, l.facts).Interrupt {
			t.Errorf("%s: the dial is not interrupted", name)
		}
		l.facts.Yields = true
		if l.Dialed(now, Failed); !l.Next(now, l.facts).Dial {
			t.Errorf("%s: no dial follows at once", name)
		}
	}
}
