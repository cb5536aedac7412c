package integration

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

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// keyOf returns a thief that holds the node's key and current certificate.
func keyOf(of *testNode) thief { return thief{of.parts.Self, of.parts.Self.Certificate()} }

// expectRefusedBy calls each of others on a new connection with the node's credentials, and checks that the error
// contains reason.
func (tn *testNode) expectRefusedBy(reason string, others ...*testNode) {
	tn.nw.t.Helper()
	pool := transport.NewPool(transport.PoolConfig{Source: keyOf(tn), Registry: transport.NewRegistry(), Dial: tn.host.Dial})
	defer pool.Close()
	for _, other := range others {
		if err := keyOf(tn).call(other, pool); err == nil || !strings.Contains(err.Error(), reason) {
			tn.nw.t.Errorf("call from %s to %s: got %v, want an error that contains %q", tn.name, other.name, err, reason)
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
		founder := nw.startFounder(withEcho)
		evicted := nw.joinServer(1, founder, withEcho)
		descendant := nw.joinServer(2, evicted)
		sibling, offline, restored := nw.joinServer(3, founder), nw.joinServer(4, founder), nw.joinServer(5, founder)
		client := nw.joinClient(6, founder)
		nw.waitForAlivePeers(time.Minute, []*testNode{founder, evicted, descendant, sibling, offline, restored}, 5)
		nw.advance(20 * time.Second) // until the state is on disk
		offline.stop()
		restored.stop()
		restored.dir = restored.backup()
		if err := sibling.Evict(context.Background(), evicted.ID(), ""); !errors.Is(err, gossip.ErrNotAbove) {
			t.Errorf("evicting a sibling: got %v, want ErrNotAbove", err)
		}

		// The eviction ends every open stream.
		streams := map[string]chan error{
			"to the evicted node": founder.openStream(evicted), "from the evicted node": evicted.openStream(founder), "from its descendant": descendant.openStream(founder),
			"from a client to the evicted node": client.openStream(evicted),
		}
		founder.evictAndWait(evicted, founder, sibling)
		nw.waitFor(10*time.Second, "the descendant is evicted, and the client knows of both evictions", func() bool {
			return allInState(peerStates([]*testNode{founder, sibling, client}, descendant), view.Evicted) &&
				allInState(peerStates([]*testNode{client}, evicted), view.Evicted)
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
			serving := sibling.Serving("test.Echo")
			return len(serving) == 1 && serving[0].ID == founder.ID()
		})
		const why = "evicted by g2gn1_"
		evicted.expectRefusedBy(why, founder, sibling)
		descendant.expectRefusedBy("its ancestor n1 was "+why, founder, sibling)
		for _, tn := range []*testNode{founder, sibling, client} {
			if _, err := tn.parts.Self.Ping(context.Background(), evicted.ID()); err == nil || !strings.Contains(err.Error(), why) {
				t.Errorf("ping from %s to the evicted node: got %v, want an error that names the eviction", tn.name, err)
			}
		}

		// Nodes that were offline, are restored or join later learn of the eviction.
		offline.start()
		restored.start()
		newcomer := nw.joinServer(7, sibling)
		honest := []*testNode{founder, sibling, offline, restored, newcomer}
		nw.waitFor(20*time.Second, "the offline, restored and new nodes have the revocation record", func() bool {
			for _, tn := range honest {
				if len(tn.gossipSnapshot().Revocations) != 1 {
					return false
				}
			}
			return true
		})
		evicted.expectRefusedBy(why, honest...)

		// The revocation record survives a restart.
		stopAll(honest)
		for _, tn := range honest {
			tn.start()
			evicted.expectRefusedBy(why, tn) // before it has contacted any peer
		}
		nw.waitForAlivePeers(20*time.Second, honest, len(honest)-1)

		if err := founder.Vouch(context.Background(), evicted.ID()); err != nil {
			t.Fatal(err)
		}
		nw.waitForAlivePeers(time.Minute, append([]*testNode{evicted, descendant}, honest...), len(honest)+1)
		stopAll(append([]*testNode{evicted, descendant, client}, honest...))
	})
}

// An evicted client-mode member loses its open stream, and its new calls are refused.
func TestEvictedClientIsRefused(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder(withEcho)
		n1 := nw.joinServer(1, founder, withEcho)
		client := nw.joinClient(2, founder)
		nw.settle()
		ended := client.openStream(n1)
		if err := founder.Evict(context.Background(), client.ID(), ""); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(2*time.Second, "its stream ends", func() bool { return len(ended) > 0 })
		client.expectRefusedBy("evicted by g2gn1_", founder, n1)
		stopAll([]*testNode{founder, n1, client})
	})
}

