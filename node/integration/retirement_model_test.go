package integration

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A modelServer is a permanent server of a retirementModel.
type modelServer struct {
	*testNode
	id        pki.ID
	parent    *modelServer
	laptops   []pki.Chain // those that it has admitted and not yet tried to remove
	archive   []byte      // of a signer, from before its first removal
	retired   bool
	forgotten bool // since it last ran
}

func (s *modelServer) runs() bool { return s.Node != nil }

// A confirmedRemoval has succeeded, and so must last.
type confirmedRemoval struct {
	laptop  pki.Chain
	holders []*modelServer // the other servers that held it then, one of which has confirmed it
}

// A retirementModel runs random removals, retirements and faults on real nodes. See TestRetirementModel.
type retirementModel struct {
	*testNetwork
	random   *rand.Rand
	servers  []*modelServer // the first is the root
	removals []confirmedRemoval
	trace    []string
}

// Two signers remove their laptops and are retired, while servers stop, crash, return and are forgotten, and signers
// are restored. No step waits for gossip. A removal that has succeeded survives every retirement, unless another server
// that held it was forgotten or restored.
func TestRetirementModel(t *testing.T) {
	parallel(t)
	testenv.Long(t)
	for seed := range *modelSeeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			runNetwork(t, time.Millisecond, func(nw *testNetwork) {
				m := &retirementModel{testNetwork: nw, random: rand.New(rand.NewPCG(seed, 34))}
				m.build()
				for range 8 {
					m.shuffle()
					m.act()
				}
				m.check()
			})
		})
	}
}

// build starts a root with two plain servers and a signer, which has admitted another signer.
func (m *retirementModel) build() {
	first := m.startFounder()
	root := &modelServer{testNode: first, id: first.ID()}
	m.servers = []*modelServer{root}
	add := func(parent *modelServer, req node.NominateRequest) *modelServer {
		tn := parent.admit(len(m.servers), req)
		m.servers = append(m.servers, &modelServer{testNode: tn, id: tn.ID(), parent: parent})
		m.settle()
		return m.servers[len(m.servers)-1]
	}
	add(root, node.NominateRequest{})
	add(root, node.NominateRequest{})
	upper := add(root, node.NominateRequest{MayGrant: roleSet("web")})
	lower := add(upper, node.NominateRequest{MayGrant: roleSet("web")})

	for i := range 3 {
		upper.laptops = append(upper.laptops, upper.admitLaptop(10+i))
		lower.laptops = append(lower.laptops, lower.admitLaptop(20+i))
	}
	m.settle()
	upper.archive = upper.onlineBackup()
	lower.archive = lower.onlineBackup()
}

func (m *retirementModel) note(format string, args ...any) {
	m.trace = append(m.trace, fmt.Sprintf(format, args...))
}

// shuffle chooses the servers that run: either at random, or those that did not, and so have missed the latest removals.
// Servers stop before others start, so that they cannot hand over their records.
func (m *retirementModel) shuffle() {
	var starting []*modelServer
	swap := m.random.IntN(2) == 0
	for _, s := range m.servers {
		wanted := m.random.IntN(2) == 0
		if swap {
			wanted = !s.runs()
		}
		switch {
		case s.retired:
		case wanted && !s.runs():
			starting = append(starting, s)
		case wanted || !s.runs():
		case m.random.IntN(2) == 0:
			s.crash()
		default:
			s.stop()
		}
	}
	for _, s := range starting {
		if s.archive != nil && m.random.IntN(3) == 0 {
			m.restoreSigner(s)
		}
		s.start()
		s.forgotten = false
	}

	pause := []time.Duration{0, 100 * time.Millisecond, 20 * time.Second}[m.random.IntN(3)]
	m.advance(pause)
	m.note("running for %s: %s", pause, lists.Map(lists.Filter(m.servers, (*modelServer).runs), func(s *modelServer) string { return s.name }))
}

