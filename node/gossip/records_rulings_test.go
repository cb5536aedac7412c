package gossip

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// rules has an operator of a node rule.
func (tn *testNode) rules(req RuleRequest) rulings.Sealed {
	tn.nw.t.Helper()
	by := tn.identity
	if req.Founder {
		by = tn.nw.founder
	}
	var out rulings.Sealed
	tn.step(func() {
		planned, err := tn.Plan(tn.nw.now, req, nil)
		if err != nil || len(planned.Rulings) == 0 {
			tn.nw.t.Fatalf("%s plans %+v: %+v, %v", tn.name, req, planned, err)
		}
		for _, r := range planned.Rulings {
			testutil.NoError(tn.nw.t, tn.Rule(tn.nw.now, testutil.Must(r.Seal(by, tn.nw.genesis.Network()))))
			out, _ = tn.heldRuling(r)
		}
	})
	return out
}

// heldRuling is the ruling that a node holds of the same sealer on the same subject.
func (tn *testNode) heldRuling(r pki.Ruling) (rulings.Sealed, bool) {
	all := tn.records.rulings.All()
	i := slices.IndexFunc(all, func(s rulings.Sealed) bool { return s.Sealer == r.Sealer && s.Node == r.Node && s.Token == r.Token })
	if i < 0 {
		return rulings.Sealed{}, false
	}
	return all[i], true
}

// seals makes a ruling by hand, as a member that follows no rule can.
func (tn *testNode) seals(r pki.Ruling) rulings.Sealed {
	r.Sealer = tn.identity.Key()
	return rulings.Sealed{Ruling: r, Statement: testutil.Must(r.Seal(tn.identity, tn.nw.genesis.Network())), Chain: tn.chain}
}

// hears has a node take rulings that a member pushes.
func (tn *testNode) hears(from *testNode, list ...rulings.Sealed) {
	tn.step(func() { tn.Receive(tn.nw.now, from.ID(), PushRequest{Records: Records{Rulings: list}}) })
}

// stateOf is what a node lists a peer as; unheard also for one that it does not list.
func (tn *testNode) stateOf(id pki.ID) view.State {
	if e := tn.view.Get(id); e != nil {
		return e.State
	}
	return view.Unheard
}

// everywhere tells what is missing until all nodes list a peer in a state.
func everywhere(of *testNode, state view.State, nodes ...*testNode) func() string {
	return func() string {
		for _, a := range nodes {
			if is := a.stateOf(of.ID()); is != state {
				return fmt.Sprintf("%s lists %s as %s, not as %s", a.name, of.name, is, state)
			}
		}
		return ""
	}
}

func nobody(n int) pki.ID { return sha256.Sum256(fmt.Appendf(nil, "nobody %d", n)) }

// The attack: a member was evicted by mistake and vouched for. It, or who else kept the old ruling, replays it. It changes nothing, also after a
// restart.
func TestRulingsNeverGoBack(t *testing.T) {
	nw := convergedNetwork(t, 5, 4, 5*time.Second)
	a, b, c, d := nw.nodes[0], nw.nodes[1], nw.nodes[2], nw.nodes[3]
	old := a.rules(RuleRequest{Peer: b.ID()})
	nw.waitFor(2*time.Second, everywhere(b, view.Evicted, a, c, d))
	a.rules(RuleRequest{Peer: b.ID(), Vouch: true})
	nw.waitFor(10*time.Second, everywhere(b, view.Alive, a, c, d))
	replayed := func(when string) {
		t.Helper()
		for _, x := range []*testNode{a, c, d} {
			x.hears(d, old)
			nw.advance(3 * time.Second)
			if held, _ := x.heldRuling(old.Ruling); held.Out || x.stateOf(b.ID()) != view.Alive {
				t.Errorf("%s: %s lists it as %s", when, x.name, x.stateOf(b.ID()))
			}
		}
	}
	replayed("at once")
	c.kill()
	c.start()
	nw.waitFor(10*time.Second, everywhere(b, view.Alive, c))
	replayed("after a restart")
}

