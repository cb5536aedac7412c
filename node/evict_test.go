package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// keyOf is who has the key and the leaf of a node, and calls with them from another machine.
func keyOf(of *testNode) thief { return thief{of.self, of.self.Leaf()} }

// refusedBy has the holder of a node's key call others anew, and wants each to say why it does not answer.
func (tn *testNode) refusedBy(why string, others ...*testNode) {
	tn.nw.t.Helper()
	pool := transport.NewPool(transport.PoolConfig{Source: keyOf(tn), Registry: transport.NewRegistry(), Dial: tn.host.Dial})
	defer pool.Close()
	for _, other := range others {
		if err := keyOf(tn).call(other, pool); err == nil || !strings.Contains(err.Error(), why) {
			tn.nw.t.Errorf("%s answers %s: %v", other.name, tn.name, err)
		}
	}
}

// talk opens a stream to a peer's program, and tells its end.
func (tn *testNode) talk(to *testNode) (ended chan error) {
	tn.nw.t.Helper()
	s, err := tn.dialPeer(to.ID().String()).NewStream(context.Background(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, echoStream)
	if err == nil {
		err = s.SendMsg(durationpb.New(0))
	}
	if err == nil {
		err = s.RecvMsg(new(durationpb.Duration))
	}
	if err != nil {
		tn.nw.t.Fatalf("%s talks to %s: %v", tn.name, to.name, err)
	}
	ended = make(chan error, 1)
	go func() { ended <- s.RecvMsg(new(durationpb.Duration)) }()
	return ended
}

// The attack: a member is evicted, and whoever has its key goes on: on open streams, which end both ways, and with calls to each member there is: one that
// heard of it, one that was away, one that starts again, one that joins later, one that was set back to a backup. All are members again once it is vouched for.
func TestEvictedIsShutOut(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder(withEcho)
		n1 := nw.joinServer(1, f, withEcho)
		n2 := nw.joinServer(2, n1)
		n3, n4, n5 := nw.joinServer(3, f), nw.joinServer(4, f), nw.joinServer(5, f)
		guest := nw.joinClient(6, f)
		nw.waitForAlivePeers(time.Minute, []*testNode{f, n1, n2, n3, n4, n5}, 5)
		nw.advance(20 * time.Second) // all of it is on disk
		n4.stop()
		n5.stop()
		n5.dir = n5.backup()
		if err := n3.Evict(context.Background(), n1.ID(), ""); !errors.Is(err, gossip.ErrNotAbove) {
			t.Errorf("sideways: %v", err)
		}
		streams := map[string]chan error{"to it": f.talk(n1), "of it": n1.talk(f), "of who it let in": n2.talk(f), "of a client to it": guest.talk(n1)}
		f.evictAndWait(n1, f, n3)
		nw.waitFor(10*time.Second, "who it let in is out, and a client hears of both", func() bool {
			return allInState(peerStates([]*testNode{f, n3, guest}, n2), view.Evicted) && allInState(peerStates([]*testNode{guest}, n1), view.Evicted)
		})
		nw.advance(100 * time.Millisecond)
		for what, ended := range streams {
			select {
			case <-ended:
			default:
				t.Fatalf("a stream %s goes on", what)
			}
		}
		nw.waitFor(2*time.Second, "no program is sent to it", func() bool {
			serving := n3.Serving("test.Echo")
			return len(serving) == 1 && serving[0].ID == f.ID()
		})
		const why = "evicted by g2gn1_"
		n1.refusedBy(why, f, n3)
		n2.refusedBy("its ancestor n1 was "+why, f, n3)
		for _, a := range []*testNode{f, n3, guest} {
			if _, err := a.self.Ping(context.Background(), n1.ID()); err == nil || !strings.Contains(err.Error(), why) {
				t.Errorf("%s calls the evicted: %v", a.name, err)
			}
		}

		n4.start()
		n5.start()
		n7 := nw.joinServer(7, n3)
		honest := []*testNode{f, n3, n4, n5, n7}
		nw.waitFor(20*time.Second, "who was away, was set back or is new has heard of it", func() bool {
			for _, a := range honest {
				if len(a.gossipSnapshot().Rulings) != 1 {
					return false
				}
			}
			return true
		})
		n1.refusedBy(why, honest...)
		stopAll(honest)
		for _, a := range honest {
			a.start()
			n1.refusedBy(why, a) // before it has talked to anybody
		}
		nw.waitForAlivePeers(20*time.Second, honest, len(honest)-1)

		if err := f.Vouch(context.Background(), n1.ID()); err != nil {
			t.Fatal(err)
		}
		nw.waitForAlivePeers(time.Minute, append([]*testNode{n1, n2}, honest...), len(honest)+1)
		stopAll(append([]*testNode{n1, n2, guest}, honest...))
	})
}

