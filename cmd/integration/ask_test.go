package integration

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// g2g peers filters and sorts the peers of FakeSnapshot: node-b is alive, node-c is dead and has the oldest heartbeat,
// and node-d is late and unreachable.
func TestPeersFromANode(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{clitest.FakeSnapshot()}})
	for _, c := range []struct {
		args []string
		code int
		out  string
	}{
		{[]string{"-o", "name"}, cli.ExitDone, "node-b\nnode-c\nnode-d\n"},
		{[]string{"-o", "name", "--filter", "state:dead"}, cli.ExitDone, "node-c\n"},
		{[]string{"-o", "name", "--filter", "mode:server", "--filter", "unreachable:true"}, cli.ExitDone, "node-d\n"},
		{[]string{"-o", "name", "--sort", "-age"}, cli.ExitDone, "node-c\nnode-d\nnode-b\n"},
		{[]string{"-o", "name", "--filter", "state:left"}, cli.ExitNobody, ""},
		{[]string{"-o", "json", "--filter", "state:left"}, cli.ExitNobody, "[]\n"},
	} {
		got := run(t, "", nil, append([]string{"peers", "--dir", f.Dir}, c.args...)...)
		if got.code != c.code || got.out != c.out {
			t.Errorf("%q: exit %d, %q, %s; want %d, %q", c.args, got.code, got.out, got.err, c.code, c.out)
		}
	}

	// G2G_DIR selects the node, as --dir does.
	got := run(t, "", []string{"G2G_DIR=" + f.Dir}, "peers", "-o", "json")
	var peers []map[string]any
	if err := json.Unmarshal([]byte(got.out), &peers); err != nil || len(peers) != 3 || peers[0]["name"] != "node-b" {
		t.Errorf("peers with G2G_DIR: want 3 peers, starting with node-b; got %v, %s%s", err, got.out, got.err)
	}
}

// The node sends three snapshots, of which the second differs from the first only in a heartbeat age. JSON output has
// all three. The output for people skips the second.
func TestPeersWatchPrintsEverySnapshot(t *testing.T) {
	onePeer := clitest.FakeSnapshot()
	onePeer.Peers = onePeer.Peers[:1]
	remeasured := clitest.FakeSnapshot() // differs only in a measurement
	remeasured.Peers[0].AgeMs += 100
	for format, want := range map[string]string{
		cli.AsName:  "node-b\nnode-c\nnode-d\n\nnode-b\n\n",
		cli.AsJSON:  "", // checked below, as is the table
		cli.AsTable: "",
	} {
		ctx, cancel := context.WithCancelCause(t.Context())
		f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{clitest.FakeSnapshot(), remeasured, onePeer}})
		f.Ended = func() {
			if f.Shows == nil { // the command has reconnected
				cancel(cli.ErrInterrupted)
			}
			f.Shows = nil
		}
		got := runUntil(ctx, "", nil, "peers", "--watch", "--dir", f.Dir, "-o", format)
		if got.code != cli.ExitInterrupted || want != "" && got.out != want {
			t.Errorf("-o %s: exit %d (want %d), stdout %q, stderr %q", format, got.code, cli.ExitInterrupted, got.out, got.err)
		}
		lines := strings.Split(got.out, "\n")
		// Three lines and the empty string after the last newline make four.
		if format == cli.AsJSON && (len(lines) != 4 || !json.Valid([]byte(lines[0])) || !json.Valid([]byte(lines[1]))) {
			t.Errorf("-o json: got %q, want one array per line", got.out)
		}
		if format == cli.AsTable && (strings.Contains(got.out, "\x1b") || strings.Count(got.out, "NAME ") != 2) {
			t.Errorf("table in a pipe: got %q, want two tables and no escape sequences", got.out)
		}
	}
}

