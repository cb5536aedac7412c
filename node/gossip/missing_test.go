package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/admissions"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// pastListing is long enough for a view to drop a dead or left peer.
const pastListing = view.Forget + time.Minute

func (w *world) split(side []*actor) {
	w.cut = func(a, b *actor) bool { return slices.Contains(side, a) != slices.Contains(side, b) }
}

func (a *actor) stop() {
	a.do(func() { a.Leave(a.w.now) })
	a.w.run(time.Second)
	a.kill()
}

// expectMissing checks that each observer reports exactly the given members as missing.
func expectMissing(t *testing.T, when string, observers, missing []*actor) {
	t.Helper()
	var want []string
	for _, a := range missing {
		want = append(want, a.name)
	}
	slices.Sort(want)
	for _, a := range observers {
		var got []string
		for _, m := range a.Snapshot(a.w.now).Missing {
			got = append(got, m.Name)
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("%s: %s misses %q, want %q", when, a.name, got, want)
		}
	}
}

// Both sides of a random split miss each other for as long as it lasts, whatever happens to a node.
func TestPartitionStaysVisible(t *testing.T) {
	for seed := range uint64(4) {
		w := settled(t, seed, 6+int(seed%2), 10*time.Second)
		nodes := slices.Clone(w.nodes)
		w.r.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		near, far := nodes[:3], nodes[3:]
		a, backup := near[0], clone(near[0].disk)
		silent := near
		if seed%4 == 0 {
			a.stop() // it does not witness the split
			silent = near[1:]
		}
		w.split(near)
		w.run(pastListing)
		switch seed % 4 {
		case 1:
			a.stop()
		case 2:
			a.kill()
		case 3:
			a.kill()
			a.disk.Admissions = backup.Admissions
		}
		a.start()
		if seed%4 == 1 || seed%4 == 2 {
			expectMissing(t, "at the start", near[:1], far)
		}
		w.run(pastListing)
		expectMissing(t, "during the split", near, far)
		expectMissing(t, "during the split", far, silent)

		far[0].stop() // the near side cannot see these leave
		far[1].stop()
		w.run(pastListing)
		w.split(nil)
		w.run(2 * time.Minute)
		expectMissing(t, "after the split", slices.Concat(near, far[2:]), nil)
	}
}

// Nodes that crash before they can judge their peers still miss those that do not come back.
func TestCrashDoesNotHideAnOutage(t *testing.T) {
	for _, downtime := range []time.Duration{0, pastListing} {
		w := settled(t, 1, 5, 10*time.Second)
		for _, a := range w.nodes {
			a.kill()
		}
		w.run(downtime)
		back, gone := w.nodes[:2], w.nodes[2:]
		for _, a := range back {
			a.start()
		}
		w.run(time.Minute)
		expectMissing(t, "after the restart", back, gone)
		for _, a := range gone {
			a.start()
		}
		w.run(time.Minute)
		expectMissing(t, "after all have returned", w.nodes, nil)
	}
}

func TestOrdinaryAbsencesAreNotMissed(t *testing.T) {
	for name, story := range map[string]func(w *world, a *actor, gone []*actor){
		"scaled down": func(_ *world, _ *actor, gone []*actor) {
			for _, b := range gone {
				b.stop()
			}
		},
		"scaled down while the node was stopped": func(w *world, a *actor, gone []*actor) {
			a.stop()
			for _, b := range gone {
				b.stop()
			}
			w.run(pastListing)
			a.start()
		},
		"scaled down after the node crashed": func(w *world, a *actor, gone []*actor) {
			w.run(time.Minute)
			a.kill()
			for _, b := range gone {
				b.stop()
			}
			w.run(pastListing)
			a.start()
		},
		"stopped entirely, and restarted in part": func(w *world, _ *actor, _ []*actor) {
			w.run(time.Minute)
			for _, b := range w.nodes {
				b.stop()
			}
			for _, b := range w.nodes[:3] {
				b.start()
			}
		},
		"failed one by one while the node was cut off": func(w *world, a *actor, gone []*actor) {
			w.split([]*actor{a})
			for _, b := range gone {
				w.run(time.Minute)
				b.kill()
			}
			w.run(pastListing)
			w.split(nil)
		},
		"clients failed together": func(w *world, a *actor, _ []*actor) {
			for _, name := range []string{"c1", "c2", "c3"} {
				c := w.add(name, a, pki.Client)
				c.do(func() { c.Introduce(w.now, a.ID(), []*view.Contact{a.Contact()}) })
			}
			w.run(10 * time.Second)
			for _, c := range w.nodes[6:] {
				c.kill()
			}
		},
		"forgotten after a restart, while another node was stopped": func(w *world, a *actor, gone []*actor) {
			for _, b := range gone {
				b.kill()
			}
			w.run(pastListing)
			a.stop()
			for _, b := range w.nodes[1:3] {
				b.stop()
				b.start()
				for _, g := range gone {
					b.do(func() {
						if !testutil.Must(b.Forget(w.now, g.identity.ID(), b.ID(), pki.Server)) {
							t.Errorf("%s did not forget %s", b.name, g.name)
						}
					})
				}
			}
			a.start()
		},
		"evicted": func(w *world, a *actor, gone []*actor) {
			for _, b := range gone {
				b.kill()
			}
			w.run(time.Minute)
			for _, b := range gone {
				a.rules(RuleRequest{Peer: b.identity.ID()})
			}
		},
	} {
		w := settled(t, 1, 6, 10*time.Second)
		story(w, w.nodes[0], w.nodes[3:6])
		w.run(time.Minute)
		expectMissing(t, name, w.nodes[:3], nil)
	}
}

func TestAbsencesAreChecked(t *testing.T) {
	w := settled(t, 1, 6, 10*time.Second)
	a, liar, gone := w.nodes[0], w.nodes[1], w.nodes[4:]
	for _, b := range gone {
		b.kill()
	}
	w.run(pastListing)
	if _, err := a.Forget(w.now, gone[0].identity.ID(), nobody(1), pki.Client); err == nil {
		t.Error("a client made the node forget a missing member")
	}
	var lies []admissions.Report
	for _, b := range w.nodes {
		absence := admissions.Absence{Silent: true, Since: w.now.AddDate(1, 0, 0).UnixMilli()}
		lies = append(lies, admissions.Report{ID: b.identity.ID(), Absence: absence})
	}
	a.do(func() { a.Receive(w.now, liar.ID(), PushRequest{Absences: lies}) })
	expectMissing(t, "after a report of running members", w.nodes[:1], gone)
	if since := a.missing(w.now)[0].Since; since.After(w.now) {
		t.Errorf("a member is missing since %s, which is in the future", since)
	}
	for i := range view.MaxServers {
		a.hold(a.invented(i), view.Alive)
	}
	expectMissing(t, "with a full view", w.nodes[:1], nil)
}
