package gossip

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

var autoRelays = RelaySettings{Offer: true, Use: []string{relayAuto}}

// A bench is a single machine. The test supplies the responses of its peers.
type bench struct {
	*testNode
	peers map[string]*view.Entry
}

// newBench makes a node at 192.168.1.2 with active peers that offer to relay, each given as its
// name followed by its hosts.
func newBench(t *testing.T, seed uint64, peers ...string) bench {
	b := bench{newNetwork(t, seed).addNode("edge", nil, pki.Server), map[string]*view.Entry{}}
	if err := b.Configure(startTime, Settings{Name: "edge", Addresses: []string{"192.168.1.2:1"}, Interval: time.Second, Relay: autoRelays}); err != nil {
		t.Fatal(err)
	}
	for i, peer := range peers {
		c := b.fakeMember(i)
		fields := strings.Fields(peer)
		c.Name = fields[0]
		c.Addresses = nil
		c.OffersRelay = true
		for _, host := range fields[1:] {
			c.Addresses = append(c.Addresses, host+":1")
		}
		b.peers[c.Name] = b.putMember(c, view.Alive)
		b.activate(c.ID)
	}
	return b
}

// runReachTest runs one reachability test, and the tests of relays that follow from it. For the node's own addresses,
// answer gives each tester's response, or nil for none. Every peer can connect to every other of the same IP version,
// except at the addresses in 192.168.0.0/16.
func (b bench) runReachTest(answer func(peer string) *ReachResponse) {
	b.reach.test.next = startTime
	b.reach.testReach(startTime)
	for sends := b.Effects().Sends; len(sends) > 0; sends = b.Effects().Sends {
		for _, s := range sends {
			req, ok := s.Request.(ReachRequest)
			if !ok {
				continue
			}
			if e := lists.Find(b.view.Entries(), func(e *view.Entry) bool { return slices.Contains(e.Addresses, req.Address) }); e != nil {
				// The address is a relay's. A tester that connects there reports that it found the relay instead of
				// this node.
				resp := ReachResponse{Error: "expected node " + b.ID().String() + ", found " + e.ID.String()}
				if strings.HasPrefix(req.Address, "192.168.") || familyOf(req.Address)&familiesOf(b.Held(s.To).Addresses) == 0 {
					resp.Error = "timeout"
				}
				b.Reply(startTime, s.Call, resp)
			} else if resp := answer(b.Held(s.To).Name); resp != nil {
				b.Reply(startTime, s.Call, *resp)
			} else {
				b.Fail(startTime, s.Call, Unanswered)
			}
		}
	}
}

// failsAt returns responses for runReachTest in which only the named tester fails to connect. If no peer has that
// name, all testers connect.
func failsAt(name string) func(string) *ReachResponse {
	return func(peer string) *ReachResponse {
		if peer == name {
			return &ReachResponse{Error: "timeout"}
		}
		return &ReachResponse{}
	}
}

// wantedNames returns the names of the relays that the node wants, in order and separated by spaces.
func (b bench) wantedNames() string {
	var names []string
	for _, c := range b.WantedRelays() {
		names = append(names, c.Name)
	}
	return strings.Join(names, " ")
}

// A node that a tester cannot reach chooses up to two relays. Each case lists all choices that 40 seeds must produce.
// The first peer, usually named "witness", is the tester that fails to connect.
func TestChoiceOfRelays(t *testing.T) {
	testenv.Long(t)
	for name, c := range map[string]struct {
		peers []string // the first fails to connect, and the others have called
		want  string   // the possible outcomes, separated by commas; each lists the relays in order
	}{
		"public before the tester": {[]string{"witness 10.1.0.1", "public 198.51.100.1", "private 10.2.0.1"}, "public witness"},
		"the tester before others": {[]string{"witness 10.1.0.1", "a 10.2.0.1", "cgnat 100.64.0.1"}, "witness a,witness cgnat"},
		"no neighbor":              {[]string{"witness 198.51.100.1", "neighbor 192.168.1.3"}, "witness"},
		"a gateway":                {[]string{"witness 10.1.0.1", "gateway 192.168.1.1 10.1.0.2"}, "witness gateway"},
		"another subnet":           {[]string{"a 198.51.100.1", "b 198.51.100.2", "c 203.0.113.1"}, "a c,b c,c a,c b"},
		"the tester's IP version":  {[]string{"witness [2001:db8::1]", "v4 198.51.100.1", "dual 10.1.0.1 [fd00::1]"}, "witness dual"},
	} {
		seen := map[string]bool{}
		for seed := range uint64(40) {
			b := newBench(t, seed, c.peers...)
			for _, peer := range c.peers[1:] {
				b.calledBy(startTime, b.peers[strings.Fields(peer)[0]].ID, PushRequest{})
			}
			b.runReachTest(failsAt(strings.Fields(c.peers[0])[0]))
			seen[b.wantedNames()] = true
		}
		want := strings.Split(c.want, ",")
		if len(seen) != len(want) || slices.ContainsFunc(want, func(s string) bool { return !seen[s] }) {
			t.Errorf("%s: chose %v, want %q", name, seen, want)
		}
	}
}

