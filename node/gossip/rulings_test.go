package gossip

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// rules has an operator of a node rule.
func (a *actor) rules(req RuleRequest) rulings.Sealed {
	a.w.t.Helper()
	by := a.identity
	if req.Founder {
		by = a.w.founder
	}
	var out rulings.Sealed
	a.do(func() {
		planned, err := a.Plan(a.w.now, req, nil)
		if err != nil || len(planned.Rulings) == 0 {
			a.w.t.Fatalf("%s plans %+v: %+v, %v", a.name, req, planned, err)
		}
		for _, r := range planned.Rulings {
			testutil.NoError(a.w.t, a.Rule(a.w.now, testutil.Must(r.Seal(by, a.w.genesis.Network()))))
			out, _ = a.heldRuling(r)
		}
	})
	return out
}

// heldRuling is the ruling that a node holds of the same sealer on the same subject.
func (a *actor) heldRuling(r pki.Ruling) (rulings.Sealed, bool) {
	all := a.rulings.All()
	i := slices.IndexFunc(all, func(s rulings.Sealed) bool { return s.Sealer == r.Sealer && s.Node == r.Node && s.Token == r.Token })
	if i < 0 {
		return rulings.Sealed{}, false
	}
	return all[i], true
}

// seals makes a ruling by hand, as a member that follows no rule can.
func (a *actor) seals(r pki.Ruling) rulings.Sealed {
	r.Sealer = a.identity.Key()
	return rulings.Sealed{Ruling: r, Statement: testutil.Must(r.Seal(a.identity, a.w.genesis.Network())), Chain: a.chain}
}

// hears has a node take rulings that a member pushes.
func (a *actor) hears(from *actor, list ...rulings.Sealed) {
	a.do(func() { a.Receive(a.w.now, from.ID(), PushRequest{Records: Records{Rulings: list}}) })
}

// stateOf is what a node lists a peer as; unheard also for one that it does not list.
func (a *actor) stateOf(id pki.ID) view.State {
	if e := a.view.Get(id); e != nil {
		return e.State
	}
	return view.Unheard
}

// everywhere tells what is missing until all nodes list a peer in a state.
func everywhere(of *actor, state view.State, nodes ...*actor) func() string {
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
	w := settled(t, 5, 4, 5*time.Second)
	a, b, c, d := w.nodes[0], w.nodes[1], w.nodes[2], w.nodes[3]
	old := a.rules(RuleRequest{Peer: b.ID()})
	w.becomes(2*time.Second, everywhere(b, view.Evicted, a, c, d))
	a.rules(RuleRequest{Peer: b.ID(), Vouch: true})
	w.becomes(10*time.Second, everywhere(b, view.Alive, a, c, d))
	replayed := func(when string) {
		t.Helper()
		for _, x := range []*actor{a, c, d} {
			x.hears(d, old)
			w.run(3 * time.Second)
			if held, _ := x.heldRuling(old.Ruling); held.Out || x.stateOf(b.ID()) != view.Alive {
				t.Errorf("%s: %s lists it as %s", when, x.name, x.stateOf(b.ID()))
			}
		}
	}
	replayed("at once")
	c.kill()
	c.start()
	w.becomes(10*time.Second, everywhere(b, view.Alive, c))
	replayed("after a restart")
}

