package integration

import (
	"context"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// snapshotWithVerdict returns FakeSnapshot with data, and with a verdict on node-b, the only active peer.
func snapshotWithVerdict(verdict string) *adminpb.Snapshot {
	s := clitest.FakeSnapshot()
	s.Self.Diagnosed = true
	s.Self.Active = 1
	s.Self.DataHash = "00000000000000aa"
	s.Self.DataSync = verdict
	s.Peers[0].Active = true
	s.Peers[0].DataSync = verdict
	return s
}

// A dataNode is a fake node with three samples, whose statistics agree with its snapshot.
type dataNode struct{ *clitest.FakeNode }

func (n dataNode) DataStat(context.Context, *adminpb.DataStatRequest) (*adminpb.DataStatResponse, error) {
	self := n.Shows[0].GetSelf()
	return &adminpb.DataStatResponse{Count: 3, Hash: self.GetDataHash(), OverCapacity: self.GetDataOverCapacity()}, nil
}

// serveDataNode serves a dataNode with the snapshot, and returns its data directory.
func serveDataNode(t *testing.T, s *adminpb.Snapshot) string {
	f := &clitest.FakeNode{Shows: []*adminpb.Snapshot{s}}
	clitest.ServeAdmin(t, f, dataNode{f})
	return f.Dir
}

func TestWaitForReplicatedSaysWhatItChecked(t *testing.T) {
	const seen = "checked 1 of 3 other members: 1 same; not checked: 1 late, 1 dead"
	dir := serveDataNode(t, snapshotWithVerdict("same"))
	got := run(t, "", nil, "wait", "--dir", dir, "--for", "replicated", "--for", "joined", "-o", "jsonl")
	if got.code != cli.ExitDone {
		t.Fatalf("exit %d: %s", got.code, got.err)
	}
	clitest.WantContains(t, got.err, ": replicated ("+seen+"), joined\n")
	clitest.WantContains(t, got.out, `{"condition":"replicated","met":true,"seen":"`+seen+`","who":[]}`)
}

// The timeout has the hint of each condition that is not met, once.
func TestWaitForReplicatedTimesOutOverCapacity(t *testing.T) {
	s := snapshotWithVerdict("different")
	s.Self.DataOverCapacity = true
	wait := []string{"wait", "--dir", serveDataNode(t, s), "--for", "replicated", "--for", "joined"}
	const hint = "g2g: hint: raise data.capacity, back up the nodes that load data, or load fewer samples"

	got, _ := runUntilTimeout(t, "node-b differs", wait...)
	if got.code != cli.ExitTimeout {
		t.Errorf("got exit %d, want %d", got.code, cli.ExitTimeout)
	}
	clitest.WantContains(t, got.err,
		"may have no replica; checked 1 of 3 other members: 1 different", "details: node-b differs\n", hint+"\n")

	got, _ = runUntilTimeout(t, "node-b differs", append(wait, "--for", "alive==3", "--for", "dead==0")...)
	clitest.WantContains(t, got.err, hint+"; run g2g peers and g2g events to inspect the network\n")
}

func TestCommandsShowTheStateOfReplication(t *testing.T) {
	full := snapshotWithVerdict("different")
	full.Self.DataOverCapacity = true
	dirs := map[string]string{
		"same":    serveDataNode(t, snapshotWithVerdict("same")),
		"full":    serveDataNode(t, full),
		"unknown": serveDataNode(t, clitest.FakeSnapshot()),
	}
	const capacity = "capacity the network holds more samples than a node can store, and some may have no replica; raise data.capacity, back up"
	for _, c := range []struct{ node, command, want string }{
		{"same", "peers -o jsonl -f name:node-b", `"data_sync":"same"`},
		{"unknown", "peers -o jsonl -f name:node-b", `"data_sync":"unknown"`},
		{"full", "peers -o wide", "300ms different"},
		{"full", "peers --sort data-sync", "DATA-SYNC"},
		{"same", "why node-b -o jsonl", `"data_sync":"same"`},
		{"same", "why node-b", "data same: the peer's data has the same hash"},
		{"same", "why node-c", "data unknown: only peers that are alive are compared"},
		{"same", "status", "data hash 00000000000000aa certificate"},
		{"full", "status", capacity},
		{"full", "status", "health ok"},
		{"full", "status -o jsonl", `"hash":"00000000000000aa","over_capacity":true}`},
		{"full", "wait --for healthy", "condition met"},
		{"same", "data stat", "hash 00000000000000aa"},
		{"same", "data stat -o jsonl", `"hash":"00000000000000aa","over_capacity":false}`},
		{"full", "data stat", capacity},
		{"full", "data stat -o jsonl", `"over_capacity":true}`},
	} {
		got := run(t, "", nil, append(strings.Fields(c.command), "--dir", dirs[c.node])...)
		words := strings.Join(strings.Fields(got.out+got.err), " ")
		if got.code != cli.ExitDone || !strings.Contains(words, c.want) {
			t.Errorf("%s on the node %q: got exit %d and %q, want %q in it", c.command, c.node, got.code, words, c.want)
		}
	}
}