// The attack: a client-mode member is evicted and goes on calling.
func TestEvictedClientIsShutOut(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder(withEcho)
		n1 := nw.joinServer(1, f, withEcho)
		guest := nw.joinClient(2, f)
		nw.settle()
		ended := guest.talk(n1)
		if err := f.Evict(context.Background(), guest.ID(), ""); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(2*time.Second, "its stream ends", func() bool { return len(ended) > 0 })
		guest.refusedBy("evicted by g2gn1_", f, n1)
		stopAll([]*testNode{f, n1, guest})
	})
}

// The attack: a token for several nodes leaked. Evicting it shuts out all that came by it, with those that they let in, and it is good for nobody more.
func TestEvictedTokenTakesAllAlong(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		token := f.newToken(gossip.NominateRequest{Uses: 3})
		n1, n2, n3, late := nw.startUnjoined(1), nw.startUnjoined(2), nw.joinServer(3, f), nw.startUnjoined(9)
		for _, a := range []*testNode{n1, n2} {
			if _, err := a.Join(context.Background(), token, ""); err != nil {
				t.Fatal(err)
			}
		}
		n4 := nw.joinServer(4, n1)
		nw.waitForAlivePeers(time.Minute, []*testNode{f, n1, n2, n3, n4}, 4)
		if _, err := (adminBackend{f.Node}).Rule(context.Background(), admin.RuleRequest{RuleRequest: gossip.RuleRequest{Token: token.ID().String()[:6]}}); err != nil {
			t.Fatal(err)
		}
		for _, out := range []*testNode{n1, n2, n4} {
			nw.waitFor(2*time.Second, out.name+" is out", func() bool { return allInState(peerStates([]*testNode{f, n3}, out), view.Evicted) })
		}
		late.expectJoinRefused(token, "", "its token "+token.ID().String()+" was evicted by "+f.ID().Short(), f, n3)
		nw.waitForAlivePeers(time.Second, []*testNode{f, n3}, 1)
		stopAll([]*testNode{f, n1, n2, n3, n4, late})
	})
}

// The attack: the machine of the first member is stolen, above which there is the founder key alone. Any member has that key evict it and keep the others: the
// network goes on without it. What the thief then rules on those below him counts for nothing.
func TestFounderKeyEvictsTheFirstMember(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		key := f.founderKey()
		n1, n2 := nw.joinServer(1, f), nw.joinServer(2, f)
		n3 := nw.joinServer(3, n2)
		nw.waitForAlivePeers(time.Minute, []*testNode{f, n1, n2, n3}, 3)
		req := admin.RuleRequest{RuleRequest: gossip.RuleRequest{Peer: f.ID(), KeepOthers: true, Founder: true}}
		planned, err := adminBackend{n1.Node}.Rule(context.Background(), req)
		if err != nil {
			t.Fatal(err)
		}
		sealed, err := key.Seal(pki.DomainRuling, planned.Network, planned.Rulings[0].Payload())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := (adminBackend{n1.Node}).Rule(context.Background(), admin.RuleRequest{Sealed: [][]byte{sealed.AppendBinary(nil)}}); err != nil {
			t.Fatal(err)
		}
		honest := []*testNode{n1, n2, n3}
		nw.waitFor(2*time.Second, "the first member is out everywhere", func() bool { return allInState(peerStates(honest, f), view.Evicted) })
		f.refusedBy("evicted by the founder key", honest...)
		for _, below := range honest {
			if err := f.Evict(context.Background(), below.ID(), "revenge"); err != nil && !errors.Is(err, gossip.ErrNotAbove) {
				t.Error(err)
			}
		}
		honest = append(honest, nw.joinServer(4, n3))
		nw.waitForAlivePeers(20*time.Second, honest, 3)
		stopAll(append(honest, f))
	})
}

// An evicted node that calls on is listed for as long, so that it can be vouched for by its name. One that is gone is listed no more.
func TestEvictedIsListedWhileItCalls(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1, n2 := nw.joinServer(1, f), nw.joinServer(2, f)
		nw.waitForAlivePeers(10*time.Second, []*testNode{f, n1, n2}, 2)
		f.evictAndWait(n1, f)
		f.evictAndWait(n2, f)
		gone := n2.ID()
		n2.kill()
		nw.advance(15 * time.Minute)
		if p := f.peer(n1.ID()); p == nil || p.State != view.Evicted || f.peer(gone) != nil {
			t.Errorf("it lists the one that calls as %v, the one that is gone as %v", p, f.peer(gone))
		}
		stopAll([]*testNode{f, n1})
	})
}