// The attack is none: a peer of a version without rulings goes on to tell the contact of one that is out, beside others. That one is left out, whether it
// was known here or not, and the others count.
func TestCutContactCostsNoMessage(t *testing.T) {
	w := settled(t, 6, 4, 5*time.Second)
	a, b, c, old := w.nodes[0], w.nodes[1], w.nodes[2], w.nodes[3]
	a.rules(RuleRequest{Peer: b.ID()})
	w.becomes(2*time.Second, everywhere(b, view.Evicted, a, c))
	below := b.invented(1) // let in by the one that is out, and never heard of before
	newer := *b.Contact()
	newer.Sequence++
	for i, tell := range []func(list ...*view.Contact){
		func(list ...*view.Contact) { c.Receive(w.now, old.ID(), PushRequest{Contacts: list}) },
		func(list ...*view.Contact) { c.Introduce(w.now, old.ID(), list) },
	} {
		good := a.invented(10 + i)
		c.do(func() { tell(&newer, below, good) })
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
	w, a, b := pair(t)
	for i := range view.MaxFallen + 50 {
		a.hold(b.invented(i), view.Alive)
	}
	a.rules(RuleRequest{Peer: b.ID()})
	for _, e := range a.view.Entries() {
		if e.State != view.Evicted {
			t.Fatalf("%s is still %s", e.Name, e.State)
		}
	}
	w.run(time.Minute)
}

// The fault: a network is split, and each half rules on its own: on different members, on the same one, and with the founder key against a member. Once they
// meet, all hold the same rulings and shut out the same members.
func TestSplitAgreesOnRulings(t *testing.T) {
	w := newWorld(t, 7)
	w.network(6)
	left := w.nodes[:3]
	a, d := w.nodes[0], w.nodes[3]
	low := w.add("low", d, pki.Server) // d let it in
	low.do(func() { low.Introduce(w.now, d.ID(), []*view.Contact{d.Contact()}) })
	w.becomes(20*time.Second, w.whole)
	w.strict = false
	w.cut = func(x, y *actor) bool { return slices.Contains(left, x) != slices.Contains(left, y) }
	w.run(time.Minute)
	a.rules(RuleRequest{Peer: w.nodes[1].ID()})
	a.rules(RuleRequest{Peer: low.ID()})
	a.rules(RuleRequest{Peer: w.nodes[5].ID()})
	d.rules(RuleRequest{Peer: low.ID(), Reason: "by who let it in"})
	d.rules(RuleRequest{Peer: w.nodes[5].ID(), Founder: true, Reason: "by mistake"})
	w.run(time.Minute)
	d.rules(RuleRequest{Peer: w.nodes[5].ID(), Founder: true, Vouch: true})
	w.run(time.Minute)
	w.cut = func(_, _ *actor) bool { return false }
	w.becomes(2*time.Minute, func() string {
		for _, x := range w.nodes {
			if x.rulings.Hash() != a.rulings.Hash() {
				return x.name + " holds other rulings"
			}
		}
		return ""
	})
	in := []*actor{a, w.nodes[2], d, w.nodes[4]}
	for _, out := range []*actor{w.nodes[1], low, w.nodes[5]} {
		if missing := everywhere(out, view.Evicted, in...)(); missing != "" {
			t.Error(missing)
		}
	}
}

// The attack: a member seals two rulings of one version, and has them told in another order to each. Whatever the order, tables end alike.
func TestRulingsInAnyOrder(t *testing.T) {
	w, a, b := pair(t)
	var all []rulings.Sealed
	for i := range 48 { // two of each sealer, subject, version and word
		by := []*actor{a, b}[i%2]
		all = append(all, by.seals(pki.Ruling{Node: nobody(i / 2 % 3), Version: uint64(1 + i/6%2), Out: i/12%2 == 0, Reason: fmt.Sprint(i / 24)}))
	}
	first := rulings.New(pki.Key{}, nil)
	first.Take(w.now, all)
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
			other.Take(w.now, part)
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
			w := settled(t, 8, 6, 5*time.Second)
			a, rogue, victim, other := w.nodes[0], w.nodes[1], w.nodes[2], w.nodes[3]
			honest := append([]*actor{a}, w.nodes[2:]...)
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
				w.run(100 * time.Millisecond)
			}
			if n := victim.sent["PushRequest"]; n > batches {
				t.Errorf("of %d messages it passes on %d", batches, n)
			}
			if n := victim.sent["saved rulings"]; n > 3 {
				t.Errorf("of %d messages it writes all rulings to its disk %d times", batches, n)
			}
			bytes := 0
			for _, s := range victim.rulings.All() {
				bytes += s.Size()
			}
			if n := len(victim.rulings.All()); n > rulings.Max || bytes > rulings.MaxBytes || n < rulings.Max && bytes < rulings.MaxBytes*9/10 {
				t.Errorf("of %d it holds %d with %d bytes", count, n, bytes)
			}
			a.rules(RuleRequest{Peer: other.ID()})
			w.becomes(2*time.Second, everywhere(other, view.Evicted, a, victim, w.nodes[4], w.nodes[5]))
			w.run(time.Minute)
			for _, x := range honest {
				x.sent = map[string]int{}
			}
			w.run(5 * time.Minute)
			for _, x := range honest {
				if n := x.sent["RulingsRequest"]; n > 6*len(honest) {
					t.Errorf("%s asks %d times for rulings in 5 minutes", x.name, n)
				}
			}
			a.rules(RuleRequest{Peer: rogue.ID()})
			w.becomes(2*time.Second, everywhere(rogue, view.Evicted, a, victim, w.nodes[4], w.nodes[5]))
			low := w.nodes[4].seals(pki.Ruling{Node: nobody(-1), Version: 1, Out: true})
			victim.hears(w.nodes[4], low)
			if _, held := victim.heldRuling(low.Ruling); !held {
				t.Error("rulings of one that is out take the place of another's")
			}
		})
	}
}