// The attack is none: a peer of a version without rulings goes on to tell the contact of one that is out, beside others. That one is left out, whether it
// was known here or not, and the others count.
func TestCutContactCostsNoMessage(t *testing.T) {
	nw := convergedNetwork(t, 6, 4, 5*time.Second)
	a, b, c, old := nw.nodes[0], nw.nodes[1], nw.nodes[2], nw.nodes[3]
	a.rules(RuleRequest{Peer: b.ID()})
	nw.waitFor(2*time.Second, everywhere(b, view.Evicted, a, c))
	below := b.fakeMember(1) // let in by the one that is out, and never heard of before
	newer := *b.Contact()
	newer.Sequence++
	for i, tell := range []func(list ...*view.Contact){
		func(list ...*view.Contact) { c.Receive(nw.now, old.ID(), PushRequest{Contacts: list}) },
		func(list ...*view.Contact) { c.Introduce(nw.now, old.ID(), list) },
	} {
		good := a.fakeMember(10 + i)
		c.step(func() { tell(&newer, below, good) })
		if c.view.Get(good.ID) == nil {
			t.Errorf("%d: what stood behind it is lost", i)
		}
		if c.view.Get(below.ID) != nil || c.stateOf(b.ID()) != view.Evicted {
			t.Errorf("%d: who is out is listed as %s, who it let in as %v", i, c.stateOf(b.ID()), c.view.Get(below.ID))
		}
	}
}

// The fault: one ruling shuts out more members than a node lists of those that fell, as that on a token by which hundreds came does.
func TestHundredsAreEvictedAtOnce(t *testing.T) {
	nw, a, b := convergedPair(t)
	for i := range view.MaxFallen + 50 {
		a.putMember(b.fakeMember(i), view.Alive)
	}
	a.rules(RuleRequest{Peer: b.ID()})
	for _, e := range a.view.Entries() {
		if e.State != view.Evicted {
			t.Fatalf("%s is still %s", e.Name, e.State)
		}
	}
	nw.advance(time.Minute)
}

// The fault: a network is split, and each half rules on its own: on different members, on the same one, and with the founder key against a member. Once they
// meet, all hold the same rulings and shut out the same members.
func TestSplitAgreesOnRulings(t *testing.T) {
	nw := newNetwork(t, 7)
	nw.startServers(6)
	left := nw.nodes[:3]
	a, d := nw.nodes[0], nw.nodes[3]
	low := nw.addNode("low", d, pki.Server) // d let it in
	low.step(func() { low.Introduce(nw.now, d.ID(), []*view.Contact{d.Contact()}) })
	nw.waitFor(20*time.Second, nw.allAlive)
	nw.strict = false
	nw.partitioned = func(x, y *testNode) bool { return slices.Contains(left, x) != slices.Contains(left, y) }
	nw.advance(time.Minute)
	a.rules(RuleRequest{Peer: nw.nodes[1].ID()})
	a.rules(RuleRequest{Peer: low.ID()})
	a.rules(RuleRequest{Peer: nw.nodes[5].ID()})
	d.rules(RuleRequest{Peer: low.ID(), Reason: "by who let it in"})
	d.rules(RuleRequest{Peer: nw.nodes[5].ID(), Founder: true, Reason: "by mistake"})
	nw.advance(time.Minute)
	d.rules(RuleRequest{Peer: nw.nodes[5].ID(), Founder: true, Vouch: true})
	nw.advance(time.Minute)
	nw.partitioned = func(_, _ *testNode) bool { return false }
	nw.waitFor(2*time.Minute, func() string {
		for _, x := range nw.nodes {
			if x.records.rulings.Hash() != a.records.rulings.Hash() {
				return x.name + " holds other rulings"
			}
		}
		return ""
	})
	in := []*testNode{a, nw.nodes[2], d, nw.nodes[4]}
	for _, out := range []*testNode{nw.nodes[1], low, nw.nodes[5]} {
		if missing := everywhere(out, view.Evicted, in...)(); missing != "" {
			t.Error(missing)
		}
	}
}

