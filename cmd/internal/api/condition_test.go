package api

import (
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/proto/adminpb"
)

func TestParseConditionRefuses(t *testing.T) {
	for text, want := range map[string]string{
		"":                      `unknown condition ""`,
		"join":                  `unknown condition "join"`,
		"aliv>=1":               `unknown condition "aliv"`,
		"alive":                 `unknown condition "alive"`,
		"alive=4":               `invalid condition "alive=4": unknown operator "="`,
		"alive=>4":              `invalid condition "alive=>4": unknown operator "=>"`,
		"alive==-1":             `unknown condition "alive==-1"`,
		"alive==99999999999999": `invalid condition "alive==99999999999999": the number must not exceed 1000000`,
		"alive==1.5":            `unknown condition "alive==1.5"`,
		"ALIVE==1":              `unknown condition "ALIVE==1"`,
		"peer:":                 `invalid condition "peer:": expected peer:NAME=STATE`,
		"peer:x":                `invalid condition "peer:x": expected peer:NAME=STATE`,
		"peer:=alive":           `invalid condition "peer:=alive": expected peer:NAME=STATE`,
		"peer:x=":               `invalid condition "peer:x=": expected peer:NAME=STATE`,
		"peer:x=gone":           `unknown state "gone"`,
	} {
		_, err := ParseCondition(text)
		if err == nil || err.Error() != want {
			t.Errorf("ParseCondition(%q): error %v, want %q", text, err, want)
			continue
		}
		if f := cli.Explain(err); f.Code != cli.ExitUsage || !f.Usage {
			t.Errorf("ParseCondition(%q): code %d, usage %v: want a usage error", text, f.Code, f.Usage)
		}
	}
}

// Each case evaluates a condition against FakeSnapshot or a variant of it. There, node-b is alive, node-c is dead, and
// node-d is late and unreachable.
func TestConditionsAgainstASnapshot(t *testing.T) {
	p := SnapshotOf(clitest.FakeSnapshot())
	unjoined := p
	unjoined.Self.Network = ""
	converged := p
	converged.Self.Converged = true
	disagreeing := p
	disagreeing.Self.Disagree = []string{"node-d"}
	// node-b is in client mode here, so it counts as a client and not as alive.
	client := p
	client.Peers = slices.Clone(p.Peers)
	client.Peers[0].Mode = ModeClient
	client.Self.Status.Clients = 1
	for _, c := range []struct {
		text     string
		snapshot Snapshot
		met      bool
		seen     string
		who      []string
	}{
		{"joined", p, true, "in network " + p.Self.Network, nil},
		{"joined", unjoined, false, "not in a network", nil},
		{"converged", converged, true, "converged", nil},
		{"converged", disagreeing, false, "peers disagree about which nodes are alive", []string{"node-d"}},
		{"peers>=3", p, true, "3", nil},
		{"peers > 4", p, false, "3", nil},
		{"alive==1", p, true, "1", nil},
		{"alive==0", p, false, "1", []string{"node-b alive"}},
		{"alive==3", p, false, "1", []string{"node-c dead (silent)", "node-d late, unreachable"}},
		{"alive!=1", p, false, "1", []string{"node-b alive"}},
		{"late<=1", p, true, "1", nil},
		{"dead<1", p, false, "1", []string{"node-c dead (silent)"}},
		{"left==0", p, true, "0", nil},
		{"unreachable==1", p, true, "1", nil},
		{"alive==1", client, false, "0", []string{"node-c dead (silent)", "node-d late, unreachable"}},
		{"clients==1", client, true, "1", nil},
		{"clients>=1", p, false, "0", nil},
		{"peer:node-c=dead", p, true, "dead (silent)", nil},
		{"peer:node-d=unreachable", p, true, "late, unreachable", nil},
		{"peer:node-b=left", p, false, "alive", []string{"node-b"}},
		{"peer:node-x=alive", p, false, `no peer matches "node-x"`, nil},
		{"peer:" + clitest.FakeID(2)[:12] + "=alive", p, true, "alive", nil},
	} {
		cond, err := ParseCondition(c.text)
		if err != nil {
			t.Errorf("%s: %v", c.text, err)
			continue
		}
		o := cond.evaluate(c.snapshot)
		if o.Met != c.met || o.Seen != c.seen || !slices.Equal(o.Who, c.who) {
			t.Errorf("%s: met %v, seen %q, who %q; want %v, %q, %q", c.text, o.Met, o.Seen, o.Who, c.met, c.seen, c.who)
		}
	}
}