// No tester can reach the node. Of three relays that differ only in their RTT, it chooses the two within twice the
// lowest.
func TestNearRelaysAreChosen(t *testing.T) {
	for seed := range uint64(20) {
		b := newBench(t, seed, "a 198.51.100.1", "b 198.51.101.1", "far 198.51.102.1")
		for name, ms := range map[string]int{"a": 10, "b": 19, "far": 60} {
			b.Timed(startTime, b.peers[name].ID, slices.Repeat([]time.Duration{time.Duration(ms) * time.Millisecond}, 8))
		}
		b.runReachTest(func(string) *ReachResponse { return &ReachResponse{Error: "timeout"} })
		if b.wantedNames() != "a b" && b.wantedNames() != "b a" {
			t.Errorf("seed %d: chose %q, want a and b", seed, b.wantedNames())
		}
	}
}

// A node takes relays only on firm evidence that it is unreachable, and gives them up only after reachGood successful
// tests in a row.
func TestEvidenceForRelays(t *testing.T) {
	b := newBench(t, 1, "a 198.51.100.1", "b 203.0.113.1")
	expectRelays := func(when string, needed bool) {
		t.Helper()
		if s := b.Snapshot(startTime); s.Relay.Needed != needed || (b.wantedNames() != "") != needed {
			t.Fatalf("%s: got the status %+v and the relays %q, want relays: %t", when, s.Relay, b.wantedNames(), needed)
		}
	}

	// Testers that do not respond are no evidence.
	for range 5 {
		b.runReachTest(func(string) *ReachResponse { return nil })
		expectRelays("without an answer", false)
	}
	if b.peers["a"].Unreachable || b.detector.Suspects(b.peers["a"].ID) {
		t.Error("a tester that did not respond is suspected or marked unreachable")
	}

	// Slow handshakes count as a failure only after reachGood tests in a row.
	for i := range reachGood {
		b.runReachTest(func(string) *ReachResponse { return &ReachResponse{Error: "timeout", Slow: true} })
		expectRelays("after a slow handshake", i == reachGood-1)
	}

	// Each failure restarts the count of successful tests.
	for range 2 {
		b.runReachTest(failsAt("b"))
		for range reachGood - 1 {
			b.runReachTest(failsAt("nobody"))
			expectRelays("after a good test", true)
		}
	}
	b.runReachTest(failsAt("nobody"))
	expectRelays("after enough good tests", false)
	if !b.MemberRecord().OffersRelay {
		t.Error("the node does not offer to relay again")
	}

	// After a peer has called, one failed routine test only triggers a full test.
	b.calledBy(startTime, b.peers["a"].ID, PushRequest{})
	b.runReachTest(failsAt("b"))
	expectRelays("after a routine test that failed", false)
	if b.reach.test.next.After(startTime) {
		t.Error("the full test is not due at once after the failed routine test")
	}
	b.runReachTest(failsAt("b"))
	expectRelays("after the full test", true)
}

// relayAddresses selects and orders the addresses at which a node announces a relay. It is given all of the relay's
// addresses, the one that the node dialed, and the one that a caller reached.
func TestRelayAddresses(t *testing.T) {
	for _, c := range []struct{ all, dialed, reached, want string }{
		{"10.0.0.1:1 172.17.0.1:1", "10.0.0.1:1", "", "10.0.0.1:1"},
		{"10.244.0.1:1 172.17.0.1:1 10.0.0.1:1", "10.0.0.1:1", "", "10.0.0.1:1 10.244.0.1:1"},
		{"10.0.0.1:1 198.51.100.1:1", "10.0.0.1:1", "", "198.51.100.1:1 10.0.0.1:1"},
		{"198.51.100.1:1 198.51.100.2:1 [2001:db8::1]:1", "198.51.100.2:1", "", "198.51.100.2:1 [2001:db8::1]:1 198.51.100.1:1"},
		{"10.0.0.1:1 198.51.100.1:1", "10.0.0.1:1", "10.0.0.1:1", "10.0.0.1:1 198.51.100.1:1"},
		{"10.244.0.1:1 10.0.0.1:30001", "10.244.0.1:1", "10.0.0.1:30001", "10.0.0.1:30001 10.244.0.1:1"},
		{"10.244.0.1:1 pod.svc:1 lb.example:1", "lb.example:1", "pod.svc:1", "pod.svc:1 lb.example:1 10.244.0.1:1"},
	} {
		// The node has one caller, which has reached the relay at c.reached. The relay has the zero ID.
		rc := reachability{test: reachTest{callers: []*caller{{verdicts: map[pki.ID]verdict{{}: {address: c.reached}}}}}}
		l := &relayLink{record: &view.MemberRecord{Addresses: strings.Fields(c.all)}, RelayState: RelayState{Dialed: c.dialed}}
		if got := strings.Join(rc.relayAddresses(l), " "); got != c.want {
			t.Errorf("relay at %q, dialed at %q and reached at %q: got %q, want %q", c.all, c.dialed, c.reached, got, c.want)
		}
	}
}

