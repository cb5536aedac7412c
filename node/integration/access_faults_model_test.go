package integration

import (
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// modelFaults apply a removal while something goes wrong. They leave every node running.
var modelFaults = map[string]func(*removalModel, modelRemoval){
	"none":                 (*removalModel).withoutFault,
	"crash after a report": (*removalModel).crashAfterReport,
	"crash at any time":    (*removalModel).crashAnyTime,
	"restore":              (*removalModel).restoreOlder,
	"suspension":           (*removalModel).suspend,
	"restart":              (*removalModel).restart,
	"outage":               (*removalModel).outage,
	"detachment":           (*removalModel).detach,
	"sleep":                (*removalModel).sleep,
}

// withoutFault applies a removal, and checks that a random member enforces it as soon as it has reported it.
func (m *removalModel) withoutFault(r modelRemoval) {
	if r.alone {
		r.apply()
		return
	}
	x := m.pick((*removalMember).isMember, r.victims...)
	m.checkRefused("after "+m.applyUntilReported(r, x), x)
}

// applyUntilReported applies a removal, and returns as soon as x has reported it. It returns how x did so.
func (m *removalModel) applyUntilReported(r modelRemoval, x *removalMember) (how string) {
	victim := r.victims[0]
	lastEventSeq := x.parts.Events.Ring.Latest()
	pollListing := m.random.IntN(2) == 0 // otherwise, only an event counts during the first 10 s
	r.apply()
	if x == m.first {
		return "its command"
	}
	kind := gossip.KindRoles
	if r.evicts {
		kind = gossip.KindEvicted
	}
	pollListing = pollListing || x.peer(victim.id) == nil // x has no events about a member outside its view
	for began := time.Now(); time.Since(began) < time.Minute; m.advance(20*time.Millisecond + time.Since(began)/10) {
		if slices.ContainsFunc(x.parts.Events.Ring.Since(0, time.Now()), func(e core.LoggedEvent) bool {
			return e.Seq > lastEventSeq && e.Kind == kind && e.Peer == victim.id
		}) {
			return "its event"
		}
		if (pollListing || time.Since(began) > 10*time.Second) && m.listsRemoval(x, victim) {
			return "its listing"
		}
	}
	m.t.Fatalf("%s does not report the removal of %s", x, victim)
	return ""
}

// listsRemoval reports whether the listings of x show the victim as evicted or without the role.
func (m *removalModel) listsRemoval(x, victim *removalMember) bool {
	if victim.evicted {
		audit := testutil.Must(x.parts.Evictor.Audit(m.t.Context(), false))
		return slices.ContainsFunc(audit.Verdicts, func(v access.Verdict) bool { return v.Node == victim.id && v.Out })
	}
	found := testutil.Must(x.parts.Evictor.Admissions(m.t.Context(), victim.id.String())).Members
	return len(found) == 1 && found[0].Roles.Roles.IsZero()
}

// crashAfterReport crashes a node with a slow disk as soon as the node has reported the removal. After its restart, the
// node reaches only the victims, which have not heard of the removal, so it must refuse them from what it has saved.
func (m *removalModel) crashAfterReport(r modelRemoval) {
	x := m.pick((*removalMember).isMember, r.victims...)
	m.advance(6 * time.Second)
	m.first.newToken(podToken(modelRole)) // a node may put off writing a table that it has just written
	m.advance(time.Second)
	m.isolate(r.victims...)
	x.slowDisk(100 * time.Millisecond)
	how := m.applyUntilReported(r, x)
	x.crash()
	m.note("%s crashes after %s", x, how)
	m.isolate(append(r.victims, x)...)
	x.start()
	m.advance(12 * time.Second) // longer than a restarted node waits for the grants of its peers
	m.checkRefused("after "+how+" and a crash", x)
}

// crashAnyTime crashes some nodes while the removal spreads and is being written.
func (m *removalModel) crashAnyTime(r modelRemoval) {
	var crashing []*removalMember
	for range 1 + m.random.IntN(3) {
		x := m.pick(func(*removalMember) bool { return true }, crashing...)
		x.slowDisk(20 * time.Millisecond)
		crashing = append(crashing, x)
	}
	r.apply()
	for _, x := range crashing {
		// Wait up to 255 ms, with a bias toward short delays.
		m.advance(time.Duration(m.random.IntN(1<<m.random.IntN(9))) * time.Millisecond)
		m.note("%s crashes", x)
		x.crash()
	}
	for _, x := range crashing {
		x.start()
	}
}

// restoreOlder restores a node from a backup that lacks the removal. The node then reaches only one member, which knows
// of the removal, and must learn of it from that member.
func (m *removalModel) restoreOlder(r modelRemoval) {
	x := m.pick(isLiveServer, r.victims...)
	informed := m.pick((*removalMember).isMember, append(r.victims, x)...)
	if informed == nil {
		m.withoutFault(r)
		return
	}
	if m.delegate != nil && m.random.IntN(3) == 0 {
		x, informed = informed, x // so that the restored node is sometimes a client
	}
	m.advance(6 * time.Second) // the backup has the addresses of its peers
	archive := x.onlineBackup()
	m.isolate(r.victims...)
	r.apply()
	m.converge(r.victims...)
	m.note("%s is restored, and reaches only %s", x, informed)
	x.crash()
	m.isolate(x, informed)
	x.restore(archive)
	x.start()
	m.eventually(2*time.Minute, func() string {
		if problem := m.disagreement(x); problem != "" {
			return fmt.Sprintf("although it reaches %s, the restored %s", informed, problem)
		}
		return ""
	})

	// Let the victims reach the restored node.
	m.isolate(append(r.victims, x, informed)...)
	m.advance(5 * time.Second)
	m.checkRefused("after a restore", x)
}

// suspend freezes or cuts off a node while the role moves from the victim to an heir, and both of them broadcast. When
// the node resumes, it must run the heir's broadcast and not the victim's.
func (m *removalModel) suspend(r modelRemoval) {
	heir := m.pick(func(x *removalMember) bool { return x.isMember() && m.isOrdinary(x) }, r.victims...)
	x := m.pick((*removalMember).isMember, append(r.victims, m.first, heir)...)
	if heir == nil || x == nil {
		m.withoutFault(r)
		return
	}
	m.setRole(m.first, heir, false)
	m.converge()
	resume := func() { m.reconnect(x) }
	frozen := m.random.IntN(2) == 0
	if frozen {
		resume = m.freeze(x.testNode)
		defer resume()
	} else {
		m.isolate(x)
	}
	m.note("%s is suspended; frozen: %t", x, frozen)
	m.advance([]time.Duration{time.Second, 15 * time.Second, 90 * time.Second}[m.random.IntN(3)])
	m.padGrants()
	r.apply()
	m.give(heir)
	m.converge(x)
	if r.evicts { // the victims lack the revocation record, so x could not learn of it if they reached x first
		m.isolate(r.victims...)
	}
	byFormer, byHeir := m.broadcast(r.victims[0]), m.broadcast(heir)
	m.advance(2 * time.Second)
	m.note("%s resumes", x)
	if !frozen && m.random.IntN(2) == 0 { // a client's broadcast must not overtake the records that it offers
		m.note("at first, it reaches only %s", heir)
		m.isolate(x, heir)
		m.advance(8 * time.Second)
		m.reconnect(heir)
	}
	resume()
	m.converge()
	m.eventually(time.Minute, func() string {
		if ranFormer, ranHeir := m.hasRun(x, byFormer), m.hasRun(x, byHeir); ranFormer || !ranHeir {
			return fmt.Sprintf("the resumed %s ran the broadcast of the former holder: %t, of the new one: %t", x, ranFormer, ranHeir)
		}
		return ""
	})
}

// outage applies a removal while the victims are silent and have been declared dead. Patient callers have kept their
// sessions until then. Each member must end its sessions with the victims when it learns of the removal, before the
// victims return.
func (m *removalModel) outage(r modelRemoval) {
	endOutage := m.silence(r.victims...)
	defer endOutage()
	m.advance(time.Duration(5+m.random.IntN(10)) * time.Second)
	r.apply()
	m.converge(r.victims...)
	for _, s := range m.sessions {
		if slices.Contains(r.victims, s.to) && !s.hasEnded() {
			m.t.Fatalf("%s keeps its session with the silent %s", s.from, s.to)
		}
	}
	m.note("the outage ends")
	endOutage()
	m.checkRefused("after an outage", lists.Filter(m.members, (*removalMember).holds)...)
}

// detach applies a removal while the victims have lost their sockets, so that the sessions of patient callers wait for new
// ones. The victims have not heard of the removal when they return.
func (m *removalModel) detach(r modelRemoval) {
	m.isolate(r.victims...)
	m.advance(time.Duration(1+m.random.IntN(10)) * time.Second)
	r.apply()
	m.converge(r.victims...)

	holders := lists.Filter(m.members, (*removalMember).holds)
	for _, x := range holders {
		for _, w := range x.adminSnapshot().Waiting {
			if slices.ContainsFunc(r.victims, func(victim *removalMember) bool { return victim.id == w.Peer && !victim.holds() }) {
				m.t.Fatalf("%s keeps its sessions with the detached %s", x, w.Name)
			}
		}
	}
	m.note("the victims return")
	m.reconnect(r.victims...)
	m.checkRefused("after a detachment", holders...)
}

// sleep applies a removal while one end of the victims' sessions is asleep and loses its sockets. When it wakes, it
// reaches only the victims at first, and must not resume their sessions before it has caught up.
func (m *removalModel) sleep(r modelRemoval) {
	hasSession := func(x *removalMember) bool {
		return slices.ContainsFunc(m.sessions, func(s modelSession) bool { return s.from == x || s.to == x })
	}
	x := m.pick(hasSession, append(r.victims, m.first)...)
	if x == nil || !m.first.isMember() || (x.isServer() && len(lists.Filter(m.members, isLiveServer)) < 3) {
		m.detach(r)
		return
	}

	wake := m.freeze(x.testNode)
	defer wake()
	m.isolate(x)
	m.isolate(r.victims...)
	m.note("%s sleeps", x)
	m.advance(8 * time.Second)
	r.apply()
	m.converge(append(r.victims, x)...)

	m.note("%s wakes", x)
	m.isolate(append(r.victims, x)...)
	wake()
	m.advance(2 * time.Second)
	for _, s := range m.sessions {
		removed := !s.from.holds() || !s.to.holds()
		if (s.from == x || s.to == x) && removed && s.carriesData() {
			m.t.Fatalf("before %s has caught up, the session from %s to %s carries data", x, s.from, s.to)
		}
	}
}

// padGrants signs more grants than one pull returns, so that fetching them takes longer than a broadcast.
func (m *removalModel) padGrants() {
	// Sixteen role names of 32 bytes make each grant large.
	var names []string
	for i := range 16 {
		names = append(names, fmt.Sprintf("role-%027d", i))
	}
	testutil.NoError(m.t, m.first.parts.Loop.Durably(m.t.Context(), m.first.parts.Loop.Do, func(now time.Time, machine *gossip.Machine) error {
		grants := make([]pki.Grant, 100)
		for i := range grants {
			grants[i] = pki.Grant{Token: pki.TokenID{1, byte(i)}, Version: pki.Revocation{}.Next(now), Roles: roleSet(names...), MayGrant: roleSet(names...)}
		}
		return machine.SignGrants(now, grants...)
	}))
}

// restart restarts a server after or during a removal, and checks that the server soon has its roles synchronized.
// Victims of an eviction stop beforehand, and the server must not wait for them.
func (m *removalModel) restart(r modelRemoval) {
	x := m.pick(isLiveServer, r.victims...)
	m.closeSessions() // or a graceful stop waits for them
	if r.evicts {
		for _, victim := range r.victims {
			victim.stop()
		}
	}
	m.advance(2 * time.Second)
	// Half of the time, the server misses the removal. The first member must keep running to apply it.
	if m.random.IntN(2) == 0 && x != m.first {
		x.stop()
	}
	r.apply()
	m.advance(2 * time.Second)
	x.stop()
	x.start()
	m.note("%s has restarted", x)
	m.eventually(7*time.Second, func() string { // less than the 10 s after which a node stops waiting for its peers
		if !x.parts.Self.RolesSynchronized() {
			return fmt.Sprintf("the restarted %s denies role holders, although every member is running", x)
		}
		return ""
	})
	for _, victim := range r.victims {
		if victim.Node == nil {
			victim.start()
		}
	}
}