// The connection to the node breaks, and later the node restarts with its clock set back. Each event is printed once.
func TestEventsFollowARestart(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{EventLog: []*adminpb.Event{{Seq: 1, TimeMs: 11, Kind: "one"}, {Seq: 2, TimeMs: 12, Kind: "two"}}})
	ctx, cancel := context.WithCancelCause(t.Context())
	streams := 0
	f.Ended = func() {
		streams++
		switch streams {
		case 1: // The next stream repeats the old events, and adds one.
			f.EventLog = append(f.EventLog, &adminpb.Event{Seq: 3, TimeMs: 12, Kind: "three"})
		case 2: // The node has restarted, so its sequence numbers and times are lower.
			f.EventLog = []*adminpb.Event{{Seq: 1, TimeMs: 5, Kind: "four"}}
		case 3: // The last stream is empty.
			f.EventLog = nil
		case 4:
			cancel(cli.ErrInterrupted)
		}
	}
	got := runUntil(ctx, "", nil, "events", "--follow", "--dir", f.Dir, "-o", "name")
	if got.code != cli.ExitInterrupted || got.out != "one\ntwo\nthree\nfour\n" || strings.Count(got.err, "waiting to reconnect") != 3 {
		t.Errorf("events --follow: got %+v, want each of four events once, three reconnections and an interrupted exit", got)
	}
}

// An interrupt is the normal way to end a stream, so it prints no error. For g2g wait it is a failure, which is
// reported.
func TestInterruptedStreamsPrintNoError(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{clitest.FakeSnapshot()}})
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(cli.ErrInterrupted)
	for _, words := range []string{"peers --watch", "events --follow"} {
		got := runUntil(ctx, "", nil, append(strings.Fields(words), "--dir", f.Dir)...)
		if got.code != cli.ExitInterrupted || got.err != "" {
			t.Errorf("%s: exit %d (want %d), stderr %q", words, got.code, cli.ExitInterrupted, got.err)
		}
	}
	got := runUntil(ctx, "", nil, "wait", "--for", "joined", "--dir", f.Dir)
	if got.code != cli.ExitInterrupted || !strings.Contains(got.err, "wait: interrupted") {
		t.Errorf("wait: exit %d (want %d), stderr %q", got.code, cli.ExitInterrupted, got.err)
	}
}

// Without a running node, each command names itself in the error, and suggests how to start one.
func TestNoRunningNode(t *testing.T) {
	dir := t.TempDir()
	for _, words := range []string{"peers", "status", "events", "nominate", "token list", "token revoke 00aa", "cert list", "cert show", "leave"} {
		got := run(t, "", nil, append(strings.Fields(words), "--dir", dir)...)
		// The error names the command without its argument.
		want := "g2g: error: " + strings.TrimSuffix(words, " 00aa") + ": no node is running in " + dir + "\ng2g: hint: start the node with g2g serve --dir " + dir + "\n"
		if got.code != cli.ExitUnreachable || got.err != want || got.out != "" {
			t.Errorf("%s: exit %d, %q, want %q", words, got.code, got.err, want)
		}
	}
}

// A socket file left by a killed node is reported as no running node. An error from a node that does run is passed on.
func TestStaleSocketIsNoNode(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{})
	leftover := filepath.Join(t.TempDir(), "admin.sock")
	if err := os.WriteFile(leftover, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got := run(t, "", nil, "status", "--dir", filepath.Dir(leftover)); got.code != cli.ExitUnreachable || !strings.Contains(got.err, "no node is running in") {
		t.Errorf("stale socket: exit %d (want %d), stderr %q", got.code, cli.ExitUnreachable, got.err)
	}
	f.Refuse = status.Error(codes.FailedPrecondition, "this node has no network")
	if got := run(t, "", nil, "status", "--dir", f.Dir); got.code != cli.ExitFailed || got.err != "g2g: error: status: this node has no network\n" {
		t.Errorf("error from the node: exit %d (want %d), stderr %q", got.code, cli.ExitFailed, got.err)
	}
}

// Standard output has only the token, so that it can be piped. The summary goes to standard error.
func TestNominatePrintsOnlyTheToken(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{})
	got := run(t, "", nil, "nominate", "--dir", f.Dir, "--ttl", "1h", "--uses", "2", "--label", "x", "--no-nominate", "--at", "192.0.2.1:1", "--at", "b.example:2", "--for", clitest.FakeID(7))
	if got.code != cli.ExitDone || got.out != "g2gs1_secret\n" || got.err != "g2g: issued a server-mode token: 2 uses, expires in 1h\n" {
		t.Errorf("nominate: exit %d (want %d), stdout %q, stderr %q", got.code, cli.ExitDone, got.out, got.err)
	}
	request := f.Asked
	if request.GetMode() != api.ModeServer || request.GetTtlS() != 3600 || request.GetUses() != 2 || request.GetLabel() != "x" || !request.GetNoNominate() || len(request.GetAt()) != 2 || request.GetFor() != clitest.FakeID(7) {
		t.Errorf("the request does not match the flags: %v", request)
	}
	if got := run(t, "", nil, "nominate", "-q", "--dir", f.Dir); got.out != "g2gs1_secret\n" || got.err != "" || f.Asked.GetTtlS() != 1800 || f.Asked.GetUses() != 1 {
		t.Errorf("-q: got stdout %q, stderr %q, request %v; want only the token, with the default TTL and uses",
			got.out, got.err, f.Asked)
	}
	got = run(t, "", nil, "nominate", "--dir", f.Dir, "-o", "json")
	var view map[string]any
	if err := json.Unmarshal([]byte(got.out), &view); err != nil || view["token"] != "g2gs1_secret" || view["token_id"] != "00000000000000aa" {
		t.Errorf("-o json: got %q (%v), want the token and its ID", got.out, err)
	}
}

