package admin

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

func wantMessage(t *testing.T, got, want proto.Message) {
	t.Helper()
	if !proto.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", prototext.Format(got), prototext.Format(want))
	}
}

// noonMs is noon in Unix milliseconds.
const noonMs = 1_790_000_000_000

// noFingerprint is the fingerprint of the test certificates, whose claims leave it zero.
var noFingerprint = strings.Repeat("0", 64)

// adaLink returns the link in which the founder key admits ada, which ends every chain in a snapshot.
func (w world) adaLink() *adminpb.ChainLink {
	return &adminpb.ChainLink{
		Subject: w.ada.ID().String(), Nominator: w.founder.ID().String(), Mode: "server", Depth: 1, IssuedAt: noon.Unix(), MayNominate: true,
	}
}

// peerMessage returns the message that a snapshot should have for the result of world.peer.
func (w world) peerMessage(who *pki.Identity, name string, token pki.Token, state string) *adminpb.Peer {
	return &adminpb.Peer{
		Id: who.ID().String(), Name: name, Mode: token.Mode.String(), State: state, Addresses: []string{"10.0.0.2:7401"},
		AgeMs: 1400, LimitMs: 10_000, Sequence: 65, Leaf: &adminpb.Leaf{Epoch: 9, NotAfter: noon.Add(2 * time.Hour).Unix()}, Services: []string{"10.9.9.9:80"}, Depth: 2,
		NominatedBy: w.ada.ID().String(), FirstSeenMs: noonMs - 60_000, ContactSequence: 3, Incarnation: 4,
		MemberAddress: sockets.MemberAddress(who.ID()).String(),
		Chain: []*adminpb.ChainLink{{
			Subject: who.ID().String(), Nominator: w.ada.ID().String(), Mode: token.Mode.String(), Depth: 2, IssuedAt: noon.Unix(),
			TokenId: token.ID().String(), MayNominate: token.Mode == pki.Server,
		}, w.adaLink()},
	}
}

// wantFinding returns the findings of s, which must consist of one of the given kind.
func wantFinding(t *testing.T, s *adminpb.Snapshot, kind health.Kind) []*adminpb.Finding {
	t.Helper()
	findings := s.GetSelf().GetFindings()
	if len(findings) != 1 || findings[0].GetKind() != string(kind) {
		t.Errorf("got findings %v, want %s", findings, kind)
	}
	return findings
}

// snapshotOf converts the node and its peers from world.snapshot. Heartbeat ages grow by the second that has
// passed since the gossip snapshot.
func TestSnapshotOf(t *testing.T) {
	w := newWorld(t)
	got := snapshotOf(w.snapshot(t))
	wantMessage(t, got.GetSelf(), &adminpb.Self{
		Id: w.ada.ID().String(), Name: "ada", Network: w.genesis.Network().String(), NetworkName: "testnet", Mode: "server",
		MemberAddress: sockets.MemberAddress(w.ada.ID()).String(),
		Version:       "v0.1.0", UptimeMs: 3_601_000, GossipAddress: "[::]:7401", RegisterAddress: "[::]:7402",
		AdminAddress: "/a/admin.sock", Advertised: []string{"10.0.0.1:7401"}, Observed: []string{"10.0.0.1"},
		LimitMs: 10_000, LimitN: 1, MeanMs: 1.5, SdMs: 1, Stretch: 2.5, FloorMs: 2000,
		Leaf:      &adminpb.Leaf{Epoch: 5, NotBefore: noon.Unix(), NotAfter: noon.Unix() + 3600, Fingerprint: noFingerprint},
		Signature: &adminpb.Signature{Sequence: 7, AgeMs: 1200}, Depth: 1, Chain: []*adminpb.ChainLink{w.adaLink()},
		Clients: 1, Active: 1, Isolated: true, Disagree: []string{"node-a", w.founder.ID().Short()},
		Pid: count(os.Getpid()), HasRules: true, Diagnosed: true, Findings: wantFinding(t, got, health.Isolated), RolesState: "synchronizing",
		Relay: &adminpb.RelayStatus{Relaying: &adminpb.Relaying{}},
	})
	carol := w.peerMessage(w.carol, "node-a", w.serverToken, "alive")
	carol.Active, carol.LastExchangeMs = true, noonMs
	// Only carol has shown a current certificate in a handshake. For the others, the member record is used.
	carol.Leaf = &adminpb.Leaf{Epoch: 9, NotBefore: noon.Unix(), NotAfter: noon.Unix() + 60, Fingerprint: noFingerprint}
	bob := w.peerMessage(w.bob, "node-b", w.serverToken, "dead")
	bob.Reason, bob.Unreachable = "silent", true
	dan := w.peerMessage(w.dan, "node-b", w.danToken, "alive")
	want := []*adminpb.Peer{carol, bob, dan} // by name, then ID
	if w.dan.ID().Compare(w.bob.ID()) < 0 {
		want = []*adminpb.Peer{carol, dan, bob}
	}
	wantMessage(t, &adminpb.Snapshot{Peers: got.GetPeers()}, &adminpb.Snapshot{Peers: want})
	if got.GetTimeMs() != noonMs+1000 {
		t.Errorf("got time %d, want one second after noonMs", got.GetTimeMs())
	}
}