// The text of a parsed condition parses to the same condition, and evaluating it does not panic.
func FuzzParseCondition(f *testing.F) {
	for _, text := range []string{"joined", "replicated", "alive==4", "peer:a=dead", "peer:a=b=left", "late<0"} {
		f.Add(text)
	}
	p := SnapshotOf(clitest.FakeSnapshot())
	f.Fuzz(func(t *testing.T, text string) {
		c, err := ParseCondition(text)
		if err != nil {
			return
		}
		if again, err := ParseCondition(c.text); err != nil || again != c {
			t.Errorf("%q parses to %+v, its text to %+v, %v", text, c, again, err)
		}
		_ = c.evaluate(p)
	})
}

func activePeer(name, verdict string) *adminpb.Peer {
	return &adminpb.Peer{Name: name, Mode: ModeServer, State: StateAlive, Active: true, DataSync: verdict}
}

func inactivePeer(state string) *adminpb.Peer {
	return &adminpb.Peer{Mode: ModeServer, State: state, DataSync: SyncUnknown}
}

// nodeWithData returns the snapshot of a server-mode member that holds data, and has reached a verdict on its peers.
func nodeWithData(verdict string, peers ...*adminpb.Peer) *adminpb.Snapshot {
	self := &adminpb.Self{
		Network: "net", Mode: ModeServer, DataSync: verdict, DataHash: "00000000000000aa", Signature: &adminpb.Signature{Count: 3},
	}
	for _, peer := range peers {
		if peer.GetActive() {
			self.Active++
		}
	}
	return &adminpb.Snapshot{Self: self, Peers: peers}
}

