package clitest

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// FakeRelease is the release of every node in the fixtures. No command takes it for an outdated one.
const FakeRelease = "v100.0.0"

// FakeID returns the ID of the nth node in the fixtures.
func FakeID(n byte) string { return pki.ID{n}.String() }

// FakeSnapshot returns node-a's snapshot of a network of four. Its peers are, in this order, node-b (alive), node-c
// (dead) and node-d (late and unreachable). The IDs of node-a to node-d are FakeID(1) to FakeID(4).
func FakeSnapshot() *adminpb.Snapshot {
	peer := func(n byte, name, state, reason string, ageMS int64) *adminpb.Peer {
		return &adminpb.Peer{
			Id: FakeID(n), Name: name, Mode: "server", State: state, Reason: reason, AgeMs: ageMS, LimitMs: 10_000,
			Addresses: []string{"192.0.2." + string('0'+rune(n)) + ":7401"}, Sequence: uint64(n) * 100, Depth: 1,
			NominatedBy: FakeID(1), FirstSeenMs: 1_700_000_000_000, LastExchangeMs: 1_700_000_001_500,
			Leaf: &adminpb.Leaf{Epoch: 7}, Release: FakeRelease, DataSync: "unknown", MemberAddress: "127.64.0." + string('0'+rune(n)),
			Chain: []*adminpb.ChainLink{{
				Subject: FakeID(n), Nominator: FakeID(1), Mode: "server", Depth: 1, IssuedAt: 1_700_000_000, TokenId: "00000000000000aa", MayNominate: true,
			}},
		}
	}

	s := &adminpb.Snapshot{
		TimeMs: 1_700_000_002_000,
		Self: &adminpb.Self{
			Id: FakeID(1), Name: "node-a", Network: pki.NetworkID{9}.String(), NetworkName: "home", Mode: "server",
			Version: FakeRelease, Release: FakeRelease, RolesState: "synchronized", DataSync: "unknown", MemberAddress: "127.128.0.9",
			UptimeMs: 65_000, GossipAddress: "127.0.0.1:7401", RegisterAddress: "127.0.0.1:7402",
			Advertised: []string{"192.0.2.1:7401"}, LimitMs: 10_000, Active: 2,
			Leaf:      &adminpb.Leaf{Epoch: 6, NotBefore: 1_700_000_000, NotAfter: 1_700_086_400, Fingerprint: "00112233445566778899"},
			Signature: &adminpb.Signature{Sequence: 65, AgeMs: 400},
		},
		Peers: []*adminpb.Peer{
			peer(2, "node-b", "alive", "", 300), peer(3, "node-c", "dead", "silent", 40_000), peer(4, "node-d", "late", "", 12_000),
		},
	}

	s.Peers[0].Leaf = &adminpb.Leaf{Epoch: 7, NotBefore: 1_700_000_000, NotAfter: 1_700_086_400, Fingerprint: "aabbccddeeff00112233"}
	s.Peers[0].Services = []string{"g2g.example:7401"}
	s.Peers[1].Verdict = fakeVerdict()
	s.Peers[2].Unreachable, s.Peers[2].LastExchangeMs = true, 0
	return s
}

// fakeVerdict returns the evidence on which node-c was declared dead.
func fakeVerdict() *adminpb.Verdict {
	return &adminpb.Verdict{Cause: "unanswered", TimeMs: 1_699_999_973_000, AgeMs: 11_000, LimitMs: 10_000, Failures: 3}
}

// FakeNomination returns a nomination for two uses, one of which is spent.
func FakeNomination() *adminpb.Nomination {
	return &adminpb.Nomination{
		TokenId: "00000000000000aa", Nominator: FakeID(1), NominatorName: "node-a", Mode: "server", Uses: 2, Used: 1,
		NotBefore: 1_700_000_000, NotAfter: 4_000_000_000, MayNominate: true, Label: "for b",
		Users: []*adminpb.TokenUse{{Id: FakeID(2), Name: "node-b", Time: 1_700_000_100}},
	}
}

// FakeSeeds returns four seed addresses: a.example:1 from the configuration, b.example:1 and c.example:1 that were
// added at run time, and d.example:1 from peers. The second leads to the node itself, and dialing the third has failed.
func FakeSeeds() []*adminpb.Service {
	return []*adminpb.Service{
		{Address: "a.example:1", Origin: "config", LastVisitMs: 1_700_000_000_000, LastId: FakeID(2), LastName: "node-b", Visits: 3, ToldBy: []string{"node-b", "node-c"}},
		{Address: "b.example:1", Origin: "added", LastVisitMs: 1_700_000_000_000, LastId: FakeID(1), Self: true, Visits: 1},
		{Address: "c.example:1", Origin: "added", LastVisitMs: 1_700_000_000_000, Error: "nobody \x1b[31m", Visits: 2},
		{Address: "d.example:1", Origin: "peers", ToldBy: []string{"node-c"}},
	}
}

// LastSnapshot returns the last snapshot in a dashboard recording.
func LastSnapshot(t testing.TB, path string) *adminpb.Snapshot {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(data)), "\n")
	var lastLine struct{ Snapshot json.RawMessage }
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &lastLine); err != nil {
		t.Fatal(err)
	}
	s := &adminpb.Snapshot{}
	if err := protojson.Unmarshal(lastLine.Snapshot, s); err != nil {
		t.Fatal(err)
	}
	return s
}
