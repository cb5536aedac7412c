package roster

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// describe formats each change as "kind ID name address reason".
func describe(changes []Change) string {
	var lines []string
	for _, c := range changes {
		m := c.Member
		line := fmt.Sprintf("%s %d %s %s %s", c.Kind, m.ID[0], m.Name, m.Address, c.Reason)
		lines = append(lines, strings.TrimSpace(line))
	}
	return strings.Join(lines, "; ")
}

// One tracker goes through a sequence of steps. It restarts with member 9 in its journal, which never returns.
// Members 1 and 2 share the name "w".
func TestReconcile(t *testing.T) {
	member := func(id byte, address string, state Kind, tags ...string) Member {
		return Member{ID: pki.ID{id}, Name: "w", Address: address, State: state, Tags: tags}
	}
	other := Member{ID: pki.ID{9}, Name: "db", Address: "z", State: Alive}
	now := time.Unix(0, 0)
	tracker := NewTracker(Journal{other.ID: other}, func(k Kind) bool { return k != Late && k != Forgotten })
	for i, step := range []struct {
		after   time.Duration // since the previous step
		current []Member
		want    string
	}{
		{time.Hour, []Member{member(1, "a", Alive)}, "alive 1 w a"}, // RestartGrace for member 9 starts here
		{RestartGrace - 1, []Member{member(1, "a", Alive)}, ""},
		{1, []Member{member(1, "a", Alive)}, "left 9 db z missing"},
		{forgetDelay, []Member{member(1, "a", Late)}, "forgotten 9 db z left; late 1 w a"},
		{0, []Member{member(1, "a", Alive)}, "alive 1 w a recovered"},
		{0, []Member{member(1, "b", Alive)}, "left 1 w a moved; alive 1 w b moved"},
		{0, []Member{member(1, "b", Alive, "v=2")}, "tags 1 w b"},
		{0, []Member{member(1, "c", Left)}, "left 1 w b"}, // a removal carries the address that was last reported
		{forgetDelay - 1, nil, ""},                        // too early to forget member 1
		{0, []Member{member(1, "c", Alive)}, "alive 1 w c; tags 1 w c"},
		{0, []Member{member(1, "c", Alive), member(2, "d", Alive)}, "alive 2 w d"},
		{0, []Member{member(1, "c", Dead), member(2, "d", Alive)}, "dead 1 w c; alive 2 w d namesake"},
		{forgetDelay, []Member{member(2, "d", Alive)}, "forgotten 1 w c dead"},
		{0, nil, "left 2 w d missing"},
	} {
		now = now.Add(step.after)
		if got := describe(tracker.Reconcile(now, step.current)); got != step.want {
			t.Fatalf("step %d: got %q, want %q", i, got, step.want)
		}
	}
}

// lists are what several kinds of handler scripts keep.
type lists struct {
	byID      map[pki.ID]Member // mirrors every peer with its state
	byName    map[string]string // adds a name if it is absent, and deletes by name
	responses map[string]bool   // like byName, but also deletes late members
	web       map[string]bool   // like byName, but only of the members with that role
}

// apply updates each list as its script would.
func (l lists) apply(c Change) {
	m := c.Member
	// The script for the role web skips a change of roles that has web on both sides.
	if m.Roles.Has("web") && !c.Other.Has("web") {
		switch c.Kind {
		case Alive:
			if c.Reason != Recovered {
				l.web[m.Name] = true
			}
		case Dead, Left, Evicted, Forgotten:
			delete(l.web, m.Name)
		}
	}
	// The other scripts select no role, so they ignore roles.
	if c.Reason == Roles {
		return
	}
	m.Roles = pki.Roles{}
	switch c.Kind {
	case Alive:
		if l.byName[m.Name] == "" && c.Reason != Recovered {
			l.byName[m.Name] = m.Address
		}
		l.responses[m.Name] = true
	case Dead, Left, Evicted, Forgotten:
		delete(l.byName, m.Name)
		fallthrough
	case Late:
		delete(l.responses, m.Name)
	}
	m.State = c.Kind
	if c.Kind == Tags {
		m.State = l.byID[m.ID].State
	}
	l.byID[m.ID] = m
	if c.Kind == Forgotten {
		delete(l.byID, m.ID)
	}
}