// pods are listed by a node, and came by a standing token.
func (a *actor) pods(token pki.Token, from, n int) (list []*view.Contact) {
	for i := range n {
		pod := a.invented(from + i)
		pod.Chain = testutil.Must(token.Admit(a.w.genesis, testutil.Identity(pod.Name).Key(), a.w.now))
		pod.ID = pod.Chain.Subject().ID()
		a.hold(pod, view.Alive)
		list = append(list, pod)
	}
	return list
}

// The fault: the network has more members than a node knows. Revoking a token is refused, as some that came by it would be out; evicting it is not.
func TestRevocationLosesNobody(t *testing.T) {
	w, a, _ := pair(t)
	var token pki.Token
	a.do(func() {
		token = value2(a.Nominate(w.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Standing: true}))
	})
	revoke := RuleRequest{Token: token.ID().String(), KeepOthers: true, Standing: true}
	const few = 100
	a.pods(token, 0, few)
	if planned, err := a.Plan(w.now, revoke, nil); err != nil || len(planned.Members) != few {
		t.Errorf("it keeps %d of %d: %v", len(planned.Members), few, err)
	}
	a.pods(token, few, view.MaxServers-few)
	if _, err := a.Plan(w.now, revoke, nil); err == nil {
		t.Error("who came by the token may not be known here, and would be out")
	}
	a.rules(RuleRequest{Token: token.ID().String()})
}

// The fault: a standing token is revoked again while a member by it is away and no longer listed. It stays a member, as the first time said.
func TestRevokedAgainKeepsWhoIsAway(t *testing.T) {
	w, a, b := pair(t)
	var token pki.Token
	a.do(func() {
		token = value2(a.Nominate(w.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Standing: true}))
	})
	pods := a.pods(token, 0, 2)
	revoke := RuleRequest{Token: token.ID().String(), KeepOthers: true, Standing: true}
	a.rules(revoke)
	a.view.Drop(pods[0].ID)
	w.run(time.Second)
	a.rules(revoke)
	for _, x := range []*actor{a, b} {
		w.run(time.Second)
		for _, pod := range pods {
			if why := x.checkChain(w.now, pod.Chain); why != nil {
				t.Errorf("%s: %s: %v", x.name, pod.Name, why)
			}
		}
	}
}

// admits adds a member below a node, and gives the others time to hear of it.
func (a *actor) admits(name string, mode pki.Mode) *actor {
	low := a.w.add(name, a, mode)
	low.do(func() { low.Introduce(a.w.now, a.ID(), []*view.Contact{a.Contact()}) })
	a.w.run(10 * time.Second)
	return low
}