// A token with several uses has leaked. Evicting the token evicts every node that used it and their descendants, and
// the token admits nobody else.
func TestEvictingATokenEvictsItsUsers(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		token := f.newToken(node.NominateRequest{Uses: 3})
		user1, user2 := nw.startUnjoined(1), nw.startUnjoined(2)
		bystander := nw.joinServer(3, f) // with another token
		late := nw.startUnjoined(9)
		for _, tn := range []*testNode{user1, user2} {
			if _, err := tn.Join(context.Background(), token, ""); err != nil {
				t.Fatal(err)
			}
		}
		descendant := nw.joinServer(4, user1)
		nw.waitForAlivePeers(time.Minute, []*testNode{f, user1, user2, bystander, descendant}, 4)
		byPrefix := members.RevocationRequest{RevocationRequest: gossip.RevocationRequest{Token: token.ID().String()[:6]}}
		if _, err := f.parts.Evictor.ApplyRevocation(context.Background(), byPrefix); err != nil {
			t.Fatal(err)
		}
		for _, evicted := range []*testNode{user1, user2, descendant} {
			nw.waitFor(2*time.Second, evicted.name+" is evicted", func() bool {
				return allInState(peerStates([]*testNode{f, bystander}, evicted), view.Evicted)
			})
		}
		late.expectJoinRefused(token, "", "its token "+token.ID().String()+" was evicted by "+f.ID().Short(), f, bystander)
		nw.waitForAlivePeers(time.Second, []*testNode{f, bystander}, 1)
		stopAll([]*testNode{f, user1, user2, bystander, descendant, late})
	})
}

// The first member's machine is stolen, and only the founder key has authority over it. Through any member, that key
// can evict it and keep its descendants. The evictions that the thief signs afterward have no effect.
func TestFounderKeyEvictsTheFirstMember(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		stolen := nw.startFounder()
		founderKey := stolen.founderKey()
		n1, n2 := nw.joinServer(1, stolen), nw.joinServer(2, stolen)
		n3 := nw.joinServer(3, n2)
		nw.waitForAlivePeers(time.Minute, []*testNode{stolen, n1, n2, n3}, 3)

		// Plan the eviction on n1, sign it with the founder key, and submit it there.
		req := members.RevocationRequest{RevocationRequest: gossip.RevocationRequest{Peer: stolen.ID(), KeepOthers: true, Founder: true}}
		planned, err := n1.parts.Evictor.ApplyRevocation(context.Background(), req)
		if err != nil {
			t.Fatal(err)
		}
		signed, err := founderKey.Sign(pki.DomainRevocation, planned.Network, planned.Revocations[0].Payload())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n1.parts.Evictor.ApplyRevocation(context.Background(), members.RevocationRequest{Signed: [][]byte{signed.AppendBinary(nil)}}); err != nil {
			t.Fatal(err)
		}
		honest := []*testNode{n1, n2, n3}
		nw.waitFor(2*time.Second, "every node sees the first member as evicted", func() bool {
			return allInState(peerStates(honest, stolen), view.Evicted)
		})
		stolen.expectRefusedBy("evicted by the founder key", honest...)

		// Whether or not the stolen node accepts these requests, the others must stay members.
		for _, descendant := range honest {
			err := stolen.Evict(context.Background(), descendant.ID(), "revenge")
			if err != nil && !errors.Is(err, gossip.ErrNotAbove) {
				expectUnconfirmed(t, err)
			}
		}
		honest = append(honest, nw.joinServer(4, n3))
		nw.waitForAlivePeers(20*time.Second, honest, 3)
		stopAll(append(honest, stolen))
	})
}