// accomplice is a stranger whom the key of a node lets in by hand, with a date of its choice.
func (tn *testNode) accomplice(ip string, at time.Time) *attacker {
	tn.nw.t.Helper()
	out := tn.nw.unauthenticatedAttacker(ip, tn)
	key, chain := tn.nw.root(tn)
	var err error
	if out.chain, err = chain.Admit(key, out.identity.Key(), pki.Nomination{Mode: pki.Server, MayNominate: true}, at); err != nil {
		tn.nw.t.Fatal(err)
	}
	out.mint(1, time.Hour)
	return out
}

func (a *attacker) ping(victim *testNode) error {
	_, err := transport.Ping(context.Background(), a.to(victim))
	return err
}

// The attack: the thief of a node's key lets others in with dates of long ago, before the eviction and after it. Those are out, also where the ones that the
// node itself let in were kept; these go on, and let others in.
func TestEvictedKeyAdmitsNobody(t *testing.T) {
	testenv.Long(t)
	for _, keep := range []bool{false, true} {
		runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
			f := nw.startFounder()
			n1 := nw.joinServer(1, f)
			n2, n3 := nw.joinServer(2, n1), nw.joinServer(3, f)
			nw.waitForAlivePeers(time.Minute, []*testNode{f, n1, n2, n3}, 3)
			year := 365 * 24 * time.Hour
			before := n1.accomplice("10.0.9.1", time.Now().Add(-year))
			if err := before.ping(f); err != nil {
				t.Fatal(err)
			}
			token := n1.newToken(gossip.NominateRequest{})
			nw.settle()
			if _, err := (adminBackend{f.Node}).Rule(context.Background(), admin.RuleRequest{RuleRequest: gossip.RuleRequest{Peer: n1.ID(), KeepOthers: keep}}); err != nil {
				t.Fatal(err)
			}
			nw.waitFor(2*time.Second, "the evicted is out everywhere", func() bool { return allInState(peerStates([]*testNode{f, n3}, n1), view.Evicted) })
			const why = "its ancestor n1 was evicted by g2gn1_"
			for _, a := range []*attacker{before, n1.accomplice("10.0.9.2", time.Now().Add(-year)), n1.accomplice("10.0.9.3", time.Now())} {
				for _, victim := range []*testNode{f, n3} {
					expectErrorContains(t, a.ping(victim), why)
				}
			}
			joiner := nw.startUnjoined(4)
			if _, err := joiner.Join(context.Background(), token, f.Info().Register); err == nil {
				t.Error("a token of the evicted is good")
			}
			honest := []*testNode{f, n3}
			if keep {
				honest = append(honest, n2, nw.joinServer(5, n2))
			} else {
				n2.refusedBy(why, f, n3)
			}
			nw.waitForAlivePeers(time.Minute, honest, len(honest)-1)
			if !keep {
				honest = append(honest, n2)
			}
			stopAll(append(honest, n1, joiner))
		})
	}
}

// The attack: an evicted node joins again with its identity. Who evicted it refuses, and all below; a member elsewhere can let it in.
func TestEvictedIsNotAdmitted(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1, n2 := nw.joinServer(1, f), nw.joinServer(2, f)
		n3, n4, used := nw.joinServer(3, n1), nw.startUnjoined(4), n1.newToken(gossip.NominateRequest{})
		if _, err := n4.Join(context.Background(), used, ""); err != nil {
			t.Fatal(err)
		}
		nw.waitForAlivePeers(time.Minute, []*testNode{f, n1, n2, n3, n4}, 4)
		n1.evictAndWait(n4, f, n1, n2, n3)
		key, err := os.ReadFile(filepath.Join(n4.dir, store.IdentityFile))
		if err != nil {
			t.Fatal(err)
		}
		n4.stop()
		n4.dir = t.TempDir()
		if err := os.WriteFile(filepath.Join(n4.dir, store.IdentityFile), key, 0o600); err != nil {
			t.Fatal(err)
		}
		n4.start()
		fresh, below := n1.newToken(gossip.NominateRequest{}), n3.newToken(gossip.NominateRequest{})
		for _, token := range []pki.Token{used, fresh, below} {
			_, err := n4.Join(context.Background(), token, "")
			expectErrorContains(t, err, "evicted by "+n1.ID().Short()+": laptop stolen; with a new identity it can join")
		}
		if n1.nomination(fresh.ID()).Used+n3.nomination(below.ID()).Used != 0 {
			t.Error("the refusal uses tokens up")
		}
		if _, err := n4.Join(context.Background(), n2.newToken(gossip.NominateRequest{}), ""); err != nil {
			t.Errorf("elsewhere: %v", err)
		}
		nodes := []*testNode{f, n1, n2, n3, n4}
		t.Log(nw.waitForAlivePeers(20*time.Second, nodes, 4))
		stopAll(nodes)
	})
}

