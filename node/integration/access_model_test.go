package integration

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

var modelSeeds = flag.Uint64("model-seeds", 4, "number of random networks in each model test")

// A modelMember is a node of TestAccessModel, with the credentials that outlive its process.
type modelMember struct {
	*testNode
	modelLists
	id      pki.ID
	chain   pki.Chain
	stolen  *pki.Certificate // a certificate with its key, for calls in the member's name
	backup  string           // a copy of its data directory from its first stop; empty before that
	running bool
}

// An accessModel runs random operations on real nodes and predicts who has access. See TestAccessModel.
type accessModel struct {
	*testNetwork
	backend   *backend
	random    *rand.Rand
	members   []*modelMember // the first is never evicted, stopped or restored
	tokens    []string       // the standing tokens
	newcomers []pki.Chain    // for each standing token, the chain of a node that no member has seen
	trace     []string
	grants    map[grantKey]modelGrant

	// These are set for an old network, which has several roots and tables that are nearly full.
	founder    *pki.Identity
	tableLimit int
}

// Real nodes, some behind NAT, are admitted, stopped, forgotten, renamed, allowed, evicted, kept, vouched
// for, restarted, restored and admitted again in random order, while they gain and lose a role and replace
// their tokens. Whenever the network has settled:
//
//   - every node refuses the members listed as evicted;
//   - no member outside a preview has lost access, and no eviction has given or extended access;
//   - an eviction has named the members that were not there to learn of it;
//   - a call to a rule succeeds exactly if its list names the caller, and the caller was not reported as
//     evicted or has been allowed again, or if it names a role that the caller holds;
//   - every node sees the roles that follow from the reported grants, and no eviction has given one;
//   - a name finds every member that ever had it.
//
// With an odd seed, the founder key adds roots and signs some changes, and the tables fill up.
//
// The subtests named "removals" do not wait for the network to settle; see removalModel.
func TestAccessModel(t *testing.T) {
	parallel(t)
	testenv.Long(t)
	seeds := *modelSeeds
	removalSeeds := max(3*seeds, uint64(len(modelOpenings)))
	if testenv.Race {
		seeds, removalSeeds = 1, 3
	}
	for seed := range removalSeeds {
		t.Run(fmt.Sprint("removals ", seed), func(t *testing.T) {
			t.Parallel()
			runNetwork(t, time.Millisecond, func(nw *testNetwork) { runRemovalModel(nw, seed) })
		})
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			runNetwork(t, time.Millisecond, func(nw *testNetwork) {
				m := &accessModel{testNetwork: nw, backend: nw.backend(), random: rand.New(rand.NewPCG(seed, 33)), grants: map[grantKey]modelGrant{}}
				m.tableLimit = int(seed%2) * smallTable
				m.enroll(nw.startFounder(m.withRules))
				if m.tableLimit != 0 {
					m.age()
				}
				for step := 0; step < 48 && !t.Failed(); step++ {
					m.step(step)
				}
				if t.Failed() {
					t.Log(strings.Join(m.trace, "\n"))
				}
				for _, x := range m.choices(isRunning) {
					x.stop()
				}
				m.backend.close()
			})
		})
	}
}

// age makes the network look old: the first member fills half of each record table, and a second root fills the rest and
// is then evicted with the founder key.
func (m *accessModel) age() {
	first := m.members[0]
	m.founder = first.founderKey()
	first.fillTables(smallTable / 2)
	retired := m.joinRoot(100, m.founder, first.testNode, m.withRules)
	m.advance(5 * time.Second)
	retired.fillTables(smallTable)
	req := members.RevocationRequest{RevocationRequest: gossip.RevocationRequest{Peer: retired.ID()}}
	retired.stop()
	testutil.Must(operatorAt{first.testNode, m.founder}.rule(context.Background(), req))
}

// at returns an operator on x. In a network with the founder key, a third of the calls instead return an operator who
// uses that key on the first member.
func (m *accessModel) at(x *modelMember) operatorAt {
	if m.founder == nil || m.random.IntN(3) > 0 {
		return operatorAt{testNode: x.testNode}
	}
	m.note("with the founder key:")
	return operatorAt{m.members[0].testNode, m.founder}
}