// The attack: a member seals two rulings of one version, and has them told in another order to each. Whatever the order, tables end alike.
func TestRulingsInAnyOrder(t *testing.T) {
	nw, a, b := convergedPair(t)
	var all []rulings.Sealed
	for i := range 48 { // two of each sealer, subject, version and word
		by := []*testNode{a, b}[i%2]
		all = append(all, by.seals(pki.Ruling{Node: nobody(i / 2 % 3), Version: uint64(1 + i/6%2), Out: i/12%2 == 0, Reason: fmt.Sprint(i / 24)}))
	}
	first := rulings.New(pki.Key{}, nil)
	first.Take(nw.now, all)
	for _, s := range first.All() {
		if !s.Out || s.Version != 2 {
			t.Errorf("of a version that says both it holds %+v", s.Ruling)
		}
	}
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 3))
		r.Shuffle(len(all), func(i, k int) { all[i], all[k] = all[k], all[i] })
		other := rulings.New(pki.Key{}, nil)
		for part := range slices.Chunk(all, 1+r.IntN(len(all))) {
			other.Take(nw.now, part)
		}
		if other.Hash() != first.Hash() {
			t.Fatalf("order %d ends otherwise", seed)
		}
	}
}

// The attack: a member that may nominate seals rulings by the thousand, on nodes that there are not, and pushes them to one node. What that node keeps stays
// within its bounds, as does what it tells others; a ruling from above the rogue goes everywhere all the same, and shuts the rogue out.
func TestFloodOfRulings(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for name, kept := range map[string]int{"by number": 0, "by size": pki.MaxKept} {
		t.Run(name, func(t *testing.T) {
			nw := convergedNetwork(t, 8, 6, 5*time.Second)
			a, rogue, victim, other := nw.nodes[0], nw.nodes[1], nw.nodes[2], nw.nodes[3]
			honest := append([]*testNode{a}, nw.nodes[2:]...)
			for _, x := range honest {
				x.sent = map[string]int{}
			}
			count, told, batches := 0, 0, 0
			for ; count < rulings.Max*5/4 && told < rulings.MaxBytes*5/4; batches++ {
				var batch []rulings.Sealed
				for size := 0; size < rulings.MaxBatchBytes*9/10; count++ {
					s := rogue.seals(pki.Ruling{Node: nobody(count), Version: 1 << 60, Out: true, Kept: make([]pki.ChainPin, kept)})
					batch, size, told = append(batch, s), size+s.Size(), told+s.Size()
				}
				victim.hears(rogue, batch...)
				nw.advance(100 * time.Millisecond)
			}
			if n := victim.sent["PushRequest"]; n > batches {
				t.Errorf("of %d messages it passes on %d", batches, n)
			}
			bytes := 0
			for _, s := range victim.records.rulings.All() {
				bytes += s.Size()
			}
			if n := len(victim.records.rulings.All()); n > rulings.Max || bytes > rulings.MaxBytes || n < rulings.Max && bytes < rulings.MaxBytes*9/10 {
				t.Errorf("of %d it holds %d with %d bytes", count, n, bytes)
			}
			a.hears(victim, a.seals(pki.Ruling{Node: other.ID(), Version: 1, Out: true})) // as if signed before the flood arrived
			nw.waitFor(2*time.Second, everywhere(other, view.Evicted, a, victim, nw.nodes[4], nw.nodes[5]))
			nw.advance(time.Minute)
			for _, x := range honest {
				x.sent = map[string]int{}
			}
			nw.advance(5 * time.Minute)
			for _, x := range honest {
				if n := x.sent["RulingsRequest"]; n > 6*len(honest) {
					t.Errorf("%s asks %d times for rulings in 5 minutes", x.name, n)
				}
			}
			if _, err := a.Plan(nw.now, RuleRequest{Peer: victim.ID()}, nil); !strings.Contains(fmt.Sprint(err), "g2g evict "+rogue.ID().Short()) {
				t.Errorf("another eviction at the full table: %v", err)
			}
			a.rules(RuleRequest{Peer: rogue.ID()})
			nw.waitFor(2*time.Second, everywhere(rogue, view.Evicted, a, victim, nw.nodes[4], nw.nodes[5]))
			low := nw.nodes[4].seals(pki.Ruling{Node: nobody(-1), Version: 1, Out: true})
			victim.hears(nw.nodes[4], low)
			if _, held := victim.heldRuling(low.Ruling); !held {
				t.Error("rulings of one that is out take the place of another's")
			}
		})
	}
}

