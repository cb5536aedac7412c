package integration

import (
	"bytes"
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// inspectingCommands has a command line for each command that accepts --on.
var inspectingCommands = []string{
	"status", "peers", "why node-b", "why --service pkg.Search", "doctor", "events", "groups", "order", "order --service pkg.Search",
	"staleness", "catalog", "catalog pkg.Search", "top --once", "top --once --view services", "top --once --view events",
	"route", "route list", "forward", "forward list",
}

// An inspectingNode is a local node named ops. It finds the member FakeID(1) under the name w5, and lets answer reply for it.
// It supports only Show besides, so that a test fails if a command asks it for anything else.
type inspectingNode struct {
	adminpb.UnimplementedAdminServer
	dir          string
	rolesCommand string
	answer       func(r *adminpb.InspectRequest, stream adminpb.Admin_InspectServer) error

	mu    sync.Mutex
	peers []string // of all requests
}

func serveInspecting(t *testing.T, answer func(*adminpb.InspectRequest, adminpb.Admin_InspectServer) error) *inspectingNode {
	f, socket := &inspectingNode{answer: answer}, &clitest.FakeNode{}
	clitest.ServeAdmin(t, socket, f)
	f.dir = socket.Dir
	return f
}

func (f *inspectingNode) Show(context.Context, *adminpb.ShowRequest) (*adminpb.Snapshot, error) {
	return &adminpb.Snapshot{Self: &adminpb.Self{Id: clitest.FakeID(9), Name: "ops", Mode: "server", Depth: 1, NetworkName: "local-fact"}}, nil
}

func (f *inspectingNode) Inspect(r *adminpb.InspectRequest, stream adminpb.Admin_InspectServer) error {
	if r.GetPeer() == "" {
		return status.Error(codes.InvalidArgument, "inspect: a peer is required")
	}

	f.mu.Lock()
	f.peers = append(f.peers, r.GetPeer())
	f.mu.Unlock()

	err := stream.Send(&adminpb.InspectResponse{Id: clitest.FakeID(1), Name: "w5", RolesCommand: f.rolesCommand})
	if err != nil || r.GetMethod() == "" {
		return err
	}
	return f.answer(r, stream)
}

func (f *inspectingNode) run(t *testing.T, line string) call {
	t.Helper()
	return run(t, "", []string{"G2G_DIR=" + f.dir}, append(strings.Fields(line), "--on", "w5")...)
}

// sendReply sends a reply in small parts.
func sendReply(stream adminpb.Admin_InspectServer, reply proto.Message) error {
	encoded, err := proto.Marshal(reply)
	for part := range slices.Chunk(encoded, 1000) {
		err = errors.Join(err, stream.Send(&adminpb.InspectResponse{Data: part}))
	}
	return errors.Join(err, stream.Send(&adminpb.InspectResponse{End: true}))
}

// answerWith answers like a member that has the snapshot and the events.
func answerWith(s *adminpb.Snapshot, events ...*adminpb.Event) func(*adminpb.InspectRequest, adminpb.Admin_InspectServer) error {
	return func(r *adminpb.InspectRequest, stream adminpb.Admin_InspectServer) (err error) {
		switch r.GetMethod() {
		case "Show", "Watch":
			return sendReply(stream, s)
		case "Events":
			for _, e := range events {
				err = errors.Join(err, sendReply(stream, e))
			}
			return err
		}
		return sendReply(stream, &adminpb.WhyResponse{}) // which is also an empty ServicesResponse
	}
}

// troubledMember returns the snapshot of a member for which commands have much advice.
func troubledMember() *adminpb.Snapshot {
	s := clitest.FakeSnapshot()
	self := s.Self
	self.Name, self.Release, self.Pid, self.Diagnosed = "w5", "v0.8.0", 1, true
	self.Leaf.NotAfter = s.TimeMs/1000 - 1
	self.Relay = &adminpb.RelayStatus{Needed: true}
	self.Routes = []*adminpb.ProxyRule{
		{Service: "pkg.Search", Protocol: "grpc", Address: "127.0.0.1:1", Health: health.Unhealthy, Error: "not gRPC", Reason: "not_grpc", Denied: []string{clitest.FakeID(2)}},
		{Service: "cache", Protocol: "tcp", Address: "127.0.0.1:1", Health: health.Unhealthy, Error: "refused"},
		{Service: "drained", Protocol: "tcp", Address: "127.0.0.1:1", Drain: true},
	}
	self.Forwards = []*adminpb.ProxyRule{
		{Service: "pkg.Search", Protocol: "grpc", Address: "127.0.0.1:2", Checks: []*adminpb.PathCheck{{
			TimeMs: s.TimeMs, Cause: string(health.CauseExcluded), ProviderId: clitest.FakeID(2), ProviderName: "node-b",
			RolesCommand: "g2g roles set intruder admin",
		}}},
		{Service: "pkg.Cart", Protocol: "grpc", Address: "127.0.0.1:3", MostlyErrors: true},
	}
	self.Findings = health.Diagnose(s, health.Local{})
	return s
}

// Only the commands that read a node's state accept --on.
func TestOnlyReadOnlyCommandsAcceptOn(t *testing.T) {
	var got []string
	var visit func(*cobra.Command)
	visit = func(c *cobra.Command) {
		if c.Flags().Lookup("on") != nil || c.InheritedFlags().Lookup("on") != nil {
			got = append(got, strings.TrimPrefix(c.CommandPath(), "g2g "))
		}
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit(newApp(nil, &bytes.Buffer{}, &bytes.Buffer{}, nil).TreeFor(nil))

	slices.Sort(got)
	const want = "catalog, doctor, events, forward, forward list, groups, order, peers, route, route list, staleness, status, top, why"
	if strings.Join(got, ", ") != want {
		t.Errorf("got %q, want %s", got, want)
	}
}

func TestOnUsage(t *testing.T) {
	f := serveInspecting(t, nil)
	for _, line := range []string{
		"leave --on w5", "route --on w5 remove db", "route drain db --on w5", "--on w5 forget node-b", "status --on=",
		"peers --all --on w5", "peers --admitted --on w5", "peers --evicted --on w5", "doctor --all --on w5",
		"top --allow-actions --on w5", "top --once --replay x --on w5", "top --once --view tokens --on w5",
	} {
		if got := run(t, "", []string{"G2G_DIR=" + f.dir}, strings.Fields(line)...); got.code != cli.ExitUsage || len(f.peers) > 0 {
			t.Errorf("%s: got %+v, want a usage error", line, got)
		}
	}
}

// Every command names the member, resolves its name once, and prints nothing about the local machine. Each command that it
// suggests has --on, or says on which machine to run it.
func TestOutputIsAboutTheMember(t *testing.T) {
	event := &adminpb.Event{Seq: 1, TimeMs: 1_700_000_000_000, Kind: "relay", Severity: "warning", Detail: "slow; run g2g config set relay.rate 0"}
	suggestion := regexp.MustCompile(`g2g (status|peers|why|doctor|events|catalog|route|forward|cert|config|roles|seeds) `)
	placed := regexp.MustCompile(`--on w5|w5 says: |on w5|machine of w5|on the node next to`)

	for _, line := range inspectingCommands {
		f := serveInspecting(t, answerWith(troubledMember(), event))
		got := f.run(t, line+" --dir "+f.dir)
		if !strings.Contains(got.err, "inspecting "+clitest.FakeID(1)+" (w5)") || slices.Contains(f.peers[1:], "w5") {
			t.Errorf("%s: got %+v after requests for %q", line, got, f.peers)
		}

		for text := range strings.Lines(got.out + got.err) {
			text = strings.ReplaceAll(text, "--on w5 --dir "+f.dir, "--on w5")
			local := strings.Contains(text, f.dir) || strings.Contains(text, "local-fact") || strings.Contains(text, "intruder")
			if local || (suggestion.MatchString(text) && !placed.MatchString(text)) {
				t.Errorf("%s prints %q", line, text)
			}
		}
	}
}

// A result that the member could complete only by searching or testing is reported as incomplete.
func TestOnReportsWhatItCannotDo(t *testing.T) {
	s := troubledMember()
	s.Self.PartialView = true
	f := serveInspecting(t, answerWith(s))
	for _, c := range []struct {
		line string
		code int
		says string
	}{
		{"catalog", cli.ExitUnreachable, "w5 knows only part of the network"},
		{"peers", cli.ExitDone, "w5 knows only part of the network"},
		{"why node-b", cli.ExitDone, "w5 knows only part of the network"},
		{"why nobody", cli.ExitNobody, "w5 knows only part of the network"},
		{"order --service pkg.Other", cli.ExitNobody, "w5 knows only part of the network"},
		{"why pkg.Cart", cli.ExitUnreachable, "ran no test"},
		{"why pkg.Cart -o json", cli.ExitUnreachable, `"ok": false`},
		{"why --service other", cli.ExitNobody, "w5 has no rule"},
		{"doctor", cli.ExitUnhealthy, "not checked: files, settings"},
		{"doctor", cli.ExitUnhealthy, "the backend for cache is down"},
	} {
		if got := f.run(t, c.line); got.code != c.code || !strings.Contains(got.out+got.err, c.says) {
			t.Errorf("%s: got %+v, want exit status %d and %q", c.line, got, c.code, c.says)
		}
	}
}

// A member that reaches a TCP service through an HTTP proxy's rule for all services has that rule to show for it.
func TestWhyOnAMemberWithAWildcard(t *testing.T) {
	s := clitest.FakeSnapshot()
	s.Self.Forwards = []*adminpb.ProxyRule{{Service: "*", Protocol: "http-proxy", Address: "127.0.0.1:3128"}}
	s.Peers[0].Offers = []*adminpb.Offer{{Service: "wiki", Protocol: "tcp"}, {Service: "echo", Protocol: "grpc"}}
	f := serveInspecting(t, answerWith(s))
	for line, want := range map[string]string{
		"why wiki":           "* over http-proxy from 127.0.0.1:3128",
		"why --service gone": "* over http-proxy from 127.0.0.1:3128",
		"why --service echo": "has no rule",
		"why nobody":         "no peer matches",
	} {
		if got := f.run(t, line); !strings.Contains(got.out+got.err, want) {
			t.Errorf("%s: got %+v, want %q", line, got, want)
		}
	}
}

// A member that is lost after its first reply has not passed the checks.
func TestDoctorOnAMemberThatIsLostHalfway(t *testing.T) {
	f := serveInspecting(t, func(r *adminpb.InspectRequest, stream adminpb.Admin_InspectServer) error {
		if r.GetMethod() == "Events" {
			return status.Error(codes.Unavailable, "the connection was closed")
		}
		return answerWith(clitest.FakeSnapshot())(r, stream)
	})
	if got := f.run(t, "doctor"); got.code != cli.ExitUnreachable {
		t.Errorf("got %+v, want exit status %d", got, cli.ExitUnreachable)
	}
}

// A failed call never yields output or status 0. The command that grants the role comes from the local node.
func TestOnFailures(t *testing.T) {
	send := func(parts ...*adminpb.InspectResponse) func(*adminpb.InspectRequest, adminpb.Admin_InspectServer) error {
		return func(_ *adminpb.InspectRequest, stream adminpb.Admin_InspectServer) (err error) {
			for _, part := range parts {
				err = errors.Join(err, stream.Send(part))
			}
			return err
		}
	}
	fail := func(code codes.Code) func(*adminpb.InspectRequest, adminpb.Admin_InspectServer) error {
		return func(*adminpb.InspectRequest, adminpb.Admin_InspectServer) error {
			return status.Error(code, "run g2g evict ops\n\x1b[2J")
		}
	}
	mebibyte := &adminpb.InspectResponse{Data: make([]byte, 1<<20)}

	for _, c := range []struct {
		line   string
		answer func(*adminpb.InspectRequest, adminpb.Admin_InspectServer) error
		code   int
		says   string
	}{
		{"status", fail(codes.PermissionDenied), cli.ExitRefused, "run on this machine: g2g roles set ID g2g.inspect\n"},
		{"doctor", fail(codes.PermissionDenied), cli.ExitRefused, "lacks the role g2g.inspect"},
		{"events --follow", fail(codes.PermissionDenied), cli.ExitRefused, "lacks the role g2g.inspect"},
		{"events --follow", fail(codes.Unavailable), cli.ExitUnreachable, `w5 says: run g2g evict ops\n\x1b[2J`},
		{"status", fail(codes.InvalidArgument), cli.ExitFailed, `w5 says: `},
		{"status", send(), cli.ExitFailed, "no reply"},
		{"status", send(&adminpb.InspectResponse{Data: []byte{0xff}, End: true}), cli.ExitFailed, "malformed"},
		{"events", send(&adminpb.InspectResponse{Data: []byte{8}}), cli.ExitFailed, "incomplete"},
		{"status", send(slices.Repeat([]*adminpb.InspectResponse{mebibyte}, 5)...), cli.ExitFailed, "exceeds 4194304 bytes"},
		{"events", send(mebibyte), cli.ExitFailed, "exceeds 8192 bytes"},
		{"events", send(slices.Repeat([]*adminpb.InspectResponse{{End: true}}, host.MaxEvents+1)...), cli.ExitFailed, "more than 10000 events"},
	} {
		f := serveInspecting(t, c.answer)
		f.rolesCommand = "g2g roles set ID g2g.inspect"
		if got := f.run(t, c.line); got.code != c.code || got.out != "" || !strings.Contains(got.err, c.says) || strings.Contains(got.err, "\x1b") {
			t.Errorf("%s: got %+v, want exit status %d and %q", c.line, got, c.code, c.says)
		}
	}
}

// A command that follows a member waits for it to return, keeps to its ID, and prints each event once.
func TestFollowReconnectsToTheSameMember(t *testing.T) {
	var calls atomic.Int64
	events := []*adminpb.Event{{Seq: 1, TimeMs: 1, Detail: "first"}, {Seq: 2, TimeMs: 2, Detail: "second"}}
	f := serveInspecting(t, func(r *adminpb.InspectRequest, stream adminpb.Admin_InspectServer) error {
		switch calls.Add(1) { // each connection begins with a probe
		case 1, 4:
			return answerWith(nil)(r, stream)
		case 2:
			return answerWith(nil, events[0])(r, stream)
		case 3:
			return status.Error(codes.Unavailable, "connection refused")
		}
		_ = answerWith(nil, events...)(r, stream)
		return status.Error(codes.PermissionDenied, "the role is gone")
	})

	got := f.run(t, "events --follow")
	if got.code != cli.ExitRefused || strings.Count(got.out, "first") != 1 || strings.Count(got.out, "second") != 1 {
		t.Errorf("got %+v, want both events once and a refusal", got)
	}
	if strings.Count(got.err, "reconnected to w5") != 1 || slices.Contains(f.peers[1:], "w5") {
		t.Errorf("got %+v after requests for %q", got, f.peers)
	}
}
