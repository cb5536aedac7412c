package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
)

// Pinned peers keep their slots in a full view, up to a limit and for a limited time.
func TestPins(t *testing.T) {
	nw, a, b := convergedPair(t)
	if !a.Whole(nw.now) {
		t.Error("Whole in a network of two nodes: got false, want true")
	}
	for i := 0; !a.view.Full(); i++ {
		a.putMember(b.fakeMember(i), view.Alive)
	}
	countPinned := func() (n int) {
		for _, e := range a.Entries() {
			if e.Pinned {
				n++
			}
		}
		return n
	}
	inUse := b.fakeMember(1000)
	// Pin three times as many members as fit, and keep renewing the pin of inUse.
	for i := range 3 * MaxPinned {
		a.step(func() {
			a.Pin(nw.now, inUse)
			a.Pin(nw.now, b.fakeMember(2000+i))
		})
	}
	if e := a.Held(inUse.ID); e == nil || !e.Pinned || countPinned() != MaxPinned || a.view.FreeSlots() != 0 || a.Held(b.ID()) == nil || a.Whole(nw.now) {
		t.Errorf("got %d pinned peers and %d free slots, want %d and 0, in a partial view that keeps b and the peer in use: %v",
			countPinned(), a.view.FreeSlots(), MaxPinned, e)
	}
	if a.Responsive(nw.now, inUse.ID) || !a.Responsive(nw.now, b.ID()) {
		t.Error("Responsive: want false for the pinned peer that never answered, and true for b")
	}
	nw.advance(PinLife + 5*time.Second)
	if countPinned() != 0 || len(a.pins) != 0 {
		t.Errorf("after PinLife: got %d pinned peers and %d pins, want none", countPinned(), len(a.pins))
	}
}

// A lookup may find an outdated record before the current one. Each new path is probed at once, but
// neither a path that was just probed nor that of an outdated record is probed again.
func TestPinProbesNewPaths(t *testing.T) {
	for name, change := range map[string]func(*view.MemberRecord){
		"moved":   func(c *view.MemberRecord) { c.Addresses = []string{"elsewhere:1"} },
		"relayed": func(c *view.MemberRecord) { c.Relays = []view.Relay{{Address: "relay:1"}} },
	} {
		nw, a, b := convergedPair(t)
		probesOnPin := func(c *view.MemberRecord) int {
			before := len(a.effects.Sends)
			a.Pin(nw.now, c)
			return len(a.effects.Sends) - before
		}
		outdated, current := b.fakeMember(1), b.fakeMember(1)
		current.Sequence++
		change(current)
		got := []int{probesOnPin(outdated), probesOnPin(outdated), probesOnPin(current), probesOnPin(current), probesOnPin(outdated)}
		if want := []int{1, 0, 1, 0, 0}; !slices.Equal(got, want) {
			t.Errorf("%s: sent %v probes, want %v", name, got, want)
		}
	}
}

// If the view holds only pinned and active peers, a new pin displaces an active peer, as long as soonActive remain.
// After that, it displaces another pin.
func TestPinDisplacesAnActivePeer(t *testing.T) {
	nw, a, b := convergedPair(t)
	// Fill the view with soonActive+1 active peers, and pinned ones in all other slots.
	for i := 0; !a.view.Full(); i++ {
		c := b.fakeMember(i)
		a.putMember(c, view.Alive)
		if len(a.active.ids) <= soonActive {
			a.activate(c.ID)
		} else {
			a.view.Get(c.ID).Pinned = true
		}
	}
	for i := range 2 {
		c := b.fakeMember(1000 + i)
		a.Pin(nw.now, c)
		if a.Held(c.ID) == nil || len(a.active.ids) != soonActive {
			t.Errorf("pin %d: got %d active peers and the entry %v, want %d and an entry",
				i, len(a.active.ids), a.Held(c.ID), soonActive)
		}
	}
}

// A pinned peer that returns from the dead displaces an active peer too, if its slot has been taken.
func TestReturningPinDisplacesAnActivePeer(t *testing.T) {
	nw, a, b := convergedPair(t)
	provider := a.putMember(b.fakeMember(1000), view.Alive)
	provider.Pinned = true
	a.declareDead(nw.now, provider)

	for i := 0; !a.view.Full(); i++ {
		e := a.putMember(b.fakeMember(i), view.Alive)
		if len(a.active.ids) <= soonActive {
			a.activate(e.ID)
		} else {
			e.Pinned = true
		}
	}

	if _, ok := a.resurrect(nw.now, provider); !ok || a.stateOf(provider.ID) != view.Alive {
		t.Errorf("the provider was not restored; the view has the entry %v", a.Held(provider.ID))
	}
}

// A relay pins the members that it relays for (its edges). However many attach, a service provider stays pinned.
func TestRelayedPeersDoNotDisplacePinnedProviders(t *testing.T) {
	nw, a, b := convergedPair(t)
	for i := 0; !a.view.Full(); i++ {
		a.putMember(b.fakeMember(i), view.Alive)
	}
	provider := b.fakeMember(1000)
	a.step(func() {
		a.Pin(nw.now, provider)
		for i := range 2 * MaxPinned {
			a.EdgeAttached(nw.now, b.fakeMember(i))
		}
		a.pinRelays(nw.now)
	})
	if e := a.Held(provider.ID); e == nil || !e.Pinned {
		t.Error("the provider is no longer pinned after the edges attached")
	}
}

// However many members a relay looks up, its edges stay pinned.
func TestLookupsDoNotDisplacePinnedEdges(t *testing.T) {
	nw, a, b := convergedPair(t)
	for i := 0; !a.view.Full(); i++ {
		a.putMember(b.fakeMember(i), view.Alive)
	}

	edge := b.fakeMember(1000)
	a.EdgeAttached(nw.now, edge)
	for i := range 2 * MaxPinned {
		a.Pin(nw.now, b.fakeMember(2000+i))
	}
	if e := a.Held(edge.ID); e == nil || !e.Pinned {
		t.Error("the edge is no longer pinned after the lookups")
	}
}

// A member that is pinned again before its next heartbeat is alive once it has answered, unless it has stalled.
func TestPinAcceptsTheHeartbeatOfATombstone(t *testing.T) {
	for age, want := range map[time.Duration]view.State{time.Second / 2: view.Alive, time.Minute: view.Unheard} {
		nw, a, b := convergedPair(t)
		a.drop(nw.now, b.ID())
		a.Pin(nw.now, b.MemberRecord())

		heartbeat := a.Held(b.ID()).Heartbeat(nw.now)
		heartbeat.Age = age
		a.Reply(nw.now, a.effects.lastSend().Call, ProbeResponse{Heartbeat: indexed(0, b.MemberRecord(), heartbeat)})
		if got := a.Held(b.ID()).State; got != want {
			t.Errorf("after an answer with the age %s: got %s, want %s", age, got, want)
		}
	}
}