// pods are listed by a node, and came by a standing token.
func (tn *testNode) pods(token pki.Token, from, n int) (list []*view.Contact) {
	for i := range n {
		pod := tn.fakeMember(from + i)
		pod.Chain = testutil.Must(token.Admit(tn.nw.genesis, testutil.Identity(pod.Name).Key(), tn.nw.now))
		pod.ID = pod.Chain.Subject().ID()
		tn.putMember(pod, view.Alive)
		list = append(list, pod)
	}
	return list
}

// The fault: the network has more members than a node knows. Revoking a token is refused, as some that came by it would be out; evicting it is not.
func TestRevocationLosesNobody(t *testing.T) {
	nw, a, _ := convergedPair(t)
	var token pki.Token
	a.step(func() {
		token = mustFirst(a.Nominate(nw.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Standing: true}))
	})
	revoke := RuleRequest{Token: token.ID().String(), KeepOthers: true, Standing: true}
	const few = 100
	a.pods(token, 0, few)
	if planned, err := a.Plan(nw.now, revoke, nil); err != nil || len(planned.Members) != few {
		t.Errorf("it keeps %d of %d: %v", len(planned.Members), few, err)
	}
	a.pods(token, few, view.MaxServers-few)
	if _, err := a.Plan(nw.now, revoke, nil); err == nil {
		t.Error("who came by the token may not be known here, and would be out")
	}
	a.rules(RuleRequest{Token: token.ID().String()})
}

// The fault: a standing token is revoked again while a member by it is away and no longer listed. It stays a member, as the first time said.
func TestRevokedAgainKeepsWhoIsAway(t *testing.T) {
	nw, a, b := convergedPair(t)
	var token pki.Token
	a.step(func() {
		token = mustFirst(a.Nominate(nw.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Standing: true}))
	})
	pods := a.pods(token, 0, 2)
	revoke := RuleRequest{Token: token.ID().String(), KeepOthers: true, Standing: true}
	a.rules(revoke)
	a.view.Drop(pods[0].ID)
	nw.advance(time.Second)
	a.rules(revoke)
	for _, x := range []*testNode{a, b} {
		nw.advance(time.Second)
		for _, pod := range pods {
			if why := x.records.checkChain(nw.now, pod.Chain); why != nil {
				t.Errorf("%s: %s: %v", x.name, pod.Name, why)
			}
		}
	}
}

// admits adds a member below a node, and gives the others time to hear of it.
func (tn *testNode) admits(name string, mode pki.Mode) *testNode {
	low := tn.nw.addNode(name, tn, mode)
	low.step(func() { low.Introduce(tn.nw.now, tn.ID(), []*view.Contact{tn.Contact()}) })
	tn.nw.advance(10 * time.Second)
	return low
}