// The attack: a stolen node answers every call with "evicted", so that the node above it takes itself for out. That node still evicts it. Only a refusal
// from above stops it.
func TestRefusalFromBelowStopsNoEviction(t *testing.T) {
	w, a, b := pair(t)
	thief := b.admits("thief", pki.Server)
	evict := RuleRequest{Peer: thief.ID()}
	b.Rejected(w.now, thief.ID(), "evicted by the founder key")
	if _, err := b.Plan(w.now, evict, nil); err != nil {
		t.Errorf("refused from below: %v", err)
	}
	b.Rejected(w.now, a.ID(), "evicted by the founder key")
	b.Rejected(w.now, thief.ID(), "evicted by the founder key")
	if _, err := b.Plan(w.now, evict, nil); !errors.Is(err, ErrNotAbove) {
		t.Errorf("refused from above: %v", err)
	}
}

// A node that an ancestor rejects cannot issue usable tokens or deliver broadcasts, and says so.
// A rejection by any other peer must not disable those operations.
func TestEvictedNodeReportsNoSuccess(t *testing.T) {
	w, a, b := pair(t)
	child := b.admits("child", pki.Server)
	for _, c := range []struct {
		rejectedBy *actor
		evicted    bool
	}{{child, false}, {a, true}} {
		b.Rejected(w.now, c.rejectedBy.ID(), "evicted by the founder key")
		for _, standing := range []bool{false, true} {
			_, _, err := b.Nominate(w.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 1, Standing: standing})
			if (err != nil) != c.evicted {
				t.Errorf("evicted %t, standing %t: Nominate returned %v", c.evicted, standing, err)
			}
		}
		if err := b.Broadcast(w.now, "deploy", nil); (err != nil) != c.evicted {
			t.Errorf("evicted %t: Broadcast returned %v", c.evicted, err)
		}
	}
}

// standing makes a standing token of a node.
func (a *actor) standing(life time.Duration) (token pki.Token) {
	a.do(func() {
		token = value2(a.Nominate(a.w.now, NominateRequest{Mode: pki.Server, Life: life, Standing: true}))
	})
	a.w.run(time.Second)
	return token
}

// The attack: a member seals a ruling that gives a token an end long past. An eviction of that token still lasts as long as the token does.
func TestEvictedTokenStaysOut(t *testing.T) {
	const day = 24 * time.Hour
	for _, founder := range []bool{false, true} {
		w, a, rogue := pair(t)
		token := a.standing(90 * day)
		pod := a.pods(token, 0, 1)[0]
		a.hears(rogue, rogue.seals(pki.Ruling{Token: token.ID(), Version: 1 << 60, Until: w.now.Add(-29 * day).Unix()}))
		a.rules(RuleRequest{Token: token.ID().String(), Founder: founder})
		later := w.now.Add(2 * day)
		a.pruneRulings(later)
		if a.checkChain(later, pod.Chain) == nil {
			t.Errorf("founder key %t: two days later the token is good again", founder)
		}
	}
}

// The mistake: the founder key revokes a token that is not a standing one. Its members stay, and one that was evicted stays out.
func TestRevokedPlainTokenKeepsItsMembers(t *testing.T) {
	w, a, _ := pair(t)
	_, n, err := a.Nominate(w.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 3})
	if err != nil {
		t.Fatal(err)
	}
	by := func(name string) pki.Chain {
		return testutil.Must(a.chain.Admit(a.identity, testutil.Identity(name).Key(), n, w.now))
	}
	good, stolen, late := by("good"), by("stolen"), by("late")
	kept := testutil.Must(stolen.Admit(testutil.Identity("stolen"), testutil.Identity("kept").Key(), pki.Nomination{Mode: pki.Server}, w.now))
	for i, chain := range []pki.Chain{good, stolen, kept} {
		c := a.invented(i)
		c.Chain, c.ID = chain, chain.Subject().ID()
		a.hold(c, view.Alive)
	}
	a.rules(RuleRequest{Peer: stolen.Subject().ID(), KeepOthers: true})
	a.rules(RuleRequest{Token: n.TokenID().String(), KeepOthers: true, Founder: true})
	if err := errors.Join(a.checkChain(w.now, good), a.checkChain(w.now, kept)); err != nil {
		t.Errorf("a member is out: %v", err)
	}
	if a.checkChain(w.now, stolen) == nil || a.checkChain(w.now, late) == nil {
		t.Errorf("the evicted one: %v; a new one: %v", a.checkChain(w.now, stolen), a.checkChain(w.now, late))
	}
}