// An evicted node stays listed while it keeps calling, so that it can be vouched for by name. One that has stopped is
// forgotten.
func TestEvictedIsListedWhileItCalls(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		calling, stopped := nw.joinServer(1, founder), nw.joinServer(2, founder)
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, calling, stopped}, 2)
		founder.evictAndWait(calling, founder)
		founder.evictAndWait(stopped, founder)
		stoppedID := stopped.ID()
		stopped.kill()
		nw.advance(15 * time.Minute)
		if p := founder.peer(calling.ID()); p == nil || p.State != view.Evicted || founder.peer(stoppedID) != nil {
			t.Errorf("the calling node is listed as %v and the stopped one as %v, want evicted and nil", p, founder.peer(stoppedID))
		}
		stopAll([]*testNode{founder, calling})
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
	for _, keepOthers := range []bool{false, true} {
		runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
			founder := nw.startFounder()
			n1 := nw.joinServer(1, founder)
			descendant, n3 := nw.joinServer(2, n1), nw.joinServer(3, founder)
			nw.waitForAlivePeers(time.Minute, []*testNode{founder, n1, descendant, n3}, 3)
			year := 365 * 24 * time.Hour
			earlyAccomplice := n1.accomplice("10.0.9.1", time.Now().Add(-year))
			if err := earlyAccomplice.ping(founder); err != nil {
				t.Fatal(err)
			}
			token := n1.newToken(node.NominateRequest{})
			nw.settle()
			if _, err := founder.parts.Evictor.ApplyRevocation(context.Background(),
				members.RevocationRequest{RevocationRequest: gossip.RevocationRequest{Peer: n1.ID(), KeepOthers: keepOthers}}); err != nil {
				t.Fatal(err)
			}
			nw.waitFor(2*time.Second, "every node sees the eviction", func() bool {
				return allInState(peerStates([]*testNode{founder, n3}, n1), view.Evicted)
			})
			const why = "its ancestor n1 was evicted by g2gn1_"
			for _, a := range []*attacker{earlyAccomplice, n1.accomplice("10.0.9.2", time.Now().Add(-year)),
				n1.accomplice("10.0.9.3", time.Now())} {
				for _, victim := range []*testNode{founder, n3} {
					expectErrorContains(t, a.ping(victim), why)
				}
			}
			joiner := nw.startUnjoined(4)
			if _, err := joiner.Join(context.Background(), token, founder.Info().Register); err == nil {
				t.Error("a token of the evicted node still admits a joiner")
			}
			honest := []*testNode{founder, n3}
			if keepOthers {
				honest = append(honest, descendant, nw.joinServer(5, descendant))
			} else {
				descendant.expectRefusedBy(why, founder, n3)
			}
			nw.waitForAlivePeers(time.Minute, honest, len(honest)-1)
			if !keepOthers {
				honest = append(honest, descendant) // only to stop it
			}
			stopAll(append(honest, n1, joiner))
		})
	}
}

// An evicted node tries to join again with the same identity. The evicting node and its descendants refuse it, but a
// member of another branch can admit it.
func TestEvictedIdentityRejoinsOnlyInAnotherBranch(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		evictor, otherBranch := nw.joinServer(1, founder), nw.joinServer(2, founder)
		descendant := nw.joinServer(3, evictor)
		evicted := nw.startUnjoined(4)
		used := evictor.newToken(node.NominateRequest{})
		if _, err := evicted.Join(context.Background(), used, ""); err != nil {
			t.Fatal(err)
		}
		nw.waitForAlivePeers(time.Minute, []*testNode{founder, evictor, otherBranch, descendant, evicted}, 4)
		evictor.evictAndWait(evicted, founder, evictor, otherBranch, descendant)

		// The evicted node keeps only its identity.
		key, err := os.ReadFile(filepath.Join(evicted.dir, store.IdentityFile))
		if err != nil {
			t.Fatal(err)
		}
		evicted.stop()
		evicted.dir = t.TempDir()
		if err := os.WriteFile(filepath.Join(evicted.dir, store.IdentityFile), key, 0o600); err != nil {
			t.Fatal(err)
		}
		evicted.start()
		fresh, ofDescendant := evictor.newToken(node.NominateRequest{}), descendant.newToken(node.NominateRequest{})
		for _, token := range []pki.Token{used, fresh, ofDescendant} {
			_, err := evicted.Join(context.Background(), token, "")
			expectErrorContains(t, err, "evicted by "+evictor.ID().Short()+": laptop stolen; with a new identity it can join")
		}
		if evictor.nomination(fresh.ID()).Used+descendant.nomination(ofDescendant.ID()).Used != 0 {
			t.Error("a refused join consumed a use of its token")
		}
		if _, err := evicted.Join(context.Background(), otherBranch.newToken(node.NominateRequest{}), ""); err != nil {
			t.Errorf("joining in another branch: %v", err)
		}
		nodes := []*testNode{founder, evictor, otherBranch, descendant, evicted}
		took := nw.waitForAlivePeers(20*time.Second, nodes, 4)
		t.Log(took)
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
	list, err := d.Revocations(genesis)
	if err := errors.Join(err, d.Close()); err != nil {
		tn.nw.t.Fatal(err)
	}
	return slices.ContainsFunc(list, func(s records.SignedRevocation) bool { return s.Node == id })
}