func TestNominateRejectsInvalidFlags(t *testing.T) {
	for line, want := range map[string]string{
		"--mode srver":       `unknown mode "srver"`,
		"--ttl 0s":           "--ttl 0s: must be a whole number of seconds, at least 1s",
		"--ttl 1500ms":       "--ttl 1.5s: must be a whole number of seconds, at least 1s",
		"--ttl -1s":          "--ttl -1s: must be a whole number of seconds, at least 1s",
		"--ttl 10000h":       "--ttl 416d16h exceeds the maximum of 30d",
		"--uses 0":           "--uses 0: must be between 1 and 10000",
		"--uses -1":          `invalid argument "-1" for "--uses" flag`,
		"--uses 10001":       "--uses 10001: must be between 1 and 10000",
		"--at nowhere":       `--at: address "nowhere"`,
		"--for node-b":       `--for: parse node ID: must start with "g2gn1_"`,
		"--for g2gn1_aaaaaa": "--for: parse node ID: ",
		"me":                 `unexpected argument "me"`,
	} {
		got := run(t, "", nil, append([]string{"nominate"}, strings.Fields(line)...)...)
		if got.code != cli.ExitUsage || !strings.Contains(got.err, want) {
			t.Errorf("%s: exit %d (want %d), stderr %s", line, got.code, cli.ExitUsage, got.err)
		}
	}
}

// g2g token revoke takes a prefix of a token ID. The fake node has one token, 00000000000000aa, with one of two uses
// spent.
func TestTokenRevoke(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{})
	if got := run(t, "", nil, "token", "revoke", "0000", "--dir", f.Dir); got.code != cli.ExitDone || f.Revoked != "00000000000000aa" || !strings.Contains(got.err, "(uses: 1 of 2)") {
		t.Errorf("a matching prefix: exit %d (want %d), stderr %q", got.code, cli.ExitDone, got.err)
	}
	if got := run(t, "", nil, "token", "revoke", "ff", "--dir", f.Dir); got.code != cli.ExitNobody || !strings.Contains(got.err, `token revoke: no token matches "ff"`) {
		t.Errorf("an unknown prefix: exit %d (want %d), stderr %q", got.code, cli.ExitNobody, got.err)
	}
	// A token that is passed by mistake must not be echoed in the error.
	if got := run(t, "", nil, "token", "revoke", "g2gs1_secret", "--dir", f.Dir); got.code != cli.ExitUsage || strings.Contains(got.err, "secret") {
		t.Errorf("a token instead of its ID: exit %d (want %d), stderr %q", got.code, cli.ExitUsage, got.err)
	}
}

// g2g events prints one JSON line per event. It refuses to follow with -o json, because the array would never end.
func TestEvents(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{EventLog: []*adminpb.Event{{Seq: 1, TimeMs: 1, Kind: "joined"}, {Seq: 2, TimeMs: 2, Kind: "left"}}})
	if got := run(t, "", nil, "events", "--dir", f.Dir, "-o", "jsonl"); got.code != cli.ExitDone || strings.Count(got.out, "\n") != 2 {
		t.Errorf("events -o jsonl: got %+v, want success and two lines", got)
	}
	if got := run(t, "", nil, "events", "--follow", "--dir", f.Dir, "-o", "json"); got.code != cli.ExitUsage {
		t.Errorf("--follow -o json: exit %d (want %d), stderr %q", got.code, cli.ExitUsage, got.err)
	}
}