// The attack: a stolen node answers every call with "evicted", so that the node above it takes itself for out. That node still evicts it. Only a refusal
// from above stops it.
func TestRefusalFromBelowStopsNoEviction(t *testing.T) {
	nw, a, b := convergedPair(t)
	thief := b.admits("thief", pki.Server)
	evict := RuleRequest{Peer: thief.ID()}
	b.Rejected(nw.now, thief.ID(), "evicted by the founder key")
	if _, err := b.Plan(nw.now, evict, nil); err != nil {
		t.Errorf("refused from below: %v", err)
	}
	b.Rejected(nw.now, a.ID(), "evicted by the founder key")
	b.Rejected(nw.now, thief.ID(), "evicted by the founder key")
	if _, err := b.Plan(nw.now, evict, nil); !errors.Is(err, ErrNotAbove) {
		t.Errorf("refused from above: %v", err)
	}
}

// A node that an ancestor rejects cannot issue usable tokens or deliver broadcasts, and says so.
// A rejection by any other peer must not disable those operations.
func TestEvictedNodeReportsNoSuccess(t *testing.T) {
	nw, a, b := convergedPair(t)
	child := b.admits("child", pki.Server)
	for _, c := range []struct {
		rejectedBy *testNode
		evicted    bool
	}{{child, false}, {a, true}} {
		b.Rejected(nw.now, c.rejectedBy.ID(), "evicted by the founder key")
		for _, standing := range []bool{false, true} {
			_, _, err := b.Nominate(nw.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 1, Standing: standing})
			if (err != nil) != c.evicted {
				t.Errorf("evicted %t, standing %t: Nominate returned %v", c.evicted, standing, err)
			}
		}
		if err := b.Broadcast(nw.now, "deploy", nil); (err != nil) != c.evicted {
			t.Errorf("evicted %t: Broadcast returned %v", c.evicted, err)
		}
	}
}

// A reinstated node works at once, although the ancestor that has rejected it never accepts another call.
func TestReinstatementOutdatesRejection(t *testing.T) {
	for name, requests := range map[string]func(signer, evicted pki.ID) []RuleRequest{
		"the signer is retired": func(signer, _ pki.ID) []RuleRequest {
			return []RuleRequest{{Peer: signer, KeepOthers: true, Reinstate: true}}
		},
		"a vouch follows the retirement": func(signer, evicted pki.ID) []RuleRequest {
			return []RuleRequest{{Peer: signer, KeepOthers: true}, {Peer: evicted, Vouch: true}}
		},
		"a vouch overrides the stopped signer": func(_, evicted pki.ID) []RuleRequest {
			return []RuleRequest{{Peer: evicted, Vouch: true}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			nw, root, signer := convergedPair(t)
			evicted := signer.admits("evicted", pki.Server)
			child, signerID := evicted.admits("child", pki.Client), signer.ID()
			nw.advance(5 * time.Second)
			signer.rules(RuleRequest{Peer: evicted.ID()})
			nw.advance(time.Second)
			signer.kill()
			for _, tn := range []*testNode{evicted, child} {
				tn.step(func() { tn.Rejected(nw.now, signerID, "evicted") })
			}
			for _, req := range requests(signerID, evicted.ID()) {
				root.rules(req)
			}
			nw.advance(rejectionLife / 3)
			for _, tn := range []*testNode{evicted, child} {
				if why := tn.Evicted(nw.now); why != "" {
					t.Errorf("%s is still locked out: %s", tn.name, why)
				}
			}
		})
	}
}

// A descendant cannot lift a rejection, and an evicted ancestor cannot cause one.
func TestRejectionNeedsAuthority(t *testing.T) {
	nw, root, parent := convergedPair(t)
	member := parent.admits("member", pki.Server)
	child := member.admits("child", pki.Server)
	nw.advance(5 * time.Second)
	root.rules(RuleRequest{Peer: parent.ID(), KeepOthers: true})
	nw.advance(time.Second)
	if member.Rejected(nw.now, parent.ID(), "evicted"); member.Evicted(nw.now) != "" {
		t.Error("the rejection by an evicted ancestor counts")
	}
	member.Rejected(nw.now, root.ID(), "evicted")
	if member.hears(child, child.seals(pki.Ruling{Node: member.ID(), Version: 1})); member.Evicted(nw.now) == "" {
		t.Error("a descendant's record has lifted the rejection")
	}
}

