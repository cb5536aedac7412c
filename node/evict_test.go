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

// keyOf returns a thief that holds the node's key and current certificate.
func keyOf(of *testNode) thief { return thief{of.self, of.self.Leaf()} }

// expectRefusedBy calls each of others on a new connection with the node's credentials, and checks that the error
// contains why.
func (tn *testNode) expectRefusedBy(why string, others ...*testNode) {
	tn.nw.t.Helper()
	pool := transport.NewPool(transport.PoolConfig{Source: keyOf(tn), Registry: transport.NewRegistry(), Dial: tn.host.Dial})
	defer pool.Close()
	for _, other := range others {
		if err := keyOf(tn).call(other, pool); err == nil || !strings.Contains(err.Error(), why) {
			tn.nw.t.Errorf("call from %s to %s: got %v, want an error that contains %q", tn.name, other.name, err, why)
		}
	}
}

// openStream opens an echo stream to a peer. The returned channel receives the error that ends it.
func (tn *testNode) openStream(to *testNode) (ended chan error) {
	tn.nw.t.Helper()
	s, err := tn.dialPeer(to.ID().String()).NewStream(context.Background(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, echoStream)
	if err == nil {
		err = s.SendMsg(durationpb.New(0))
	}
	if err == nil {
		err = s.RecvMsg(new(durationpb.Duration))
	}
	if err != nil {
		tn.nw.t.Fatalf("opening a stream from %s to %s: %v", tn.name, to.name, err)
	}
	ended = make(chan error, 1)
	go func() { ended <- s.RecvMsg(new(durationpb.Duration)) }()
	return ended
}

// An evicted member keeps using its key. Its open streams end in both directions, and every member refuses its calls:
// one that saw the eviction, one that was offline, one that has restarted, one that joins later, and one restored from
// a backup. A vouch reinstates it and its descendant.
func TestEvictedMemberIsRefusedEverywhere(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder(withEcho)
		n1 := nw.joinServer(1, f, withEcho)
		n2 := nw.joinServer(2, n1)
		n3, n4, n5 := nw.joinServer(3, f), nw.joinServer(4, f), nw.joinServer(5, f)
		client := nw.joinClient(6, f)
		nw.waitForAlivePeers(time.Minute, []*testNode{f, n1, n2, n3, n4, n5}, 5)
		nw.advance(20 * time.Second) // until the state is on disk
		n4.stop()
		n5.stop()
		n5.dir = n5.backup()
		if err := n3.Evict(context.Background(), n1.ID(), ""); !errors.Is(err, gossip.ErrNotAbove) {
			t.Errorf("evicting a sibling: got %v, want ErrNotAbove", err)
		}
		streams := map[string]chan error{
			"to the evicted node": f.openStream(n1), "from the evicted node": n1.openStream(f), "from its descendant": n2.openStream(f),
			"from a client to the evicted node": client.openStream(n1),
		}
		f.evictAndWait(n1, f, n3)
		nw.waitFor(10*time.Second, "the descendant is evicted, and the client knows of both evictions", func() bool {
			return allInState(peerStates([]*testNode{f, n3, client}, n2), view.Evicted) && allInState(peerStates([]*testNode{client}, n1), view.Evicted)
		})
		nw.advance(100 * time.Millisecond)
		for what, ended := range streams {
			select {
			case <-ended:
			default:
				t.Fatalf("the stream %s is still open", what)
			}
		}
		nw.waitFor(2*time.Second, "the evicted node is no longer a provider", func() bool {
			serving := n3.Serving("test.Echo")
			return len(serving) == 1 && serving[0].ID == f.ID()
		})
		const why = "evicted by g2gn1_"
		n1.expectRefusedBy(why, f, n3)
		n2.expectRefusedBy("its ancestor n1 was "+why, f, n3)
		for _, a := range []*testNode{f, n3, client} {
			if _, err := a.self.Ping(context.Background(), n1.ID()); err == nil || !strings.Contains(err.Error(), why) {
				t.Errorf("ping from %s to the evicted node: got %v, want an error that names the eviction", a.name, err)
			}
		}

		// Nodes that were offline, are restored or join later learn of the eviction.
		n4.start()
		n5.start()
		n7 := nw.joinServer(7, n3)
		honest := []*testNode{f, n3, n4, n5, n7}
		nw.waitFor(20*time.Second, "the offline, restored and new nodes have the revocation record", func() bool {
			for _, a := range honest {
				if len(a.gossipSnapshot().Rulings) != 1 {
					return false
				}
			}
			return true
		})
		n1.expectRefusedBy(why, honest...)
		stopAll(honest)
		for _, a := range honest {
			a.start()
			n1.expectRefusedBy(why, a) // before it has contacted any peer
		}
		nw.waitForAlivePeers(20*time.Second, honest, len(honest)-1)

		if err := f.Vouch(context.Background(), n1.ID()); err != nil {
			t.Fatal(err)
		}
		nw.waitForAlivePeers(time.Minute, append([]*testNode{n1, n2}, honest...), len(honest)+1)
		stopAll(append([]*testNode{n1, n2, client}, honest...))
	})
}