// The mistake: a request cannot have its effect. It is refused, not reported as done.
func TestVainRulingsAreRefused(t *testing.T) {
	t.Run("a token whose members are kept from above", func(t *testing.T) {
		w, a, _ := pair(t)
		token := a.standing(time.Hour)
		a.pods(token, 0, 2)
		a.rules(RuleRequest{Token: token.ID().String(), KeepOthers: true, Founder: true})
		if planned, err := a.Plan(w.now, RuleRequest{Token: token.ID().String()}, nil); !errors.Is(err, ErrNotAbove) {
			t.Errorf("it says that %v go: %v", planned.Members, err)
		}
	})
	t.Run("the founder key at a client", func(t *testing.T) {
		w, a, b := pair(t)
		client := a.admits("client", pki.Client)
		r := pki.Ruling{Node: b.ID(), Out: true, Version: 1}
		var err error
		client.do(func() { err = client.Rule(w.now, testutil.Must(r.Seal(w.founder, w.genesis.Network()))) })
		w.run(time.Minute)
		if err == nil && a.stateOf(b.ID()) != view.Evicted {
			t.Error("it is done, and no other member hears of it")
		}
	})
	t.Run("a membership that has ended", func(t *testing.T) {
		w, a, _ := pair(t)
		pod := a.pods(a.standing(time.Hour), 0, 1)[0]
		if _, err := a.Plan(w.now.Add(2*time.Hour), RuleRequest{Peer: pod.ID, Vouch: true}, nil); err == nil {
			t.Error("it says that the pod stays")
		}
	})
}

// The fault: a pod's token is revoked, replaced, and then evicted. The pod must take the new token, although the revocation has lifted its end.
func TestKeptPodTakesANewerToken(t *testing.T) {
	w, a, _ := pair(t)
	old, newer := a.standing(time.Hour), a.standing(2*time.Hour)
	pod := a.admits("pod", pki.Server)
	by := func(token pki.Token) pki.Chain {
		return testutil.Must(token.Admit(w.genesis, pod.identity.Key(), w.now))
	}
	if pod.CheckRenewal(w.now, by(newer)) == nil {
		t.Error("a member for good takes a membership that ends")
	}
	pod.RenewMembership(w.now, by(old))
	pod.hears(a, a.seals(pki.Ruling{Token: old.ID(), Out: true, Version: 1 << 60, Kept: []pki.ChainPin{pod.cfg.Chain.Pin()}}))
	if err := pod.CheckRenewal(w.now, by(newer)); err != nil {
		t.Errorf("it stays with the revoked token: %v", err)
	}
}

