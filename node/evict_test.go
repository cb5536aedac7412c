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

// states are what the nodes hold of a peer.
func states(nodes []*actor, of *actor) (out []view.State) {
	for _, n := range nodes {
		state := view.Unheard
		for _, p := range n.snapshot().Peers {
			if p.ID == of.ID() {
				state = p.State
			}
		}
		out = append(out, state)
	}
	return out
}

func all(states []view.State, want view.State) bool {
	for _, s := range states {
		if s != want {
			return false
		}
	}
	return true
}

// keyOf is who has the key and the leaf of a node, and calls with them from another machine.
func keyOf(of *actor) thief { return thief{of.self, of.self.Leaf()} }

// refusedBy has the holder of a node's key call others anew, and wants each to say why it does not answer.
func (a *actor) refusedBy(why string, others ...*actor) {
	a.w.t.Helper()
	pool := transport.NewPool(transport.PoolConfig{Source: keyOf(a), Registry: transport.NewRegistry(), Dial: a.host.Dial})
	defer pool.Close()
	for _, other := range others {
		if err := keyOf(a).call(other, pool); err == nil || !strings.Contains(err.Error(), why) {
			a.w.t.Errorf("%s answers %s: %v", other.name, a.name, err)
		}
	}
}

// evicts has a node evict another, and waits until others have heard.
func (a *actor) evicts(of *actor, others ...*actor) {
	a.w.t.Helper()
	if err := a.Evict(context.Background(), of.ID(), "laptop stolen"); err != nil {
		a.w.t.Fatal(err)
	}
	a.w.until(2*time.Second, "the evicted is out everywhere", func() bool { return all(states(others, of), view.Evicted) })
}

// talk opens a stream to a peer's program, and tells its end.
func (a *actor) talk(to *actor) (ended chan error) {
	a.w.t.Helper()
	s, err := a.program(to.ID().String()).NewStream(context.Background(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, echoStream)
	if err == nil {
		err = s.SendMsg(durationpb.New(0))
	}
	if err == nil {
		err = s.RecvMsg(new(durationpb.Duration))
	}
	if err != nil {
		a.w.t.Fatalf("%s talks to %s: %v", a.name, to.name, err)
	}
	ended = make(chan error, 1)
	go func() { ended <- s.RecvMsg(new(durationpb.Duration)) }()
	return ended
}

// The attack: a member is evicted, and whoever has its key goes on: on open streams, which end both ways, and with calls to each member there is: one that
// heard of it, one that was away, one that starts again, one that joins later, one that was set back to a backup. All are members again once it is vouched for.
func TestEvictedIsShutOut(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder(withEcho)
		n1 := w.joinerWith(1, f, withEcho)
		n2 := w.joiner(2, n1)
		n3, n4, n5 := w.joiner(3, f), w.joiner(4, f), w.joiner(5, f)
		guest := w.client(6, f)
		w.allAlive(time.Minute, []*actor{f, n1, n2, n3, n4, n5}, 5)
		w.pass(20 * time.Second) // all of it is on disk
		n4.halt()
		n5.halt()
		n5.dir = n5.backup()
		if err := n3.Evict(context.Background(), n1.ID(), ""); !errors.Is(err, gossip.ErrNotAbove) {
			t.Errorf("sideways: %v", err)
		}
		streams := map[string]chan error{"to it": f.talk(n1), "of it": n1.talk(f), "of who it let in": n2.talk(f), "of a client to it": guest.talk(n1)}
		f.evicts(n1, f, n3)
		w.until(10*time.Second, "who it let in is out, and a client hears of both", func() bool {
			return all(states([]*actor{f, n3, guest}, n2), view.Evicted) && all(states([]*actor{guest}, n1), view.Evicted)
		})
		w.pass(100 * time.Millisecond)
		for what, ended := range streams {
			select {
			case <-ended:
			default:
				t.Fatalf("a stream %s goes on", what)
			}
		}
		w.until(2*time.Second, "no program is sent to it", func() bool {
			serving := n3.Serving("test.Echo")
			return len(serving) == 1 && serving[0].ID == f.ID()
		})
		const why = "evicted by g2gn1_"
		n1.refusedBy(why, f, n3)
		n2.refusedBy("its ancestor n1 was "+why, f, n3)
		for _, a := range []*actor{f, n3, guest} {
			if _, err := a.self.Ping(context.Background(), n1.ID()); err == nil || !strings.Contains(err.Error(), why) {
				t.Errorf("%s calls the evicted: %v", a.name, err)
			}
		}

		n4.start()
		n5.start()
		n7 := w.joiner(7, n3)
		honest := []*actor{f, n3, n4, n5, n7}
		w.until(20*time.Second, "who was away, was set back or is new has heard of it", func() bool {
			for _, a := range honest {
				if len(a.snapshot().Rulings) != 1 {
					return false
				}
			}
			return true
		})
		n1.refusedBy(why, honest...)
		haltAll(honest)
		for _, a := range honest {
			a.start()
			n1.refusedBy(why, a) // before it has talked to anybody
		}
		w.allAlive(20*time.Second, honest, len(honest)-1)

		if err := f.Vouch(context.Background(), n1.ID()); err != nil {
			t.Fatal(err)
		}
		w.allAlive(time.Minute, append([]*actor{n1, n2}, honest...), len(honest)+1)
		haltAll(append([]*actor{n1, n2, guest}, honest...))
	})
}