// An evicted client-mode member loses its open stream, and its new calls are refused.
func TestEvictedClientIsRefused(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder(withEcho)
		n1 := nw.joinServer(1, f, withEcho)
		client := nw.joinClient(2, f)
		nw.settle()
		ended := client.openStream(n1)
		if err := f.Evict(context.Background(), client.ID(), ""); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(2*time.Second, "its stream ends", func() bool { return len(ended) > 0 })
		client.expectRefusedBy("evicted by g2gn1_", f, n1)
		stopAll([]*testNode{f, n1, client})
	})
}

// A token with several uses has leaked. Evicting the token evicts every node that used it and their descendants, and
// the token admits nobody else.
func TestEvictingATokenEvictsItsUsers(t *testing.T) {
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
			nw.waitFor(2*time.Second, out.name+" is evicted", func() bool {
				return allInState(peerStates([]*testNode{f, n3}, out), view.Evicted)
			})
		}
		late.expectJoinRefused(token, "", "its token "+token.ID().String()+" was evicted by "+f.ID().Short(), f, n3)
		nw.waitForAlivePeers(time.Second, []*testNode{f, n3}, 1)
		stopAll([]*testNode{f, n1, n2, n3, n4, late})
	})
}

// The first member's machine is stolen, and only the founder key has authority over it. Through any member, that key
// can evict it and keep its descendants. The evictions that the thief signs afterward have no effect.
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
		signed, err := key.Seal(pki.DomainRuling, planned.Network, planned.Rulings[0].Payload())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := (adminBackend{n1.Node}).Rule(context.Background(), admin.RuleRequest{Sealed: [][]byte{signed.AppendBinary(nil)}}); err != nil {
			t.Fatal(err)
		}
		honest := []*testNode{n1, n2, n3}
		nw.waitFor(2*time.Second, "every node sees the first member as evicted", func() bool {
			return allInState(peerStates(honest, f), view.Evicted)
		})
		f.expectRefusedBy("evicted by the founder key", honest...)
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

// An evicted node stays listed while it keeps calling, so that it can be vouched for by name. One that has stopped is
// forgotten.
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
			t.Errorf("the calling node is listed as %v and the stopped one as %v, want evicted and nil", p, f.peer(gone))
		}
		stopAll([]*testNode{f, n1})
	})
}

// accomplice returns an attacker whose admission is signed directly with the node's key, and dated at.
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

// A thief uses a node's key to sign backdated admissions, before and after its eviction. All of them are refused, even
// if the eviction keeps the node's real descendants. Those stay members and can admit others.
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
			nw.waitFor(2*time.Second, "every node sees the eviction", func() bool {
				return allInState(peerStates([]*testNode{f, n3}, n1), view.Evicted)
			})
			const why = "its ancestor n1 was evicted by g2gn1_"
			for _, a := range []*attacker{before, n1.accomplice("10.0.9.2", time.Now().Add(-year)), n1.accomplice("10.0.9.3", time.Now())} {
				for _, victim := range []*testNode{f, n3} {
					expectErrorContains(t, a.ping(victim), why)
				}
			}
			joiner := nw.startUnjoined(4)
			if _, err := joiner.Join(context.Background(), token, f.Info().Register); err == nil {
				t.Error("a token of the evicted node still admits a joiner")
			}
			honest := []*testNode{f, n3}
			if keep {
				honest = append(honest, n2, nw.joinServer(5, n2))
			} else {
				n2.expectRefusedBy(why, f, n3)
			}
			nw.waitForAlivePeers(time.Minute, honest, len(honest)-1)
			if !keep {
				honest = append(honest, n2)
			}
			stopAll(append(honest, n1, joiner))
		})
	}
}