// The node sends a snapshot from before it has joined, and then FakeSnapshot, which has one live and one dead peer.
func TestWaitAgainstANode(t *testing.T) {
	unjoined := clitest.FakeSnapshot()
	unjoined.Self.Network = ""
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{unjoined, clitest.FakeSnapshot()}})
	got := run(t, "", nil, "wait", "--dir", f.Dir, "--for", "joined", "--for", "alive==1", "--timeout", "20s")
	if got.code != cli.ExitDone || got.out != "" || !strings.Contains(got.err, ": joined, alive==1\n") {
		t.Errorf("conditions that are met: exit %d (want %d), stdout %q, stderr %q", got.code, cli.ExitDone, got.out, got.err)
	}

	// After a timeout, the error has a line for each condition, with the observed value.
	got, limit := runUntilTimeout(t, "observed: in network", "wait", "--dir", f.Dir, "--for", "joined", "--for", "alive==3", "--for", "peer:node-x=dead")
	want := `g2g: error: wait: timed out after ` + limit.String() + ` (2 of 3 conditions not met)
  joined            yes  observed: in network ` + clitest.FakeSnapshot().GetSelf().GetNetwork() + `
  alive==3          no   observed: 1; details: node-c dead (silent), node-d late, unreachable
  peer:node-x=dead  no   observed: no peer matches "node-x"
g2g: hint: run g2g peers and g2g events to inspect the network
`
	if got.code != cli.ExitTimeout || got.err != want || got.out != "" {
		t.Errorf("conditions that are not met: got exit %d, %s; want exit %d, %s", got.code, got.err, cli.ExitTimeout, want)
	}

	// With --any, one condition is enough. The output still lists both.
	got = run(t, "", nil, "wait", "--dir", f.Dir, "--any", "--for", "alive==3", "--for", "dead==1", "--timeout", "20s", "-o", "jsonl", "-q")
	if got.code != cli.ExitDone || got.err != "" || strings.Count(got.out, `"met":true`) != 1 || strings.Count(got.out, "\n") != 2 {
		t.Errorf("--any: exit %d (want %d), stdout %q, stderr %q", got.code, cli.ExitDone, got.out, got.err)
	}
}

// runUntilTimeout runs a g2g wait that is expected to time out, and returns the result and the timeout of the last
// attempt. It doubles the timeout until stderr contains wantErr, because on a busy machine a short timeout can expire
// before the first poll.
func runUntilTimeout(t *testing.T, wantErr string, args ...string) (got call, limit time.Duration) {
	t.Helper()
	for limit = 50 * time.Millisecond; ; limit *= 2 {
		got = run(t, "", nil, append(args, "--timeout", limit.String())...)
		if strings.Contains(got.err, wantErr) || limit > clitest.Timeout/5 {
			return got, limit
		}
	}
}

// g2g wait keeps retrying while no node is running. It times out if none starts, and succeeds if one does.
func TestWaitForANodeThatIsNotUpYet(t *testing.T) {
	dir := t.TempDir()
	got, _ := runUntilTimeout(t, "no node is running", "wait", "--dir", dir, "--for", "joined")
	if got.code != cli.ExitTimeout || !strings.Contains(got.err, "  joined  no   observed: node unreachable: no node is running in "+dir) {
		t.Errorf("no node: exit %d (want %d), stderr %s", got.code, cli.ExitTimeout, got.err)
	}
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{clitest.FakeSnapshot()}})
	// The command waits on a path that does not exist yet. Linking it to the fake starts the node there.
	later := filepath.Join(testenv.ShortTempDir(t), "later")
	done := make(chan call)
	go func() { done <- run(t, "", nil, "wait", "--dir", later, "--for", "joined", "--timeout", "20s") }()
	if err := linkNode(f.Dir, later); err != nil {
		t.Fatal(err)
	}
	if got := <-done; got.code != cli.ExitDone {
		t.Errorf("a node that appears later: exit %d (want %d), stderr %s", got.code, cli.ExitDone, got.err)
	}
}

func TestWaitRejectsInvalidFlags(t *testing.T) {
	for _, line := range []string{"", "--for joined --timeout 0s", "--for joined --timeout -1s", "--for ''", "--for alive"} {
		if got := run(t, "", nil, append([]string{"wait"}, strings.Fields(line)...)...); got.code != cli.ExitUsage {
			t.Errorf("wait %s: exit %d (want %d), stderr %s", line, got.code, cli.ExitUsage, got.err)
		}
	}
}