// issue returns a new token, unless a table is full or the founder key has narrowed the issuer.
func (m *accessModel) issue(issuer *modelMember, req node.NominateRequest) (token pki.Token, ok bool) {
	token, _, err := issuer.Nominate(context.Background(), req)
	narrowed := m.founder != nil && errors.Is(err, gossip.ErrNotAbove)
	if !m.isFull(err) && !narrowed {
		testutil.NoError(m.t, err)
	}
	return token, err == nil
}

// isFull reports whether err is a full table in a network whose tables are meant to fill up.
func (m *accessModel) isFull(err error) bool {
	return m.tableLimit != 0 && errors.Is(err, records.ErrFull)
}

// forgetsSoon configures a node to forget dead peers after a minute.
func forgetsSoon(tn *testNode) { tn.cfg.Dead.Keep = time.Minute }

func isRunning(x *modelMember) bool { return x.running }

// note adds a line to the trace, which is logged if the test fails.
func (m *accessModel) note(format string, args ...any) {
	m.trace = append(m.trace, fmt.Sprintf(format, args...))
}

// enroll adds a node that has joined to the model. Every second member, if it is a server, allows the holders of the
// role.
func (m *accessModel) enroll(tn *testNode) {
	m.members = append(m.members, &modelMember{
		testNode: tn, id: tn.ID(), chain: tn.parts.Self.Member().Chain(), stolen: tn.parts.Self.Certificate(), running: true,
		modelLists: modelLists{entries: map[*modelMember]string{}, again: map[*modelMember]bool{}, names: []string{tn.name}},
	})
	if x := m.members[len(m.members)-1]; len(m.members)%2 == 1 && x.chain.Mode() == pki.Server {
		x.namesRole = true
		m.applyList(x)
	}
}

// choices returns the members for which ok is true.
func (m *accessModel) choices(ok func(*modelMember) bool) []*modelMember {
	return slices.DeleteFunc(slices.Clone(m.members), func(x *modelMember) bool { return !ok(x) })
}

// pick returns a random member for which ok is true, or nil.
func (m *accessModel) pick(ok func(*modelMember) bool) *modelMember {
	list := m.choices(ok)
	if len(list) == 0 {
		return nil
	}
	return list[m.random.IntN(len(list))]
}

// verify checks a chain against the first member's revocation records. It returns when the chain's access ends, and
// whether it has access.
func (m *accessModel) verify(c pki.Chain) (ends int64, ok bool) {
	ends, err := m.members[0].parts.Self.Trust().Revocations.Judge(c)
	return ends, err == nil
}

// isActive reports whether x is running and has access.
func (m *accessModel) isActive(x *modelMember) bool {
	_, ok := m.verify(x.chain)
	return ok && x.running
}

// step performs one random operation, waits for the network to settle, and checks the invariants. The first steps
// always admit members and fill allow lists.
func (m *accessModel) step(step int) {
	other := m.pick(func(x *modelMember) bool { return x != m.members[0] })
	switch roll := m.random.IntN(23); {
	// The ranges of roll weight the operations.
	case step < 6 || roll < 2:
		m.admit()
	case step < 12:
		for range 3 {
			m.editList(m.pick(func(*modelMember) bool { return true }))
		}
	case roll >= 20:
		m.rejoin()
	case roll >= 17:
		m.editList(cmp.Or(m.pick(func(x *modelMember) bool { return x.reported }), other))
	case roll == 16:
		m.rename()
	case roll < 7:
		m.disturb(other)
	case roll == 7:
		m.note("the stopped nodes are forgotten")
		m.members[0].kill()
		m.members[0].start()
		m.advance(90 * time.Second)
	default:
		m.change(other)
	}
	m.settleDown()
	if step >= 4 && m.random.IntN(2) == 0 {
		m.changeRoles()
		m.settleDown()
	}
	m.checkRoles()
	m.checkListing()
	if step >= 11 {
		m.checkLists()
		m.checkNames()
	}
}