// A node without a heartbeat or member record shows neither, and a clock that was set back causes no negative ages.
func TestSnapshotBeforeTheFirstSignature(t *testing.T) {
	p := newWorld(t).snapshot(t)
	p.Gossip.Sequence, p.Gossip.Age, p.Gossip.MemberRecord = 0, 0, nil
	p.Now = noon.Add(-time.Hour) // the clock was set back after the gossip snapshot
	got := snapshotOf(p)
	wantMessage(t, got.GetSelf().GetSignature(), &adminpb.Signature{})
	if got.GetPeers()[0].GetAgeMs() != 0 || got.GetSelf().GetUptimeMs() != 0 || got.GetSelf().GetAdvertised() != nil {
		t.Errorf("want zero ages and no advertised addresses, got %s", prototext.Format(got))
	}
}

// A node that has not joined shows only its identity and process, and a finding that says so.
func TestSnapshotWithoutNetwork(t *testing.T) {
	w := newWorld(t)
	got := snapshotOf(w.bare())
	wantMessage(t, got, &adminpb.Snapshot{TimeMs: noonMs, Self: &adminpb.Self{
		Id: w.ada.ID().String(), Name: "ada", Version: "v0.1.0", AdminAddress: "/a/admin.sock", UptimeMs: 1000,
		MemberAddress: sockets.MemberAddress(w.ada.ID()).String(),
		Pid:           count(os.Getpid()), HasRules: true, Diagnosed: true, Findings: wantFinding(t, got, health.Unjoined),
	}})
}

// bare returns the state of a node that has not joined a network.
func (w world) bare() core.Snapshot {
	return core.Snapshot{ID: w.ada.ID(), Name: "ada", Version: "v0.1.0", AdminAddress: "/a/admin.sock", Started: noon.Add(-time.Second), Now: noon}
}

// nominationOf converts every field, and leaves the names empty if they are unknown.
func TestNominationOf(t *testing.T) {
	w := newWorld(t)
	n := w.nomination(w.serverToken)
	n.For, n.RevokedAt = w.bob.ID(), noon.Unix()+9
	want := &adminpb.Nomination{
		TokenId: w.serverToken.ID().String(), Nominator: w.ada.ID().String(), NominatorName: "ada", Mode: "server", Uses: 2, Used: 1,
		NotBefore: noon.Unix(), NotAfter: noon.Unix() + 3600, RevokedAt: noon.Unix() + 9, For: w.bob.ID().String(), Label: "shelf",
		MayNominate: true, Users: []*adminpb.TokenUse{{Id: w.bob.ID().String(), Name: "node-b", Time: noon.Unix() + 5}},
	}
	wantMessage(t, nominationOf(n, namesOf(w.snapshot(t))), want)
	want.NominatorName, want.Users[0].Name = "", ""
	wantMessage(t, nominationOf(n, nil), want)
}