// kept tells whether one is on the disk of a node that does not run.
func (tn *testNode) kept(id pki.ID, genesis pki.Genesis) bool {
	tn.nw.t.Helper()
	d, err := store.Open(tn.dir)
	if err != nil {
		tn.nw.t.Fatal(err)
	}
	list, err := d.Rulings(genesis)
	if err := errors.Join(err, d.Close()); err != nil {
		tn.nw.t.Fatal(err)
	}
	return slices.ContainsFunc(list, func(s rulings.Sealed) bool { return s.Node == id })
}

// force evicts an ID that nobody knows.
func (tn *testNode) force(id pki.ID) error {
	_, err := adminBackend{tn.Node}.Rule(context.Background(), admin.RuleRequest{RuleRequest: gossip.RuleRequest{Peer: id, Force: true}})
	return err
}

// The fault: the disk of a node fails, or the node dies, at each step while it evicts. What it said that it did, or told a peer, it has on its disk; and once
// it is back both hold the same.
func TestRulingsSurviveKills(t *testing.T) {
	testenv.Long(t)
	var f, a *testNode
	everyStep(t, func(nw *testNetwork, step int, dies bool) bool {
		if step == 1 {
			f = nw.startFounder()
			a = nw.joinServer(1, f)
			nw.waitForAlivePeers(10*time.Second, []*testNode{f, a}, 1)
			a.stop()
		}
		id := pki.ID{1, byte(step)}
		d := a.breaks(step, dies)
		done := false
		err := a.during(func() error {
			err := errors.Join(a.force(pki.ID{2, byte(step)}), a.force(id))
			done = err == nil
			nw.advance(3 * time.Second)
			return err
		})
		broke := d.mended()
		if broke {
			d.said(err)
		} else if err != nil {
			t.Fatal(err)
		}
		if kept := a.kept(id, f.genesis()); !kept && (done || f.hasRevocation(id)) {
			t.Errorf("%s: the ruling is not on its disk: done %t, told %t", d, done, f.hasRevocation(id))
		}
		a.start()
		nw.waitFor(rejoinTimeout, "both hold the same", func() bool { return seesAlive(f, a) && seesAlive(a, f) && f.hasRevocation(id) == a.hasRevocation(id) })
		if done && !f.hasRevocation(id) {
			t.Errorf("%s: the ruling is lost", d)
		}
		a.stop()
		if !broke {
			f.stop()
		}
		return broke
	})
}

// If both copies of the revocation records are damaged, the node starts, says so, and gets them from its peers.
func TestDamagedRulings(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		nw.waitForAlivePeers(10*time.Second, []*testNode{f, n1}, 1)
		for i := range 5 {
			if err := f.force(pki.ID{1, byte(i)}); err != nil {
				t.Fatal(err)
			}
		}
		nw.settle()
		n1.stop()
		file := filepath.Join(n1.dir, store.RulingsFile)
		for what, damage := range map[string]func([]byte) []byte{
			"emptied": func([]byte) []byte { return nil },
			"cut":     func(b []byte) []byte { return b[:len(b)/2] },
			"bent":    func(b []byte) []byte { b[len(b)/2] ^= 1; return b },
			"filled":  func(b []byte) []byte { return append(b, make([]byte, 1000)...) },
		} {
			b, err := os.ReadFile(file)
			if err == nil {
				b = damage(b)
				err = errors.Join(os.WriteFile(file, b, 0o600), os.WriteFile(filepath.Join(n1.dir, "rulings-copy.db"), b, 0o600))
			}
			if err != nil {
				t.Fatal(err)
			}
			log := n1.logged()
			n1.start()
			nw.waitFor(rejoinTimeout, "it holds all again", func() bool { return len(n1.gossipSnapshot().Rulings) == 5 })
			n1.stop()
			if !strings.Contains(log.String(), "rulings.db is damaged after ") {
				t.Errorf("%s: it says nothing: %s", what, log)
			}
		}
		f.stop()
	})
}

func TestEvictWithoutAuthorityIsRefused(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		f := nw.startFounder()
		pods := nw.joinManyWithToken(1, 2, f.newStandingToken(time.Hour), f)
		all := []*testNode{f, pods[0], pods[1]}
		nw.waitForAlivePeers(20*time.Second, all, 2)
		refused := func(what string, err error) {
			t.Helper()
			if !errors.Is(err, ErrRefused) || !errors.Is(err, gossip.ErrNotAbove) {
				t.Errorf("%s: got %v, want ErrRefused and ErrNotAbove", what, err)
			}
		}
		refused("evict a member of the same token", pods[0].Evict(ctx, pods[1].ID(), ""))
		refused("evict the token's issuer", pods[0].Evict(ctx, f.ID(), ""))
		refused("evict an unknown node", pods[0].Evict(ctx, ID{1}, ""))
		if err := f.Evict(ctx, pods[1].ID(), ""); err != nil {
			t.Fatal(err)
		}
		nw.advance(5 * time.Second)
		refused("undo the issuer's eviction", pods[0].Vouch(ctx, pods[1].ID()))
	})
}