func TestRenewalOutdatesRejection(t *testing.T) {
	nw, a, b := convergedPair(t)
	b.Rejected(nw.now, a.ID(), "the membership has expired")
	if b.RenewMembership(nw.now, b.chain); b.Evicted(nw.now) != "" {
		t.Error("the rejection still counts")
	}
}

// standing makes a standing token of a node.
func (tn *testNode) standing(life time.Duration) (token pki.Token) {
	tn.step(func() {
		token = mustFirst(tn.Nominate(tn.nw.now, NominateRequest{Mode: pki.Server, Life: life, Standing: true}))
	})
	tn.nw.advance(time.Second)
	return token
}

// The attack: a member seals a ruling that gives a token an end long past. An eviction of that token still lasts as long as the token does.
func TestEvictedTokenStaysOut(t *testing.T) {
	const day = 24 * time.Hour
	for _, founder := range []bool{false, true} {
		nw, a, rogue := convergedPair(t)
		token := a.standing(90 * day)
		pod := a.pods(token, 0, 1)[0]
		a.hears(rogue, rogue.seals(pki.Ruling{Token: token.ID(), Version: 1 << 60, Until: nw.now.Add(-29 * day).Unix()}))
		a.rules(RuleRequest{Token: token.ID().String(), Founder: founder})
		later := nw.now.Add(2 * day)
		a.records.pruneRulings(later)
		if a.records.checkChain(later, pod.Chain) == nil {
			t.Errorf("founder key %t: two days later the token is good again", founder)
		}
	}
}

// The mistake: the founder key revokes a token that is not a standing one. Its members stay, and one that was evicted stays out.
func TestRevokedPlainTokenKeepsItsMembers(t *testing.T) {
	nw, a, _ := convergedPair(t)
	_, n, err := a.Nominate(nw.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 3})
	if err != nil {
		t.Fatal(err)
	}
	by := func(name string) pki.Chain {
		return testutil.Must(a.chain.Admit(a.identity, testutil.Identity(name).Key(), n, nw.now))
	}
	good, stolen, late := by("good"), by("stolen"), by("late")
	kept := testutil.Must(stolen.Admit(testutil.Identity("stolen"), testutil.Identity("kept").Key(), pki.Nomination{Mode: pki.Server}, nw.now))
	for i, chain := range []pki.Chain{good, stolen, kept} {
		c := a.fakeMember(i)
		c.Chain, c.ID = chain, chain.Subject().ID()
		a.putMember(c, view.Alive)
	}
	a.rules(RuleRequest{Peer: stolen.Subject().ID(), KeepOthers: true})
	a.rules(RuleRequest{Token: n.TokenID().String(), KeepOthers: true, Founder: true})
	if err := errors.Join(a.records.checkChain(nw.now, good), a.records.checkChain(nw.now, kept)); err != nil {
		t.Errorf("a member is out: %v", err)
	}
	if a.records.checkChain(nw.now, stolen) == nil || a.records.checkChain(nw.now, late) == nil {
		t.Errorf("the evicted one: %v; a new one: %v", a.records.checkChain(nw.now, stolen), a.records.checkChain(nw.now, late))
	}
}

