package api

import (
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
)

// Resolve accepts a name, a full ID or an ID prefix. An empty want means that it must fail.
func TestResolve(t *testing.T) {
	a := PeerView{ID: clitest.FakeID(1), Name: "a"}
	b := PeerView{ID: clitest.FakeID(2), Name: "b"}
	twin := PeerView{ID: clitest.FakeID(3), Name: "b"}
	peers := []PeerView{a, b, twin}
	for text, want := range map[string]string{
		"a":                     a.ID,
		b.ID:                    b.ID,
		b.ID[:12]:               b.ID,
		clitest.FakeID(1)[:15]:  a.ID,
		clitest.FakeID(1) + "x": "",
	} {
		got, err := Resolve(peers, text)
		if got.ID != want || (err == nil) != (want != "") {
			t.Errorf("Resolve(%q) = %q, %v; want %q", text, got.ID, err, want)
		}
	}
}

// A replacement machine has the old name and a new identity. The name resolves to the live peer, or to the one seen last.
func TestResolvePrefersTheLivePeer(t *testing.T) {
	peer := func(n byte, state string, heartbeatAgeMS int64) PeerView {
		return PeerView{ID: clitest.FakeID(n), Name: "web-1", State: state, AgeMS: heartbeatAgeMS}
	}
	for _, c := range []struct {
		what  string
		peers []PeerView
		want  string // empty if the name is ambiguous
	}{
		{"one lives", []PeerView{peer(1, StateDead, 9), peer(2, StateAlive, 1), peer(3, StateLeft, 5), peer(4, StateEvicted, 2)}, clitest.FakeID(2)},
		{"one is late", []PeerView{peer(1, StateDead, 9), peer(2, StateLate, 7)}, clitest.FakeID(2)},
		{"all are gone", []PeerView{peer(1, StateDead, 900), peer(2, StateDead, 30), peer(3, StateLeft, 90)}, clitest.FakeID(2)},
		{"two live", []PeerView{peer(1, StateAlive, 1), peer(2, StateLate, 7), peer(3, StateDead, 9)}, ""},
	} {
		got, err := Resolve(c.peers, "web-1")
		if got.ID != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%s: %q, %v; want %q", c.what, got.ID, err, c.want)
		}
		if err != nil && strings.Contains(err.Error(), clitest.FakeID(3)) {
			t.Errorf("%s: the error also names the dead peer: %v", c.what, err)
		}
		// A condition of g2g wait resolves the name in the same way.
		alive, _ := ParseCondition("peer:web-1=alive")
		if met := alive.evaluate(Snapshot{Peers: c.peers}).Met; met != (c.what == "one lives") {
			t.Errorf("%s: peer:web-1=alive is %t", c.what, met)
		}
	}
}

func TestResolveAmbiguousNamesEveryID(t *testing.T) {
	_, err := Resolve([]PeerView{{ID: clitest.FakeID(1), Name: "b"}, {ID: clitest.FakeID(2), Name: "b"}}, "b")
	f := cli.Explain(err)
	if f.Code != cli.ExitUsage || !strings.Contains(f.Error(), clitest.FakeID(1)) || !strings.Contains(f.Error(), clitest.FakeID(2)) {
		t.Errorf("code %d, %q; want %d and both IDs", f.Code, f.Error(), cli.ExitUsage)
	}
}

// Of 200 peers with the same name, the error lists cli.MaxNamed, which is 8, and counts the other 192.
func TestResolveAmbiguousErrorIsBounded(t *testing.T) {
	var peers []PeerView
	for n := range byte(200) {
		peers = append(peers, PeerView{ID: clitest.FakeID(n), Name: "same"})
	}
	_, err := Resolve(peers, "same")
	if f := cli.Explain(err); !strings.HasSuffix(f.Error(), "192 more") || len(f.Error()) > 1000 {
		t.Errorf("got an error of %d bytes, want at most 1000 and the suffix \"192 more\": %s", len(f.Error()), f.Error())
	}
}

func TestResolveWithoutAMatch(t *testing.T) {
	peers := []PeerView{{ID: clitest.FakeID(1), Name: "node-a"}, {ID: clitest.FakeID(2), Name: "other"}}
	for text, hint := range map[string]string{
		"node-b": "did you mean node-a?",
		"zzz":    "run g2g peers --all to list the members",
		"g2gn1_": "run g2g peers --all to list the members", // the prefix common to all IDs matches no peer
	} {
		_, err := Resolve(peers, text)
		if f := cli.Explain(err); f.Code != cli.ExitNobody || f.Hint != hint {
			t.Errorf("Resolve(%q): code %d, hint %q; want %d, %q", text, f.Code, f.Hint, cli.ExitNobody, hint)
		}
	}
}