// full returns the largest possible state: a full view, with the longest chains and addresses that fit a member record.
func (w world) full(t *testing.T) core.Snapshot {
	t.Helper()
	p := w.snapshot(t)
	chain, last := w.adaChain, w.ada
	for chain.Depth() < pki.MaxDepth {
		next := testIdentity(t, fmt.Sprint("link ", chain.Depth()))
		var err error
		chain, err = chain.Admit(last, next.Key(), w.nomination(w.serverToken), noon)
		testutil.NoError(t, err)
		last = next
	}
	longAddresses := func(n int) (list []string) {
		for i := range n {
			list = append(list, fmt.Sprintf("%s%03d.example:7401", strings.Repeat(strings.Repeat("x", 59)+".", 4), i))
		}
		return list
	}
	p.Gossip.Peers = nil
	for i := range view.MaxServers + view.MaxFallen + view.MaxClients {
		p.Gossip.Peers = append(p.Gossip.Peers, gossip.Peer{Entry: view.Entry{MemberRecord: &view.MemberRecord{
			ID: pki.ID{byte(i >> 8), byte(i)}, Name: strings.Repeat("n", pki.MaxName), Mode: pki.Server, Chain: chain,
			Addresses: longAddresses(view.MaxAddresses), Seeds: longAddresses(4),
		}}})
	}
	p.Dials = map[pki.ID]core.Dials{}
	for _, peer := range p.Gossip.Peers {
		dials := core.Dials{Via: peer.Addresses[0] + "0"}
		for _, address := range longAddresses(view.MaxRelays) {
			peer.Relays = append(peer.Relays, view.Relay{Address: address + "0"})
			dials.Failures = append(dials.Failures, core.DialFailure{Address: address, Error: strings.Repeat("e", 1000)})
		}
		p.Dials[peer.ID] = dials
	}
	return p
}

// The largest possible snapshot is trimmed to fit in a message. It loses details, but none of its 1536 peers.
func TestFullSnapshotFits(t *testing.T) {
	s := snapshotOf(newWorld(t).full(t))
	if size := proto.Size(s); size > MaxMessage {
		t.Errorf("the snapshot has %d bytes, want at most %d", size, MaxMessage)
	}
	if got := len(s.GetPeers()); got != 1536 {
		t.Errorf("got %d peers, want 1536", got)
	}
	p := s.GetPeers()[0]
	if len(p.GetAddresses()) != 1 || p.GetNominatedBy() == "" || p.GetDepth() != pki.MaxDepth {
		t.Errorf("want the trimmed peer to keep one address, its nominator and its depth, got %s", prototext.Format(p))
	}
}

// A list of tokens always fits in a message. With 500 of the largest nominations, it still names their users. With
// as many as a node can hold, it omits the users.
func TestFullTokensFit(t *testing.T) {
	w := newWorld(t)
	p := w.snapshot(t)
	n := w.nomination(w.serverToken)
	n.Label = strings.Repeat("x", pki.MaxLabel)
	n.Users = nil
	p.Gossip.Peers = nil
	// Each user is a known peer with the longest name.
	for i := range pki.MaxUsers {
		id := pki.ID{byte(i)}
		n.Users = append(n.Users, pki.TokenUse{Joiner: id, At: noon.Unix()})
		p.Gossip.Peers = append(p.Gossip.Peers, gossip.Peer{Entry: view.Entry{MemberRecord: &view.MemberRecord{ID: id, Name: strings.Repeat("n", pki.MaxName)}}})
	}
	for _, c := range []struct{ count, users int }{{500, pki.MaxUsers}, {records.MaxNominations, 0}} {
		p.Gossip.Nominations = slices.Repeat([]records.SignedNomination{{Nomination: n}}, c.count)
		r := tokensOf(p, access.Audit{})
		if size := proto.Size(r); size > MaxMessage || len(r.GetNominations()) != c.count || len(r.GetNominations()[0].GetUsers()) != c.users {
			t.Errorf("%d nominations with %d users in %d bytes, want %d with %d", len(r.GetNominations()), len(r.GetNominations()[0].GetUsers()), size, c.count, c.users)
		}
	}
}