// restoreSigner takes a stopped signer back to the time before all removals.
func (m *retirementModel) restoreSigner(s *modelServer) {
	s.restore(s.archive)
	m.note("%s is restored", s.name)
	m.removals = slices.DeleteFunc(m.removals, func(r confirmedRemoval) bool { return slices.Contains(r.holders, s) })
}

// act has each running signer remove a laptop, and tries to retire those that have removed one before.
func (m *retirementModel) act() {
	for _, s := range m.servers {
		isSigner := s.laptops != nil
		switch {
		case s.retired:
		case isSigner && len(s.laptops) < 3 && (!s.runs() || m.random.IntN(4) == 0):
			m.retire(s)
		case s.runs() && len(s.laptops) > 0:
			m.remove(s)
		case !s.runs() && !isSigner && m.random.IntN(10) == 0:
			m.forgetServer(s)
		}
	}
}

// remove has a signer evict its next laptop, or take its role.
func (m *retirementModel) remove(signer *modelServer) {
	laptop := signer.laptops[0]
	signer.laptops = signer.laptops[1:]

	var err error
	if m.random.IntN(2) == 0 {
		err = signer.Evict(m.t.Context(), laptop.Subject().ID(), "")
	} else {
		err = signer.SetRoles(m.t.Context(), node.Grant{Peer: laptop.Subject().ID()})
	}
	m.note("%s removes %s: %v", signer.name, laptop.Subject().ID().Short(), err)
	if !m.succeeded(err) {
		return
	}

	holders := lists.Filter(m.servers, func(s *modelServer) bool { return s != signer && s.runs() && !s.grantsWeb(laptop) })
	if len(holders) == 0 {
		m.t.Errorf("a removal by %s succeeded, but no other server holds it", signer.name)
	}
	m.removals = append(m.removals, confirmedRemoval{laptop, holders})
}

// retire has the nearest running ancestor of a signer retire it, if there is one.
func (m *retirementModel) retire(signer *modelServer) {
	operator := signer.parent
	for operator != nil && !operator.runs() {
		operator = operator.parent
	}
	if operator == nil {
		return
	}

	err := operatorAt{testNode: operator.testNode}.retire(signer.id)
	m.note("%s retires %s: %v", operator.name, signer.name, err)
	if !m.succeeded(err) && !operator.hasRevocation(signer.id) {
		return
	}
	signer.retired = true
	signer.kill()
	m.removals = slices.DeleteFunc(m.removals, func(r confirmedRemoval) bool {
		return slices.ContainsFunc(r.holders, func(s *modelServer) bool { return s.forgotten })
	})
}

// forgetServer has a running server ask the network to forget a stopped one.
func (m *retirementModel) forgetServer(s *modelServer) {
	if operator := lists.Find(m.servers, (*modelServer).runs); operator != nil {
		_, err := operator.parts.Queries.Forget(m.t.Context(), []pki.ID{s.id})
		m.note("%s forgets %s: %v", operator.name, s.name, err)
		s.forgotten = true
	}
}

// succeeded reports whether err is nil. The only acceptable failure is that servers do not answer.
func (m *retirementModel) succeeded(err error) bool {
	if err != nil && !errors.Is(err, node.ErrUnreachable) {
		m.t.Errorf("got %v, want success or ErrUnreachable", err)
	}
	return err == nil
}

// check starts the servers that are not retired, and verifies that each enforces every removal.
func (m *retirementModel) check() {
	remaining := lists.Filter(m.servers, func(s *modelServer) bool { return !s.retired })
	for _, s := range remaining {
		if !s.runs() {
			s.start()
		}
	}
	m.advance(time.Minute)

	for _, r := range m.removals {
		for _, s := range remaining {
			if s.grantsWeb(r.laptop) {
				m.t.Errorf("the removal of %s is undone on %s", r.laptop.Subject().ID().Short(), s.name)
			}
		}
	}
	if m.t.Failed() {
		m.t.Log(strings.Join(m.trace, "\n"))
	}
}