// The attack: a client-mode member is evicted and goes on calling.
func TestEvictedClientIsShutOut(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder(withEcho)
		n1 := w.joinerWith(1, f, withEcho)
		guest := w.client(2, f)
		w.settle()
		ended := guest.talk(n1)
		if err := f.Evict(context.Background(), guest.ID(), ""); err != nil {
			t.Fatal(err)
		}
		w.until(2*time.Second, "its stream ends", func() bool { return len(ended) > 0 })
		guest.refusedBy("evicted by g2gn1_", f, n1)
		haltAll([]*actor{f, n1, guest})
	})
}

// The attack: a token for several nodes leaked. Evicting it shuts out all that came by it, with those that they let in, and it is good for nobody more.
func TestEvictedTokenTakesAllAlong(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		token := f.token(gossip.NominateRequest{Uses: 3})
		n1, n2, n3, late := w.outsider(1), w.outsider(2), w.joiner(3, f), w.outsider(9)
		for _, a := range []*actor{n1, n2} {
			if _, err := a.Join(context.Background(), token, ""); err != nil {
				t.Fatal(err)
			}
		}
		n4 := w.joiner(4, n1)
		w.allAlive(time.Minute, []*actor{f, n1, n2, n3, n4}, 4)
		if _, err := (adminBackend{f.Node}).Rule(context.Background(), admin.RuleRequest{RuleRequest: gossip.RuleRequest{Token: token.ID().String()[:6]}}); err != nil {
			t.Fatal(err)
		}
		for _, out := range []*actor{n1, n2, n4} {
			w.until(2*time.Second, out.name+" is out", func() bool { return all(states([]*actor{f, n3}, out), view.Evicted) })
		}
		late.refused(token, "", "its token "+token.ID().String()+" was evicted by "+f.ID().Short(), f, n3)
		w.allAlive(time.Second, []*actor{f, n3}, 1)
		haltAll([]*actor{f, n1, n2, n3, n4, late})
	})
}

// The attack: the machine of the first member is stolen, above which there is the founder key alone. Any member has that key evict it and keep the others: the
// network goes on without it. What the thief then rules on those below him counts for nothing.
func TestFounderKeyEvictsTheFirstMember(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		key := f.founderKey()
		n1, n2 := w.joiner(1, f), w.joiner(2, f)
		n3 := w.joiner(3, n2)
		w.allAlive(time.Minute, []*actor{f, n1, n2, n3}, 3)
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
		honest := []*actor{n1, n2, n3}
		w.until(2*time.Second, "the first member is out everywhere", func() bool { return all(states(honest, f), view.Evicted) })
		f.refusedBy("evicted by the founder key", honest...)
		for _, below := range honest {
			if err := f.Evict(context.Background(), below.ID(), "revenge"); err != nil && !errors.Is(err, gossip.ErrNotAbove) {
				t.Error(err)
			}
		}
		honest = append(honest, w.joiner(4, n3))
		w.allAlive(20*time.Second, honest, 3)
		haltAll(append(honest, f))
	})
}