// admit joins a new member through a random issuer that is not behind NAT. In a network with the founder key, every
// fourth member joins as a root.
func (m *accessModel) admit() {
	issuer := m.pick(func(x *modelMember) bool {
		return m.isActive(x) && x.chain.MayNominate() && len(x.cfg.Gossip.Advertise) == 0
	})
	if m.founder != nil && len(m.members)%4 == 1 {
		m.enroll(m.joinRoot(len(m.members), m.founder, issuer.testNode, m.withRules))
		m.note("%s joins as a root", m.members[len(m.members)-1].name)
		return
	}
	req := node.NominateRequest{Mode: pki.Server, Life: 24 * time.Hour, Standing: m.random.IntN(3) == 0}
	if m.random.IntN(5) == 0 {
		req.Mode = pki.Client
	}
	token, issued := m.issue(issuer, req)
	if !issued {
		return
	}
	if text := token.Reveal(); req.Standing {
		chain := testutil.Must(token.Admit(issuer.parts.Self.Member().Genesis, testutil.Identity("newcomer").Key(), time.Now()))
		m.tokens, m.newcomers = append(m.tokens, text), append(m.newcomers, chain)
	} else if i := m.random.IntN(2*len(m.tokens) + 1); i < len(m.tokens) {
		// Use an earlier standing token instead, if it still admits nodes.
		if _, ok := m.verify(m.newcomers[i]); ok {
			token = parsed(m.t, m.tokens[i])
		}
	}
	joined, err := m.joinWithToken(len(m.members), token.Reveal(), issuer.testNode, m.withRules, func(tn *testNode) {
		if token.Mode == pki.Server && m.random.IntN(4) == 0 {
			behindNAT(tn)
		}
	})
	testutil.NoError(m.t, err)
	m.enroll(joined)
	m.note("%s joins at %s in %s mode with token %s (standing: %t)", joined.name, issuer.name, token.Mode, token.ID(),
		token.Standing())
}

// disturb stops or kills x if it is running. Otherwise it starts x, half of the time from the backup that was taken at
// its first stop.
func (m *accessModel) disturb(x *modelMember) {
	restore := !x.running && m.random.IntN(2) == 0
	m.note("%s: running %t, restored %t", x.name, !x.running, restore)
	switch {
	case x.running && m.random.IntN(2) == 0:
		x.stop()
	case x.running:
		x.kill()
	case restore:
		x.dir = copyDataDir(m.t, x.backup)
		fallthrough
	default:
		x.start()
	}
	x.running = !x.running
	if x.backup == "" {
		x.backup = copyDataDir(m.t, x.dir)
	}
}

// settleDown waits until the running members hold the same revocation records and grants, and list each other.
func (m *accessModel) settleDown() {
	m.advance(3 * time.Second)
	root := m.members[0]
	var unsettled []*modelMember
	for range 120 {
		unsettled = m.choices(func(x *modelMember) bool {
			if x == root || !m.isActive(x) {
				return false
			}
			s := x.gossipSnapshot()
			// A member is unsettled if it is cut off, if its records differ from the root's, if it is behind NAT without
			// a relay, or if it is a server and it and the root do not see each other alive.
			return s.Evicted != "" || s.Isolated || fmt.Sprint(s.Revocations) != fmt.Sprint(root.gossipSnapshot().Revocations) ||
				!s.RolesSynchronized || x.grantsHash() != root.grantsHash() ||
				len(x.cfg.Gossip.Advertise) > 0 && len(x.parts.Self.MemberRecord().Relays) == 0 ||
				x.chain.Mode() == pki.Server && (!seesAlive(root.testNode, x.testNode) || !seesAlive(x.testNode, root.testNode))
		})
		if len(unsettled) == 0 {
			return
		}
		m.advance(time.Second)
	}
	for _, x := range unsettled {
		s := x.gossipSnapshot()
		m.t.Errorf("%s did not converge: evicted %q, isolated %t, %d revocation records",
			x.name, s.Evicted, s.Isolated, len(s.Revocations))
	}
}

// randomRequest returns a request that evicts the target, revokes its token, or vouches for it.
func (m *accessModel) randomRequest(target *modelMember) gossip.RevocationRequest {
	req := gossip.RevocationRequest{Peer: target.id, KeepOthers: m.random.IntN(2) == 0}
	token, _ := target.chain.Token(target.chain.Depth() - 1)
	// A target without access usually gets a vouch.
	if _, ok := m.verify(target.chain); !ok && m.random.IntN(4) > 0 {
		return gossip.RevocationRequest{Peer: target.id, Vouch: true}
	}
	if m.random.IntN(3) == 0 && !token.IsZero() {
		req.Peer, req.Token = pki.ID{}, token.String()
	}
	return req
}