func TestReplicated(t *testing.T) {
	same, off := activePeer("b", SyncSame), activePeer("c", SyncOff)
	different, unknown := activePeer("d", SyncDifferent), activePeer("e", SyncUnknown)
	late := activePeer("f", SyncUnknown)
	late.State = StateLate
	frozen := &adminpb.Peer{Name: "g", Mode: ModeServer, State: StateAlive, Unreachable: true, DataSync: SyncUnknown}
	client := &adminpb.Peer{Mode: ModeClient, State: StateAlive}
	networkOf24 := slices.Concat(slices.Repeat([]*adminpb.Peer{same}, 8), slices.Repeat([]*adminpb.Peer{inactivePeer(StateAlive)}, 15))
	withoutData := func(s *adminpb.Self) { s.DataHash, s.Signature = "", nil }
	for _, c := range []struct {
		name     string
		snapshot *adminpb.Snapshot
		edit     func(*adminpb.Self)
		met      bool
		seen     string
		who      []string
		hint     string // a part of it
	}{
		{name: "one peer", snapshot: nodeWithData(SyncSame, same), met: true, seen: "checked 1 of 1 other member: 1 same"},
		{
			name: "a peer does not replicate", snapshot: nodeWithData(SyncSame, same, off), met: true,
			seen: "checked 2 of 2 other members: 1 same, 1 not replicating",
		},
		{
			name: "network of 24", snapshot: nodeWithData(SyncSame, networkOf24...), met: true,
			seen: "checked 8 of 23 other members: 8 same; not checked: 15 alive but not active",
		},
		{
			name: "absent members", met: true,
			snapshot: nodeWithData(SyncSame,
				same, inactivePeer(StateLate), inactivePeer(StateDead), inactivePeer(StateLeft), inactivePeer(StateEvicted)),
			seen: "checked 1 of 4 other members: 1 same; not checked: 1 late, 1 dead, 1 left",
		},
		{
			name: "a client", snapshot: nodeWithData(SyncSame, same, client), edit: func(s *adminpb.Self) { s.Clients = 1 }, met: true,
			seen: "checked 1 of 1 other member: 1 same; not counted: 1 client-mode member",
		},
		{
			name: "partial view", snapshot: nodeWithData(SyncSame, same, same), met: true,
			edit: func(s *adminpb.Self) { s.PartialView = true },
			seen: "checked 2 of at least 2 other members: 2 same; this node knows only part of the network",
		},
		{
			name: "peers differ or are unknown", snapshot: nodeWithData(SyncDifferent, unknown, late, different, same),
			seen: "checked 2 of 4 other members: 1 same, 1 different; not checked: 2 unknown",
			who:  []string{"d differs", "e has no comparable hash", "f is late"}, hint: "g2g data stat on the nodes that differ",
		},
		{
			name: "an active peer is not listed yet", snapshot: nodeWithData(SyncUnknown, same),
			edit: func(s *adminpb.Self) { s.Active++ },
			seen: "checked 1 of 2 other members: 1 same; not checked: 1 unknown", hint: "longer --timeout",
		},
		{
			name: "a peer has stopped responding", snapshot: nodeWithData(SyncUnknown, same, frozen),
			seen: "a peer has stopped responding, and may lack the data; checked 1 of 2 other members: 1 same; " +
				"not checked: 1 alive but not active",
			who: []string{"g is alive, unreachable"}, hint: "g2g why PEER",
		},
		{
			name: "a peer is merely unreachable", snapshot: nodeWithData(SyncSame, same, frozen), met: true,
			seen: "checked 1 of 2 other members: 1 same; not checked: 1 alive but not active",
		},
		{
			name: "over capacity", snapshot: nodeWithData(SyncDifferent, different),
			edit: func(s *adminpb.Self) { s.DataOverCapacity = true },
			seen: "the network holds more samples than a node can store, and some may have no replica; " +
				"checked 1 of 1 other member: 1 different",
			who: []string{"d differs"}, hint: "back up",
		},
		{
			name: "over capacity with replicas", snapshot: nodeWithData(SyncDifferent, different),
			edit: func(s *adminpb.Self) { s.DataReplicated = true }, met: true,
			seen: "the network holds more samples than a node can store, and each sample of this node has another copy",
		},
		{
			name: "no data", snapshot: nodeWithData(SyncUnknown, unknown), edit: withoutData,
			seen: "this node has no data; checked 0 of 1 other member; not checked: 1 unknown",
			who:  []string{"e has no comparable hash"}, hint: "g2g data load",
		},
		{
			name: "no data yet", snapshot: nodeWithData(SyncDifferent, different), edit: withoutData,
			seen: "checked 1 of 1 other member: 1 different", who: []string{"d differs"}, hint: "longer --timeout",
		},
		{
			name: "data without a hash", snapshot: nodeWithData(SyncUnknown, unknown), edit: func(s *adminpb.Self) { s.DataHash = "" },
			seen: "this node publishes no hash of its data; checked 0 of 1 other member; not checked: 1 unknown",
			who:  []string{"e has no comparable hash"}, hint: "must publish a hash",
		},
		{
			name: "no peers", snapshot: nodeWithData(SyncUnknown),
			seen: "this node has no peer to replicate to; checked 0 of 0 other members", hint: "g2g nominate",
		},
		{
			name: "only a dead peer", snapshot: nodeWithData(SyncUnknown, inactivePeer(StateDead)),
			seen: "this node has no active peer; checked 0 of 1 other member; not checked: 1 dead",
		},
		{
			name: "no peer replicates", snapshot: nodeWithData(SyncUnknown, off),
			seen: "no active peer replicates; checked 1 of 1 other member: 1 not replicating", hint: "on a peer, set data.rate",
		},
		{
			name: "an outdated excuse", snapshot: nodeWithData(SyncUnknown, same, off),
			seen: "a peer that does not replicate has not confirmed that since the last change; " +
				"checked 2 of 2 other members: 1 same, 1 not replicating",
			hint: "--timeout",
		},
		{
			name: "this node does not replicate", snapshot: nodeWithData(SyncOff, same),
			seen: `this node does not replicate, because data.rate is "0" or signature.source is "application"`,
			hint: "g2g config set data.rate",
		},
		{
			name: "client mode", snapshot: nodeWithData(SyncOff, same), edit: func(s *adminpb.Self) { s.Mode = ModeClient },
			seen: "this node does not replicate, because it is in client mode", hint: "server-mode node",
		},
		{name: "not joined", snapshot: &adminpb.Snapshot{}, seen: "not in a network", hint: "g2g join"},
		{
			name: "evicted", snapshot: nodeWithData(SyncUnknown), edit: func(s *adminpb.Self) { s.Evicted = "evicted by b" },
			seen: "no longer a member: evicted by b",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.edit != nil {
				c.edit(c.snapshot.GetSelf())
			}
			condition, err := ParseCondition("replicated")
			if err != nil {
				t.Fatal(err)
			}
			o := condition.evaluate(SnapshotOf(c.snapshot))
			if o.Met != c.met || o.Seen != c.seen || !slices.Equal(o.Who, c.who) {
				t.Errorf("got met %v, seen %q, who %q; want %v, %q, %q", o.Met, o.Seen, o.Who, c.met, c.seen, c.who)
			}
			if !strings.Contains(o.hint, c.hint) {
				t.Errorf("got the hint %q, want one with %q", o.hint, c.hint)
			}
		})
	}
}