// An evicted node that calls on is listed for as long, so that it can be vouched for by its name. One that is gone is listed no more.
func TestEvictedIsListedWhileItCalls(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		n1, n2 := w.joiner(1, f), w.joiner(2, f)
		w.allAlive(10*time.Second, []*actor{f, n1, n2}, 2)
		f.evicts(n1, f)
		f.evicts(n2, f)
		gone := n2.ID()
		n2.kill()
		w.pass(15 * time.Minute)
		if p := f.peer(n1.ID()); p == nil || p.State != view.Evicted || f.peer(gone) != nil {
			t.Errorf("it lists the one that calls as %v, the one that is gone as %v", p, f.peer(gone))
		}
		haltAll([]*actor{f, n1})
	})
}

// accomplice is a stranger whom the key of a node lets in by hand, with a date of its choice.
func (a *actor) accomplice(ip string, at time.Time) *attacker {
	a.w.t.Helper()
	out := a.w.stranger(ip, a)
	key, chain := a.w.root(a)
	var err error
	if out.chain, err = chain.Admit(key, out.identity.Key(), pki.Nomination{Mode: pki.Server, MayNominate: true}, at); err != nil {
		a.w.t.Fatal(err)
	}
	out.mint(1, time.Hour)
	return out
}

func (a *attacker) ping(victim *actor) error {
	_, err := transport.Ping(context.Background(), a.to(victim))
	return err
}

// The attack: the thief of a node's key lets others in with dates of long ago, before the eviction and after it. Those are out, also where the ones that the
// node itself let in were kept; these go on, and let others in.
func TestEvictedKeyAdmitsNobody(t *testing.T) {
	testenv.Long(t)
	for _, keep := range []bool{false, true} {
		inWorld(t, 5*time.Millisecond, func(w *world) {
			f := w.founder()
			n1 := w.joiner(1, f)
			n2, n3 := w.joiner(2, n1), w.joiner(3, f)
			w.allAlive(time.Minute, []*actor{f, n1, n2, n3}, 3)
			year := 365 * 24 * time.Hour
			before := n1.accomplice("10.0.9.1", time.Now().Add(-year))
			if err := before.ping(f); err != nil {
				t.Fatal(err)
			}
			token := n1.token(gossip.NominateRequest{})
			w.settle()
			if _, err := (adminBackend{f.Node}).Rule(context.Background(), admin.RuleRequest{RuleRequest: gossip.RuleRequest{Peer: n1.ID(), KeepOthers: keep}}); err != nil {
				t.Fatal(err)
			}
			w.until(2*time.Second, "the evicted is out everywhere", func() bool { return all(states([]*actor{f, n3}, n1), view.Evicted) })
			const why = "its ancestor n1 was evicted by g2gn1_"
			for _, a := range []*attacker{before, n1.accomplice("10.0.9.2", time.Now().Add(-year)), n1.accomplice("10.0.9.3", time.Now())} {
				for _, victim := range []*actor{f, n3} {
					contains(t, a.ping(victim), why)
				}
			}
			joiner := w.outsider(4)
			if _, err := joiner.Join(context.Background(), token, f.Info().Register); err == nil {
				t.Error("a token of the evicted is good")
			}
			honest := []*actor{f, n3}
			if keep {
				honest = append(honest, n2, w.joiner(5, n2))
			} else {
				n2.refusedBy(why, f, n3)
			}
			w.allAlive(time.Minute, honest, len(honest)-1)
			if !keep {
				honest = append(honest, n2)
			}
			haltAll(append(honest, n1, joiner))
		})
	}
}

// The attack: an evicted node joins again with its identity. Who evicted it refuses, and all below; a member elsewhere can let it in.
func TestEvictedIsNotAdmitted(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		n1, n2 := w.joiner(1, f), w.joiner(2, f)
		n3, n4, used := w.joiner(3, n1), w.outsider(4), n1.token(gossip.NominateRequest{})
		if _, err := n4.Join(context.Background(), used, ""); err != nil {
			t.Fatal(err)
		}
		w.allAlive(time.Minute, []*actor{f, n1, n2, n3, n4}, 4)
		n1.evicts(n4, f, n1, n2, n3)
		key, err := os.ReadFile(filepath.Join(n4.dir, store.IdentityFile))
		if err != nil {
			t.Fatal(err)
		}
		n4.halt()
		n4.dir = t.TempDir()
		if err := os.WriteFile(filepath.Join(n4.dir, store.IdentityFile), key, 0o600); err != nil {
			t.Fatal(err)
		}
		n4.start()
		fresh, below := n1.token(gossip.NominateRequest{}), n3.token(gossip.NominateRequest{})
		for _, token := range []pki.Token{used, fresh, below} {
			_, err := n4.Join(context.Background(), token, "")
			contains(t, err, "evicted by "+n1.ID().Short()+": laptop stolen; with a new identity it can join")
		}
		if n1.nomination(fresh.ID()).Used+n3.nomination(below.ID()).Used != 0 {
			t.Error("the refusal uses tokens up")
		}
		if _, err := n4.Join(context.Background(), n2.token(gossip.NominateRequest{}), ""); err != nil {
			t.Errorf("elsewhere: %v", err)
		}
		nodes := []*actor{f, n1, n2, n3, n4}
		t.Log(w.allAlive(20*time.Second, nodes, 4))
		haltAll(nodes)
	})
}