// change previews and applies a random eviction or vouch for target. It checks that the request had its effect, changed
// only the access of members in the preview, and gave no access or role that it should not.
func (m *accessModel) change(target *modelMember) {
	req := m.randomRequest(target)
	// Most operators have authority over the target, and a few do not.
	operator := m.pick(func(x *modelMember) bool {
		_, ancestor := target.chain.Place(x.id)
		return m.isActive(x) && (x == m.members[0] || x != target && (ancestor || m.random.IntN(6) == 0))
	})
	chains := slices.Clone(m.newcomers)
	for _, x := range m.members {
		chains = append(chains, x.chain)
	}
	recordsBefore := m.members[0].parts.Self.Trust().Revocations
	withoutRole := m.choices(func(x *modelMember) bool { return !m.holds(x) })
	rule := m.at(operator).rule
	preview, err := rule(context.Background(), members.RevocationRequest{RevocationRequest: req, DryRun: true})
	var done members.RevocationResult
	if err == nil {
		done, err = rule(context.Background(), members.RevocationRequest{RevocationRequest: req})
	}
	m.note("%s, about %s: vouch %t, token %q, keep %t: %v", operator.name, target.name, req.Vouch, req.Token, req.KeepOthers, err)
	err = unlessApplied(err)
	if err != nil && !errors.Is(err, gossip.ErrNotAbove) && !errors.Is(err, node.ErrUnreachable) && !m.isFull(err) {
		m.t.Errorf("evicting or vouching for %s: %v", target.name, err)
	}
	m.settleDown()
	if err == nil {
		m.noteReport(req, done)
		m.record(done)
	}
	if i := slices.IndexFunc(withoutRole, m.holds); i >= 0 && !req.Vouch {
		m.t.Errorf("the eviction gave %s a role", withoutRole[i].name)
	}
	for i, c := range chains {
		endsBefore, denied := recordsBefore.Judge(c)
		endsAfter, hasAccess := m.verify(c)
		hadAccess := denied == nil
		id := c.Subject().ID()
		previewed := err == nil && slices.ContainsFunc(preview.Members, func(p access.Member) bool {
			return p.ID == id && (p.Action == access.Evict) == !hasAccess
		})
		switch {
		case hasAccess && (!hadAccess && !req.Vouch || hadAccess && endsAfter != endsBefore):
			m.t.Errorf("chain %d: access was given or extended", i)
		case i >= len(m.newcomers) && hadAccess != hasAccess && !previewed:
			m.t.Errorf("%s is not in the preview, but its access changed to %t", m.members[i-len(m.newcomers)].name, hasAccess)
		case err == nil && id == req.Peer && hasAccess != req.Vouch:
			m.t.Error("the request succeeded without effect")
		}
	}
}

// checkListing calls every running server with the credentials of each node that is listed as evicted, and checks that
// the server refuses the call.
func (m *accessModel) checkListing() {
	audit := testutil.Must(m.pick(m.isActive).parts.Evictor.Audit(context.Background(), true))
	for _, x := range m.members {
		if !slices.ContainsFunc(audit.Verdicts, func(v access.Verdict) bool {
			listed := v.Status == access.Enforced || v.Status == access.Unverified
			return listed && (v.Node == x.id || slices.Contains(v.Members, x.name))
		}) {
			continue
		}
		caller := thief{m.members[0].parts.Self, x.stolen}
		pool := transport.NewPool(transport.PoolConfig{Source: caller, Registry: transport.NewRegistry(), Dial: x.host.Dial})
		for _, server := range m.choices(func(s *modelMember) bool { return m.isActive(s) && s.chain.Mode() == pki.Server }) {
			err := caller.call(server.testNode, pool)
			if _, refused := transport.Rejected(err); !refused {
				m.t.Errorf("%s is listed as evicted, but %s does not refuse it: %v", x.name, server.name, err)
			}
		}
		pool.Close()
	}
}