// check returns an error unless every list agrees with the peers.
func (l lists) check(peers map[pki.ID]Member) error {
	addresses, responses := map[string][]string{}, map[string]bool{}
	web := map[string]bool{}
	for id, m := range peers {
		if m.State.live() && m.Roles.Has("web") {
			web[m.Name] = true
		}
		m.Roles = pki.Roles{}
		got := l.byID[id]
		if got.State != m.State || (m.State.live() && fmt.Sprint(got) != fmt.Sprint(m)) {
			return fmt.Errorf("the list by ID has %v, want %v", got, m)
		}
		if m.State.live() {
			addresses[m.Name] = append(addresses[m.Name], m.Address)
		}
		if m.State == Alive {
			responses[m.Name] = true
		}
	}
	for name, address := range l.byName {
		if !slices.Contains(addresses[name], address) {
			return fmt.Errorf("the list by name has %s at %s, want one of %v", name, address, addresses[name])
		}
	}
	if len(l.byID) != len(peers) || len(l.byName) != len(addresses) || !maps.Equal(l.responses, responses) || !maps.Equal(l.web, web) {
		return fmt.Errorf("the lists are %v, but the peers are %v", l, peers)
	}
	return nil
}

// Whatever happens to the peers, and wherever the node crashes, the lists end up equal to the peers.
func TestListsConverge(t *testing.T) {
	for seed := range uint64(1000) {
		random := rand.New(rand.NewPCG(seed, 0))
		now, peers := time.Unix(0, 0), map[pki.ID]Member{}
		l := lists{map[pki.ID]Member{}, map[string]string{}, map[string]bool{}, map[string]bool{}}
		journal, disk := Journal{}, Journal{}
		handled := func(Kind) bool { return true }
		tracker := NewTracker(journal, handled)
		reconcile := func(mayCrash bool) {
			// If mayCrash is set, one call in 20 simulates a crash: the tracker restarts from the journal on disk.
			crashes := func() bool {
				if !mayCrash || random.IntN(20) > 0 {
					return false
				}
				journal = maps.Clone(disk)
				tracker = NewTracker(journal, handled)
				return true
			}
			for _, c := range tracker.Reconcile(now, slices.Collect(maps.Values(peers))) {
				journal.Begin(c)
				disk = maps.Clone(journal)
				if crashes() {
					return
				}
				l.apply(c)
				journal.Finish(c)
				if crashes() {
					return
				}
			}
		}

		// Change or remove one of six peers at random, and reconcile after about half of the steps.
		for range 40 {
			id := pki.ID{byte(random.IntN(6))}
			pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
			m, ok := peers[id]
			if !ok {
				m = Member{ID: id, Name: pick("a", "b", "c"), Address: "1", State: Alive}
			}
			switch random.IntN(10) {
			case 8, 9:
				m.Roles, _ = pki.NewRoles(strings.Fields(pick("", "web", "db", "db web"))...)
			case 0:
				m.Name = pick("a", "b", "c")
			case 1:
				m.Address = pick("1", "2", "3")
			case 2:
				m.Tags = []string{pick("v=1", "v=2")}
			case 3, 4, 5:
				m.State = Kind(pick("alive", "alive", "late", "dead", "left", "evicted"))
			}
			peers[id] = m
			if random.IntN(8) == 0 {
				delete(peers, id)
			}
			now = now.Add(time.Duration(random.IntN(3)) * time.Second)
			if random.IntN(2) == 0 {
				reconcile(true)
			}
		}

		// A missing member needs up to three more rounds: its grace period starts, it leaves, and it is forgotten.
		for range 3 {
			now = now.Add(RestartGrace)
			reconcile(false)
		}
		if err := l.check(peers); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if len(journal) != len(peers) {
			t.Fatalf("seed %d: the journal has %d members, want %d", seed, len(journal), len(peers))
		}
	}
}