// An evicted node tries to join again with the same identity. The evicting node and its descendants refuse it, but a
// member of another branch can admit it.
func TestEvictedIdentityRejoinsOnlyInAnotherBranch(t *testing.T) {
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
			t.Error("a refused join consumed a use of its token")
		}
		if _, err := n4.Join(context.Background(), n2.newToken(gossip.NominateRequest{}), ""); err != nil {
			t.Errorf("joining in another branch: %v", err)
		}
		nodes := []*testNode{f, n1, n2, n3, n4}
		t.Log(nw.waitForAlivePeers(20*time.Second, nodes, 4))
		stopAll(nodes)
	})
}

// hasSavedRevocation reports whether a stopped node's data directory has a revocation record for id.
func (tn *testNode) hasSavedRevocation(id pki.ID, genesis pki.Genesis) bool {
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

// forceEvict evicts an ID that no member knows.
func (tn *testNode) forceEvict(id pki.ID) error {
	_, err := adminBackend{tn.Node}.Rule(context.Background(), admin.RuleRequest{RuleRequest: gossip.RuleRequest{Peer: id, Force: true}})
	return err
}

// The disk fails, or the node crashes, at each step of an eviction. A revocation record that the node has acknowledged
// or sent to a peer is on its disk, and after a restart both nodes agree.
func TestRevocationRecordsSurviveDiskFaults(t *testing.T) {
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
		d := a.failAtStep(step, dies)
		done := false
		err := a.runDuring(func() error {
			err := errors.Join(a.forceEvict(pki.ID{2, byte(step)}), a.forceEvict(id))
			done = err == nil
			nw.advance(3 * time.Second)
			return err
		})
		broke := d.repair()
		if broke {
			d.expectReported(err)
		} else if err != nil {
			t.Fatal(err)
		}
		if kept := a.hasSavedRevocation(id, f.genesis()); !kept && (done || f.hasRevocation(id)) {
			t.Errorf("%s: the revocation record is not on disk: acknowledged %t, sent to the peer %t", d, done, f.hasRevocation(id))
		}
		a.start()
		nw.waitFor(rejoinTimeout, "both nodes agree on the revocation record", func() bool {
			return seesAlive(f, a) && seesAlive(a, f) && f.hasRevocation(id) == a.hasRevocation(id)
		})
		if done && !f.hasRevocation(id) {
			t.Errorf("%s: the acknowledged revocation record is lost", d)
		}
		a.stop()
		if !broke {
			f.stop()
		}
		return broke
	})
}

// If both copies of the revocation records are damaged, the node starts, says so, and gets them from its peers.
func TestDamagedRevocationRecordsAreFetchedAgain(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		nw.waitForAlivePeers(10*time.Second, []*testNode{f, n1}, 1)
		for i := range 5 {
			if err := f.forceEvict(pki.ID{1, byte(i)}); err != nil {
				t.Fatal(err)
			}
		}
		nw.settle()
		n1.stop()
		file := filepath.Join(n1.dir, store.RulingsFile)
		for what, damage := range map[string]func([]byte) []byte{
			"emptied":     func([]byte) []byte { return nil },
			"truncated":   func(b []byte) []byte { return b[:len(b)/2] },
			"bit flipped": func(b []byte) []byte { b[len(b)/2] ^= 1; return b },
			"padded":      func(b []byte) []byte { return append(b, make([]byte, 1000)...) },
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
			nw.waitFor(rejoinTimeout, "the node has all revocation records again", func() bool {
				return len(n1.gossipSnapshot().Rulings) == 5
			})
			n1.stop()
			if !strings.Contains(log.String(), "rulings.db is damaged after ") {
				t.Errorf("%s: the log does not report the damage: %s", what, log)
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