// forceEvict evicts an ID that no member knows.
func (tn *testNode) forceEvict(id pki.ID) error {
	_, err := tn.parts.Evictor.ApplyRevocation(context.Background(), members.RevocationRequest{RevocationRequest: gossip.RevocationRequest{Peer: id, Force: true}})
	return err
}

// The disk fails, or the node crashes, at each step of an eviction. A revocation record that the node has acknowledged
// or sent to a peer is on its disk, and after a restart both nodes agree.
func TestRevocationRecordsSurviveDiskFaults(t *testing.T) {
	testenv.Long(t)
	var peer, signer *testNode
	everyStep(t, func(nw *testNetwork, step int, crashes bool) bool {
		if step == 1 {
			peer = nw.startFounder()
			signer = nw.joinServer(1, peer)
			nw.waitForAlivePeers(10*time.Second, []*testNode{peer, signer}, 1)
			signer.stop()
		}
		id := pki.ID{1, byte(step)}
		fault := signer.failAtStep(step, crashes)
		acked := false
		err := signer.runDuring(func() error {
			err := errors.Join(signer.forceEvict(pki.ID{2, byte(step)}), signer.forceEvict(id))
			acked = err == nil
			nw.advance(3 * time.Second)
			return err
		})
		faulted := fault.repair()
		if faulted {
			fault.expectReported(err)
		} else if err != nil {
			t.Fatal(err)
		}
		if saved := signer.hasSavedRevocation(id, peer.genesis()); !saved && (acked || peer.hasRevocation(id)) {
			t.Errorf("%s: the revocation record is not on disk: acknowledged %t, sent to the peer %t", fault, acked,
				peer.hasRevocation(id))
		}
		signer.start()
		nw.waitFor(rejoinTimeout, "both nodes agree on the revocation record", func() bool {
			return seesAlive(peer, signer) && seesAlive(signer, peer) && peer.hasRevocation(id) == signer.hasRevocation(id)
		})
		if acked && !peer.hasRevocation(id) {
			t.Errorf("%s: the acknowledged revocation record is lost", fault)
		}
		signer.stop()
		if !faulted {
			peer.stop()
		}
		return faulted
	})
}

// If both copies of the revocation records are damaged, the node starts, says so, and gets them from its peers.
func TestDamagedRevocationRecordsAreFetchedAgain(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, n1}, 1)
		for i := range 5 {
			if err := founder.forceEvict(pki.ID{1, byte(i)}); err != nil {
				t.Fatal(err)
			}
		}
		nw.settle()
		n1.stop()
		file := filepath.Join(n1.dir, store.RevocationsFile)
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
				return len(n1.gossipSnapshot().Revocations) == 5
			})
			n1.stop()
			if !strings.Contains(log.String(), "rulings.db is damaged after ") {
				t.Errorf("%s: the log does not report the damage: %s", what, log)
			}
		}
		founder.stop()
	})
}

// A member that joined with a standing token can neither evict a node that is not its descendant, nor undo an eviction by
// the token's issuer.
func TestEvictWithoutAuthorityIsRefused(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		issuer := nw.startFounder()
		pods := nw.joinManyWithToken(1, 2, issuer.newStandingToken(time.Hour), issuer)
		all := []*testNode{issuer, pods[0], pods[1]}
		nw.waitForAlivePeers(20*time.Second, all, 2)
		expectRefused := func(what string, err error) {
			t.Helper()
			if !errors.Is(err, node.ErrRefused) || !errors.Is(err, gossip.ErrNotAbove) {
				t.Errorf("%s: got %v, want ErrRefused and ErrNotAbove", what, err)
			}
		}
		expectRefused("evict a member of the same token", pods[0].Evict(ctx, pods[1].ID(), ""))
		expectRefused("evict the token's issuer", pods[0].Evict(ctx, issuer.ID(), ""))
		expectRefused("evict an unknown node", pods[0].Evict(ctx, node.ID{1}, ""))
		if err := issuer.Evict(ctx, pods[1].ID(), ""); err != nil {
			t.Fatal(err)
		}
		nw.advance(5 * time.Second)
		expectRefused("undo the issuer's eviction", pods[0].Vouch(ctx, pods[1].ID()))
	})
}