// holds tells whether a node that runs holds a ruling on another.
func (a *actor) holds(id pki.ID) bool {
	return slices.ContainsFunc(a.snapshot().Rulings, func(s rulings.Sealed) bool { return s.Node == id })
}

// kept tells whether one is on the disk of a node that does not run.
func (a *actor) kept(id pki.ID, genesis pki.Genesis) bool {
	a.w.t.Helper()
	d, err := store.Open(a.dir)
	if err != nil {
		a.w.t.Fatal(err)
	}
	list, err := d.Rulings(genesis)
	if err := errors.Join(err, d.Close()); err != nil {
		a.w.t.Fatal(err)
	}
	return slices.ContainsFunc(list, func(s rulings.Sealed) bool { return s.Node == id })
}

// force evicts an ID that nobody knows.
func (a *actor) force(id pki.ID) error {
	_, err := adminBackend{a.Node}.Rule(context.Background(), admin.RuleRequest{RuleRequest: gossip.RuleRequest{Peer: id, Force: true}})
	return err
}

// The fault: the disk of a node fails, or the node dies, at each step while it evicts. What it said that it did, or told a peer, it has on its disk; and once
// it is back both hold the same.
func TestRulingsSurviveKills(t *testing.T) {
	testenv.Long(t)
	var f, a *actor
	everyStep(t, func(w *world, step int, dies bool) bool {
		if step == 1 {
			f = w.founder()
			a = w.joiner(1, f)
			w.allAlive(10*time.Second, []*actor{f, a}, 1)
			a.halt()
		}
		id := pki.ID{1, byte(step)}
		d := a.breaks(step, dies)
		done := false
		err := a.during(func() error {
			err := errors.Join(a.force(pki.ID{2, byte(step)}), a.force(id))
			done = err == nil
			w.pass(3 * time.Second)
			return err
		})
		broke := d.mended()
		if broke {
			d.said(err)
		} else if err != nil {
			t.Fatal(err)
		}
		if kept := a.kept(id, f.genesis()); !kept && (done || f.holds(id)) {
			t.Errorf("%s: the ruling is not on its disk: done %t, told %t", d, done, f.holds(id))
		}
		a.start()
		w.until(returnLimit, "both hold the same", func() bool { return listed(f, a) && listed(a, f) && f.holds(id) == a.holds(id) })
		if done && !f.holds(id) {
			t.Errorf("%s: the ruling is lost", d)
		}
		a.halt()
		if !broke {
			f.halt()
		}
		return broke
	})
}

// If both copies of the revocation records are damaged, the node starts, says so, and gets them from its peers.
func TestDamagedRulings(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		n1 := w.joiner(1, f)
		w.allAlive(10*time.Second, []*actor{f, n1}, 1)
		for i := range 5 {
			if err := f.force(pki.ID{1, byte(i)}); err != nil {
				t.Fatal(err)
			}
		}
		w.settle()
		n1.halt()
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
			w.until(returnLimit, "it holds all again", func() bool { return len(n1.snapshot().Rulings) == 5 })
			n1.halt()
			if !strings.Contains(log.String(), "rulings.db is damaged after ") {
				t.Errorf("%s: it says nothing: %s", what, log)
			}
		}
		f.halt()
	})
}

func TestEvictWithoutAuthorityIsRefused(t *testing.T) {
	inWorld(t, time.Millisecond, func(w *world) {
		ctx := context.Background()
		f := w.founder()
		pods := w.pods(1, 2, f.standing(time.Hour), f)
		all := []*actor{f, pods[0], pods[1]}
		defer haltAll(all)
		w.allAlive(20*time.Second, all, 2)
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
		w.pass(5 * time.Second)
		refused("undo the issuer's eviction", pods[0].Vouch(ctx, pods[1].ID()))
	})
}