// The mistake: a request cannot have its effect. It is refused, not reported as done.
func TestVainRulingsAreRefused(t *testing.T) {
	t.Run("a token whose members are kept from above", func(t *testing.T) {
		nw, a, _ := convergedPair(t)
		token := a.standing(time.Hour)
		a.pods(token, 0, 2)
		a.rules(RuleRequest{Token: token.ID().String(), KeepOthers: true, Founder: true})
		if planned, err := a.Plan(nw.now, RuleRequest{Token: token.ID().String()}, nil); !errors.Is(err, ErrNotAbove) {
			t.Errorf("it says that %v go: %v", planned.Members, err)
		}
	})
	t.Run("the founder key at a client", func(t *testing.T) {
		nw, a, b := convergedPair(t)
		client := a.admits("client", pki.Client)
		r := pki.Ruling{Node: b.ID(), Out: true, Version: 1}
		var err error
		client.step(func() { err = client.Rule(nw.now, testutil.Must(r.Seal(nw.founder, nw.genesis.Network()))) })
		nw.advance(time.Minute)
		if err == nil && a.stateOf(b.ID()) != view.Evicted {
			t.Error("it is done, and no other member hears of it")
		}
	})
	t.Run("a membership that has ended", func(t *testing.T) {
		nw, a, _ := convergedPair(t)
		pod := a.pods(a.standing(time.Hour), 0, 1)[0]
		if _, err := a.Plan(nw.now.Add(2*time.Hour), RuleRequest{Peer: pod.ID, Vouch: true}, nil); err == nil {
			t.Error("it says that the pod stays")
		}
	})
}

// The fault: a pod's token is revoked, replaced, and then evicted. The pod must take the new token, although the revocation has lifted its end.
func TestKeptPodTakesANewerToken(t *testing.T) {
	nw, a, _ := convergedPair(t)
	old, newer := a.standing(time.Hour), a.standing(2*time.Hour)
	pod := a.admits("pod", pki.Server)
	by := func(token pki.Token) pki.Chain {
		return testutil.Must(token.Admit(nw.genesis, pod.identity.Key(), nw.now))
	}
	if pod.CheckRenewal(nw.now, by(newer)) == nil {
		t.Error("a member for good takes a membership that ends")
	}
	pod.RenewMembership(nw.now, by(old))
	pod.hears(a, a.seals(pki.Ruling{Token: old.ID(), Out: true, Version: 1 << 60, Kept: []pki.ChainPin{pod.cfg.Chain.Pin()}}))
	if err := pod.CheckRenewal(nw.now, by(newer)); err != nil {
		t.Errorf("it stays with the revoked token: %v", err)
	}
}

// The attack: a member evicts nodes of its own, fills their places, and admits them again by other chains. The view keeps its bound.
func TestEvictedNeedsAPlaceToReturn(t *testing.T) {
	nw, a, b := convergedPair(t)
	token := a.standing(time.Hour)
	pods := a.pods(token, 0, 10)
	a.rules(RuleRequest{Token: token.ID().String()})
	for i := 0; !a.view.Full(); i++ {
		a.putMember(b.fakeMember(i), view.Alive)
	}
	for _, pod := range pods {
		back := *pod
		back.Sequence++
		back.Chain = testutil.Must(b.chain.Admit(b.identity, pod.Chain.Subject(), pki.Nomination{Mode: pki.Server}, nw.now))
		a.learn(nw.now, b.ID(), &back)
		if a.stateOf(pod.ID) == view.Evicted {
			t.Errorf("%s is still listed as evicted", pod.Name)
		}
	}
	if room := a.view.FreeSlots(); room < 0 {
		t.Errorf("the view is %d over its bound", -room)
	}
}

// The attack: a stolen node evicts all below it. One eviction from above that reinstates the others brings them back, but for one that was evicted from above.
func TestKeepOthersRepairs(t *testing.T) {
	nw, a, rogue := convergedPair(t)
	victim, stolen := rogue.admits("victim", pki.Server), rogue.admits("stolen", pki.Server)
	a.rules(RuleRequest{Peer: stolen.ID()})
	rogue.rules(RuleRequest{Peer: victim.ID()})
	nw.waitFor(2*time.Second, everywhere(victim, view.Evicted, a))
	repair := RuleRequest{Peer: rogue.ID(), KeepOthers: true, Reinstate: true}
	if below := testutil.Must(a.Plan(nw.now, repair, nil)).Below(repair); !slices.Equal(below, []string{"victim"}) {
		t.Errorf("it says that it keeps %v", below)
	}
	a.rules(repair)
	if a.records.checkChain(nw.now, victim.chain) != nil || a.records.checkChain(nw.now, stolen.chain) == nil {
		t.Errorf("the victim: %v; the other: %v", a.records.checkChain(nw.now, victim.chain), a.records.checkChain(nw.now, stolen.chain))
	}
}