// relayedBench returns a node with one relay, which has accepted it, and that relay's ID.
func relayedBench(t *testing.T) (bench, pki.ID) {
	b := newBench(t, 1, "relay 198.51.100.1")
	b.runReachTest(failsAt("relay"))
	b.RelayUp(startTime, b.peers["relay"].ID, RelayState{RegisterPort: 2})
	return b, b.peers["relay"].ID
}

// A token lists the relay's registration address second, even if the node's own addresses would fill the token.
func TestTokenAddressesIncludeRelay(t *testing.T) {
	b, _ := relayedBench(t)
	var own []string
	for i := range pki.MaxTokenAddresses {
		own = append(own, fmt.Sprintf("10.0.0.%d:2", i))
	}
	if got := b.TokenAddresses(own); len(got) != len(own) || got[0] != own[0] || got[1] != "198.51.100.1:2" {
		t.Errorf("TokenAddresses: got %v, want %d addresses that begin with %s and 198.51.100.1:2", got, len(own), own[0])
	}
}

// A relay whose state changes ten times a second causes few new member records. Peers ignore a node that publishes
// records too fast, and would then declare it dead.
// A relay can still report falsely that it is throttling.
func TestRelayCannotFloodTheMemberRecord(t *testing.T) {
	b, relay := relayedBench(t)
	records := map[uint64]bool{}
	for i := range 600 {
		b.RelayUp(startTime.Add(time.Duration(i)*100*time.Millisecond), relay, RelayState{Throttled: i%2 == 0})
		records[b.MemberRecord().Sequence] = true
	}
	// Throttling is announced for at least relayGrace (10 s). That allows two changes in each of six such periods, in
	// addition to the first record.
	if len(records) > 13 {
		t.Errorf("published %d member records in a minute, want at most 13", len(records))
	}
}

// A relay that fails whenever it has worked is asked again at once each time, and causes few new member records.
func TestRelayThatKeepsFailing(t *testing.T) {
	b, relay := relayedBench(t)
	records := map[uint64]bool{}
	for now := startTime; now.Before(startTime.Add(time.Minute)); {
		b.RelayUp(now, relay, RelayState{})
		records[b.MemberRecord().Sequence] = true
		if len(b.MemberRecord().Relays) == 0 {
			t.Fatalf("after %s, the relay works but is not announced", now.Sub(startTime))
		}

		b.RelayDown(now, relay, "it is shutting down", false)
		records[b.MemberRecord().Sequence] = true
		now = now.Add(2 * firstRetry)
		b.reach.tendRelays(now)
		if len(b.WantedRelays()) == 0 {
			t.Fatalf("after %s, the relay is still avoided", now.Sub(startTime))
		}
	}
	if len(records) > 13 {
		t.Errorf("published %d member records in a minute, want at most 13", len(records))
	}

	b.RelayDown(startTime.Add(time.Minute), relay, "timeout", false)
	b.reach.relays.links = nil
	b.reach.announceRelays(startTime.Add(time.Minute + relayGrace))
	if got := b.MemberRecord().Relays; len(got) > 0 {
		t.Errorf("the member record still lists %v after the last failure", got)
	}
}

// A relayed node whose active slots are nearly all taken by relayed peers frees one for a directly reachable peer.
func TestRelayedNodeKeepsDirectPeers(t *testing.T) {
	b, _ := relayedBench(t)
	// The relay has one active slot. Fill all others with relayed peers.
	for i := 1; i < MaxActive; i++ {
		c := b.fakeMember(i)
		c.Relays = []view.Relay{{Address: "198.51.100.1:1"}}
		b.activate(b.putMember(c, view.Alive).ID)
	}
	direct := b.putMember(b.fakeMember(100), view.Alive)
	b.Effects()
	b.keepDirectPeers(startTime)
	for _, s := range b.Effects().Sends {
		b.Reply(startTime, s.Call, JoinResponse{MemberRecord: direct.MemberRecord, Active: true})
	}
	if !b.Active(direct.ID) || len(b.active.ids) != MaxActive {
		t.Errorf("the direct peer is active: %t, among %d active peers; want true and %d",
			b.Active(direct.ID), len(b.active.ids), MaxActive)
	}
}