// g2g cert show takes a name or an ID prefix. Without an argument, it shows the local node, node-a.
func TestCertShowResolvesThePeer(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{clitest.FakeSnapshot()}})
	for arg, want := range map[string]string{"": "node-a", "node-a": "node-a", "node-b": "node-b", clitest.FakeID(3)[:12]: "node-c"} {
		args := []string{"cert", "show", "--dir", f.Dir, "-o", "name"}
		if arg != "" {
			args = append(args, arg)
		}
		if got := run(t, "", nil, args...); got.code != cli.ExitDone || got.out != want+"\n" {
			t.Errorf("%q: exit %d (want %d), stdout %q, stderr %s", arg, got.code, cli.ExitDone, got.out, got.err)
		}
	}
	if got := run(t, "", nil, "cert", "show", "node-bb", "--dir", f.Dir); got.code != cli.ExitNobody || !strings.Contains(got.err, "did you mean node-b") {
		t.Errorf("a misspelled name: exit %d (want %d), stderr %s", got.code, cli.ExitNobody, got.err)
	}
}

// Completion offers the peers, tokens and seed addresses of the running node. Cobra ends its output with a directive for
// the shell: ":4" turns off file names, and ":6" also turns off the trailing space.
func TestCompletionUsesTheRunningNode(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{clitest.FakeSnapshot()}, Shared: clitest.FakeSeeds()})
	// The shell's completion script filters candidates by the typed prefix, so this test sees all of them. An underscore stands
	// for an empty word.
	for line, want := range map[string]string{
		"cert show --dir DIR _":              "node-b\talive server\nnode-c\tdead server\nnode-d\tlate server\n:4",
		"peers --dir DIR --filter sta":       "\nstate:\ntag:\nunreachable:\nvia:\n:6",
		"peers --dir DIR --filter state:a":   "state:alive\nstate:late\nstate:dead\n",
		"peers --dir DIR --filter name:n":    "name:node-b\talive server\n",
		"wait --dir DIR --for peer:node-b=d": "\npeer:node-b=dead\n",
		"wait --dir DIR --for peer:node-c":   "\npeer:node-c\tdead server\n",
		"wait --dir DIR --for al":            "\nalive>=\n",
		"wait --dir DIR --for rep":           "\nreplicated\n",
		"token revoke --dir DIR _":           "00000000000000aa\tserver for b\n:4",
		"ping --dir DIR _":                   "node-b\talive server\n",
		"seeds remove --dir DIR _":           "b.example:1\tadded\nc.example:1\tadded\n:4",
		"peers -o js":                        "json\njsonl\nname\n:4",
		"nominate --mode c":                  "server\nclient\n:4",
		"serve --log-format _":               "text\njson\n:4",
		"help token re":                      "\nrevoke\tRevoke a token to prevent further joins\n:4",
	} {
		words := strings.Fields(strings.ReplaceAll(line, "DIR", f.Dir))
		if last := len(words) - 1; words[last] == "_" {
			words[last] = ""
		}
		var got call // retried, because completion has a short deadline that a busy machine can miss
		for end := time.Now().Add(clitest.Timeout / 3); !strings.Contains(got.out, want) && time.Now().Before(end); {
			got = run(t, "", nil, append([]string{"__complete"}, words...)...)
		}
		if !strings.Contains(got.out, want) {
			t.Errorf("completion of %s: got %q, want %q", line, got.out, want)
		}
	}
}

// If the node hangs or does not exist, completion ends by its deadline and offers nothing. The bound allows for a busy machine.
func TestCompletionIsSilentOnFailure(t *testing.T) {
	t.Parallel()
	hung := clitest.ServeFake(t, &clitest.FakeNode{Hangs: true})
	for _, dir := range []string{hung.Dir, t.TempDir()} {
		started := time.Now()
		got := run(t, "", nil, "__complete", "cert", "show", "--dir", dir, "")
		// ":4" is Cobra's final directive, so no candidate comes before it.
		if took := time.Since(started); got.code != cli.ExitDone || got.out != ":4\n" || took > clitest.Timeout/3 {
			t.Errorf("got exit %d and %q after %s, want a prompt success without candidates", got.code, got.out, took)
		}
	}
}

// linkNode makes the node of dir appear in a new directory too. An ordinary user of Windows can create only hard links.
func linkNode(dir, other string) error {
	return errors.Join(os.Mkdir(other, 0o700), os.Link(host.AdminSocket(dir), host.AdminSocket(other)))
}