// The attack: a member evicts nodes of its own, fills their places, and admits them again by other chains. The view keeps its bound.
func TestEvictedNeedsAPlaceToReturn(t *testing.T) {
	w, a, b := pair(t)
	token := a.standing(time.Hour)
	pods := a.pods(token, 0, 10)
	a.rules(RuleRequest{Token: token.ID().String()})
	for i := 0; !a.view.Full(); i++ {
		a.hold(b.invented(i), view.Alive)
	}
	for _, pod := range pods {
		back := *pod
		back.Sequence++
		back.Chain = testutil.Must(b.chain.Admit(b.identity, pod.Chain.Subject(), pki.Nomination{Mode: pki.Server}, w.now))
		a.learn(w.now, b.ID(), &back)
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
	w, a, rogue := pair(t)
	victim, stolen := rogue.admits("victim", pki.Server), rogue.admits("stolen", pki.Server)
	a.rules(RuleRequest{Peer: stolen.ID()})
	rogue.rules(RuleRequest{Peer: victim.ID()})
	w.becomes(2*time.Second, everywhere(victim, view.Evicted, a))
	repair := RuleRequest{Peer: rogue.ID(), KeepOthers: true, Reinstate: true}
	if below := testutil.Must(a.Plan(w.now, repair, nil)).Below(repair); !slices.Equal(below, []string{"victim"}) {
		t.Errorf("it says that it keeps %v", below)
	}
	a.rules(repair)
	if a.checkChain(w.now, victim.chain) != nil || a.checkChain(w.now, stolen.chain) == nil {
		t.Errorf("the victim: %v; the other: %v", a.checkChain(w.now, victim.chain), a.checkChain(w.now, stolen.chain))
	}
}

// The mistake: an eviction was to keep the others. Saying it again puts that right, and the evicted node is not let back in between.
func TestKeepOthersAfterwards(t *testing.T) {
	w, a, b := pair(t)
	low := b.admits("low", pki.Server)
	a.rules(RuleRequest{Peer: b.ID()})
	a.rules(RuleRequest{Peer: b.ID(), KeepOthers: true})
	if a.checkChain(w.now, low.chain) == nil {
		t.Error("an eviction gave access without being asked to")
	}
	a.rules(RuleRequest{Peer: b.ID(), KeepOthers: true, Reinstate: true})
	if err := a.checkChain(w.now, low.chain); err != nil {
		t.Error(err)
	}
}

// The fault: an evicted pod runs on, and takes the next token from its Secret. It stays out after the end of its first token.
func TestEvictedPodStaysOut(t *testing.T) {
	const day = 24 * time.Hour
	w, a, _ := pair(t)
	pod := a.pods(a.standing(day), 0, 1)[0]
	a.rules(RuleRequest{Peer: pod.ID})
	renewed := testutil.Must(a.standing(90*day).Admit(w.genesis, pod.Chain.Subject(), w.now))
	later := w.now.Add(40 * day)
	a.pruneRulings(later)
	if a.checkChain(later, renewed) == nil {
		t.Error("membership restored")
	}
}

// A peer of a version without rulings is named to the operator, and is sent none. .ci/upgrade runs the released binary itself.
func TestReleasedNeighbour(t *testing.T) {
	_, a, old := pair(t)
	e := a.view.Get(old.ID())
	released := *e.Contact
	released.Features = 0
	e.Contact = &released
	evict := RuleRequest{Peer: nobody(1), Force: true}
	if named := a.PeersWithout(view.FeatureRulings); !slices.Equal(named, []string{old.name}) {
		t.Errorf("it names %v", named)
	}
	a.requests(0)
	a.rules(evict)
	if a.sent["PushRequest"] > 0 {
		t.Error("it is sent the ruling")
	}
}

// The attack: one member refuses all others as evicted, so that they report themselves as not ready.
func TestOneRefusalMakesNoNodeEvicted(t *testing.T) {
	w := settled(t, 3, 4, 5*time.Second)
	a := w.nodes[0]
	for i, want := range []bool{false, true} { // two of its three peers are most
		peer := w.nodes[1+i].ID()
		a.unreached(w.now, peer)
		a.Rejected(w.now, peer, "evicted by the founder key")
		if got := a.Snapshot(w.now).Evicted; (got != "") != want {
			t.Errorf("refused by %d: evicted is %q", i+1, got)
		}
	}
}

func TestRepeatedEvictionKeepsReason(t *testing.T) {
	w, a, _ := pair(t)
	peer := pki.ID{1}
	a.rules(RuleRequest{Peer: peer, Reason: "stolen", Force: true})
	for given, want := range map[string]string{"": "stolen", "retired": "retired"} {
		planned := testutil.Must(a.Plan(w.now, RuleRequest{Peer: peer, Reason: given, Force: true}, nil))
		if got := planned.Rulings[0].Reason; got != want {
			t.Errorf("evicting again with reason %q: got %q, want %q", given, got, want)
		}
	}
}