// A killed relay looks like a killed relayed peer (edge): the connection closes, and new ones are refused. That is
// therefore no proof of the peer's death, until relayMemory after it has dropped the relay.
func TestRefusalsProveNothingAboutARelayedPeer(t *testing.T) {
	for since, wantDead := range map[time.Duration]bool{2 * time.Second: false, relayMemory + 5*time.Second: true} {
		nw := convergedNetwork(t, 3, 4, 10*time.Second)
		a, edge := nw.nodes[0], nw.nodes[1]
		edge.cfg.Relay.Offer = true // as by default
		// The edge announces a relay. It has no link to that relay, so its next round withdraws the announcement.
		edge.step(func() {
			edge.reach.relays.announced = []view.Relay{{Address: "relay:1"}}
			if err := edge.publish(nw.now); err != nil {
				t.Fatal(err)
			}
			edge.announceToActive(nw.now)
		})
		nw.advance(since)
		id := edge.ID()
		edge.kill()
		a.step(func() { a.Broken(nw.now, id) })
		nw.advance(500 * time.Millisecond)
		if dead := a.Held(id).State == view.Dead; dead != wantDead || a.peerState(id).closed.IsZero() == wantDead {
			t.Errorf("%s after it had a relay, the peer is %s, want the closed connection to prove it dead: %t",
				since, a.Held(id).State, wantDead)
		}

		// In both cases, the peer is declared dead eventually.
		nw.advance(10 * time.Second)
		i := slices.IndexFunc(a.events, func(n Event) bool { return n.Kind == KindDead })
		if i < 0 || strings.Contains(a.events[i].Detail, "refused") != wantDead {
			t.Errorf("%s after it had a relay: got the events %v, want a dead event that mentions a refusal: %t",
				since, a.events, wantDead)
		}
	}
}

// A reachability test includes a tester without a relay, even if that is not an active peer. A peer that is called
// through its relay does not dial loopback addresses, and sees no public one.
func TestOneTesterIsReachedDirectly(t *testing.T) {
	b := newBench(t, 1, "a 10.1.0.1", "b 10.2.0.1", "direct 198.51.100.1")
	b.deactivate(b.peers["direct"].ID)
	for _, name := range []string{"a", "b"} {
		b.peers[name].Relays = []view.Relay{{Address: "198.51.100.1:1"}}
	}
	b.runReachTest(failsAt("direct"))
	if !b.Snapshot(startTime).Relay.Needed {
		t.Error("the direct peer was not asked")
	}
}

// The acceptor keeps dialing a node that has joined through it. g2g join exits before the node starts, and the node
// may then have no route to any member.
func TestAcceptorDialsANodeThatStartsLater(t *testing.T) {
	nw := convergedNetwork(t, 1, 2, time.Second)
	acceptor := nw.nodes[0]
	vm := nw.addNode("vm", acceptor, pki.Server) // it knows no address
	record := vm.MemberRecord()
	vm.kill()
	// A response without a heartbeat is that of a joining node that is about to exit.
	acceptor.step(func() { acceptor.Meet(nw.now, record, JoinResponse{MemberRecord: record}) })
	nw.advance(time.Minute)
	if acceptor.Held(record.ID) != nil {
		t.Error("the node is listed before it has started")
	}
	if len(acceptor.AddressCache()) != 1 { // only the other server
		t.Error("the node is cached, so a lone acceptor would count itself as isolated")
	}
	vm.start()
	nw.waitFor(lastRetry, nw.allAlive)
}

// A peer that reaches only a load balancer in front of the node keeps joining through it. Those joins do not show
// that it can reach the node's own addresses.
func TestSeedDialsDoNotHideACutOffCaller(t *testing.T) {
	b := newBench(t, 1, "vm 10.1.0.1")
	b.runReachTest(failsAt("nobody"))
	now := startTime.Add(reachConfirm + time.Second) // by now, a new active peer should have called
	vm := b.peers["vm"]
	b.Receive(now, vm.ID, JoinRequest{MemberRecord: vm.MemberRecord})
	if !b.reach.findDoubter(now) {
		t.Error("the peer is not asked to test the node's addresses")
	}
}