// The mistake: an eviction was to keep the others. Saying it again puts that right, and the evicted node is not let back in between.
func TestKeepOthersAfterwards(t *testing.T) {
	nw, a, b := convergedPair(t)
	low := b.admits("low", pki.Server)
	a.rules(RuleRequest{Peer: b.ID()})
	a.rules(RuleRequest{Peer: b.ID(), KeepOthers: true})
	if a.records.checkChain(nw.now, low.chain) == nil {
		t.Error("an eviction gave access without being asked to")
	}
	a.rules(RuleRequest{Peer: b.ID(), KeepOthers: true, Reinstate: true})
	if err := a.records.checkChain(nw.now, low.chain); err != nil {
		t.Error(err)
	}
}

// The fault: an evicted pod runs on, and takes the next token from its Secret. It stays out after the end of its first token.
func TestEvictedPodStaysOut(t *testing.T) {
	const day = 24 * time.Hour
	nw, a, _ := convergedPair(t)
	pod := a.pods(a.standing(day), 0, 1)[0]
	a.rules(RuleRequest{Peer: pod.ID})
	renewed := testutil.Must(a.standing(90*day).Admit(nw.genesis, pod.Chain.Subject(), nw.now))
	later := nw.now.Add(40 * day)
	a.records.pruneRulings(later)
	if a.records.checkChain(later, renewed) == nil {
		t.Error("membership restored")
	}
}

// A peer of a version without rulings is named to the operator, and is sent none. .ci/upgrade runs the released binary itself.
func TestReleasedNeighbour(t *testing.T) {
	_, a, old := convergedPair(t)
	e := a.view.Get(old.ID())
	released := *e.Contact
	released.Features = 0
	e.Contact = &released
	evict := RuleRequest{Peer: nobody(1), Force: true}
	if named := a.PeersWithout(view.FeatureRulings); !slices.Equal(named, []string{old.name}) {
		t.Errorf("it names %v", named)
	}
	a.countRequests(0)
	a.rules(evict)
	if a.sent["PushRequest"] > 0 {
		t.Error("it is sent the ruling")
	}
}

// The attack: one member refuses all others as evicted, so that they report themselves as not ready.
func TestOneRefusalMakesNoNodeEvicted(t *testing.T) {
	nw := convergedNetwork(t, 3, 4, 5*time.Second)
	a := nw.nodes[0]
	for i, want := range []bool{false, true} { // two of its three peers are most
		peer := nw.nodes[1+i].ID()
		a.unreached(nw.now, peer)
		a.Rejected(nw.now, peer, "evicted by the founder key")
		if got := a.Snapshot(nw.now).Evicted; (got != "") != want {
			t.Errorf("refused by %d: evicted is %q", i+1, got)
		}
	}
}

func TestRepeatedEvictionKeepsReason(t *testing.T) {
	nw, a, _ := convergedPair(t)
	peer := pki.ID{1}
	a.rules(RuleRequest{Peer: peer, Reason: "stolen", Force: true})
	for given, want := range map[string]string{"": "stolen", "retired": "retired"} {
		planned := testutil.Must(a.Plan(nw.now, RuleRequest{Peer: peer, Reason: given, Force: true}, nil))
		if got := planned.Rulings[0].Reason; got != want {
			t.Errorf("evicting again with reason %q: got %q, want %q", given, got, want)
		}
	}
}
