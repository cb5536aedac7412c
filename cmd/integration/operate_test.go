package integration

import (
	"encoding/json"
	"strings"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// g2g cert rotate revokes older certificates only with --revoke. The fake rotates to epoch 8, and shows a revocation to
// 2 peers.
func TestCertRotate(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{})
	got := run(t, "", nil, "cert", "rotate", "--dir", f.Dir)
	if got.code != cli.ExitDone || f.LastRotate.GetRevoke() || !strings.Contains(got.out, "\nolder revoked  no\n") ||
		!strings.Contains(got.err, "rotated to epoch 8, valid until 2096-10-02T07:06:40Z; peers will see the new") {
		t.Errorf("cert rotate: exit %d, %q, %q", got.code, got.out, got.err)
	}
	got = run(t, "", nil, "cert", "rotate", "--revoke", "--dir", f.Dir, "-o", "json")
	var view api.RotatedView
	if err := json.Unmarshal([]byte(got.out), &view); err != nil || !f.LastRotate.GetRevoke() || !view.Revoked || view.MinEpoch != 8 || view.Shown != 2 {
		t.Errorf("--revoke -o json: got %q (%v), want a revocation below epoch 8 that 2 peers saw", got.out, err)
	}
	if !strings.Contains(got.err, "new certificate to 2 peers, then revoked") {
		t.Errorf("stderr does not report the 2 peers and the revocation: %q", got.err)
	}
	f.Refuse = status.Error(codes.FailedPrecondition, "rotate: this node has no network")
	if got := run(t, "", nil, "cert", "rotate", "--dir", f.Dir); got.code != cli.ExitFailed || got.out != "" {
		t.Errorf("without a network: exit %d (want %d), stdout %q", got.code, cli.ExitFailed, got.out)
	}
}

// The certificates of the fake node and of node-b expire in 23h59m58s. For node-c and node-d, only the epoch is known.
func TestCertCheck(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{clitest.FakeSnapshot()}})
	for args, want := range map[string]struct {
		code int
		out  string
	}{
		"":                      {cli.ExitDone, ""},
		"-o name":               {cli.ExitDone, ""},
		"-o json":               {cli.ExitDone, "[]\n"},
		"--within 23h":          {cli.ExitDone, ""},
		"--within 24h":          {cli.ExitUnhealthy, "node-a\n"},
		"--within 24h --peers":  {cli.ExitUnhealthy, "node-a\nnode-b\n"},
		"--within 0s":           {cli.ExitUsage, ""},
		"--within -1h":          {cli.ExitUsage, ""},
		"--peers --within 1ms":  {cli.ExitDone, ""},
		"--peers --within soon": {cli.ExitUsage, ""},
	} {
		words := append([]string{"cert", "check", "--dir", f.Dir}, strings.Fields(args)...)
		// The expected output is a list of names, unless the case chooses its own format.
		if want.out != "" && !strings.Contains(args, "-o") {
			words = append(words, "-o", "name")
		}
		if got := run(t, "", nil, words...); got.code != want.code || got.out != want.out {
			t.Errorf("cert check %s: exit %d (want %d), stdout %q, stderr %s", args, got.code, want.code, got.out, got.err)
		}
	}
	got := run(t, "", nil, "cert", "check", "--dir", f.Dir, "--peers")
	if got.err != "g2g: checked 2 certificates, none expiring soon; skipped 2 peers whose certificate this node has not seen yet\n" {
		t.Errorf("--peers: got %q, want 2 certificates checked and 2 skipped", got.err)
	}

	// Without --within, a certificate is due in the last quarter of its lifetime, which is about 6 hours.
	late := clitest.FakeSnapshot()
	late.TimeMs = 1_700_086_400_000 - 6*3_600_000 // 6 of its 24 hours are left
	f.Shows[0] = late
	if got := run(t, "", nil, "cert", "check", "--dir", f.Dir); got.code != cli.ExitDone {
		t.Errorf("6 hours left: exit %d (want %d), stderr %s", got.code, cli.ExitDone, got.err)
	}
	late.TimeMs += 3_600_000
	if got := run(t, "", nil, "cert", "check", "--dir", f.Dir); got.code != cli.ExitUnhealthy || !strings.Contains(got.err, "expired or expiring certificates: 1 of 1") {
		t.Errorf("5 hours left: exit %d (want %d), stderr %s", got.code, cli.ExitUnhealthy, got.err)
	}
	late.Self.Leaf, late.Self.Network = nil, ""
	if got := run(t, "", nil, "cert", "check", "--dir", f.Dir); got.code != cli.ExitFailed || !strings.Contains(got.err, "has not joined a network") {
		t.Errorf("without a network: exit %d (want %d), stderr %s", got.code, cli.ExitFailed, got.err)
	}
}

// g2g seeds lists, adds and removes seed addresses. Only added ones can be removed: a.example:1 comes from the
// configuration, and d.example:1 from peers.
func TestServices(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Shared: clitest.FakeSeeds()})
	for line, want := range map[string]call{
		"seeds -o name":                 {cli.ExitDone, "a.example:1\nb.example:1\nc.example:1\nd.example:1\n", ""},
		"seeds list -o name":            {cli.ExitDone, "a.example:1\nb.example:1\nc.example:1\nd.example:1\n", ""},
		"seeds remove a.example:1":      {cli.ExitFailed, "", `seed address "a.example:1" is set in the configuration`},
		"seeds remove d.example:1":      {cli.ExitFailed, "", `seed address "d.example:1" was learned from peers: node-c`},
		"seeds remove e.example:1":      {cli.ExitNobody, "", `seed address "e.example:1" not found`},
		"seeds remove nonsense":         {cli.ExitUsage, "", "nonsense"},
		"seeds add nonsense":            {cli.ExitUsage, "", "nonsense"},
		"seeds add a.example:0":         {cli.ExitUsage, "", "a.example:0"},
		"seeds add":                     {cli.ExitUsage, "", "missing argument ADDRESS"},
		"seeds add a.example:1 b:2":     {cli.ExitUsage, "", `unexpected argument "b:2"`},
		"seeds list extra":              {cli.ExitUsage, "", `unexpected argument "extra"`},
		"seeds nonsense":                {cli.ExitUsage, "", `unknown command "nonsense"`},
		"seeds remove b.example:1 -o x": {cli.ExitUsage, "", "must be one of"},
	} {
		got := run(t, "", nil, append(strings.Fields(line), "--dir", f.Dir)...)
		if got.code != want.code || got.out != want.out || !strings.Contains(got.err, want.err) {
			t.Errorf("%s: exit %d (want %d), stdout %q, stderr %q", line, got.code, want.code, got.out, got.err)
		}
	}
	got := run(t, "", nil, "seeds", "add", "z.example:1", "--dir", f.Dir, "-o", "name")
	if got.code != cli.ExitDone || got.out != "z.example:1\n" || !strings.Contains(got.err, "using seed address z.example:1 (origin: added)") {
		t.Errorf("seeds add: exit %d (want %d), stdout %q, stderr %q", got.code, cli.ExitDone, got.out, got.err)
	}
	got = run(t, "", nil, "seeds", "remove", "z.example:1", "--dir", f.Dir)
	if got.code != cli.ExitDone || got.out != "" || len(f.Shared) != 4 {
		t.Errorf("seeds remove: exit %d (want %d), stdout %q, stderr %q", got.code, cli.ExitDone, got.out, got.err)
	}

	// A node at its limit ignores the request. The command must notice that the address was not added.
	f.Full = true
	for _, address := range []string{"z.example:1", "d.example:1"} { // the second is listed, but as learned from peers
		if got := run(t, "", nil, "seeds", "add", address, "--dir", f.Dir); got.code != cli.ExitFailed || !strings.Contains(got.err, "maximum of 64 seed addresses") {
			t.Errorf("%s: exit %d (want %d), stderr %q", address, got.code, cli.ExitFailed, got.err)
		}
	}
}

// trips returns one ping response for each RTT, in microseconds. Zero means no answer.
func trips(rtts ...int64) (all []*adminpb.PingResponse) {
	for i, us := range rtts {
		trip := &adminpb.PingResponse{Seq: uint32(i + 1), RttUs: us}
		if us == 0 {
			trip.Error = "no answer"
		}
		all = append(all, trip)
	}
	return all
}

// g2g ping prints each round trip and a summary. It exits with ExitUnreachable if the peer never answers, but with
// ExitFailed if the local node is too busy.
func TestPing(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{clitest.FakeSnapshot()}, Trips: trips(300, 0, 100, 250, 5000)})
	got := run(t, "", nil, "ping", "node-b", "-c", "4", "--dir", f.Dir)
	want := "node-b seq=1 rtt=0.300ms\nnode-b seq=2 no answer\nnode-b seq=3 rtt=0.100ms\nnode-b seq=4 rtt=0.250ms\n" +
		"3 of 4 answered: min 0.100ms, median 0.250ms, max 0.300ms\n"
	if got.code != cli.ExitDone || got.out != want {
		t.Errorf("ping: got %+v, want success and %q", got, want)
	}
	got = run(t, "", nil, "ping", clitest.FakeID(2), "-c", "2", "--dir", f.Dir, "-o", "jsonl")
	if want := `{"seq":1,"rtt_ms":0.3,"error":""}` + "\n" + `{"seq":2,"rtt_ms":null,"error":"no answer"}` + "\n"; got.out != want {
		t.Errorf("-o jsonl: got %q, want %q", got.out, want)
	}
	got = run(t, "", nil, "ping", "node-b", "-c", "1", "--dir", f.Dir, "-o", "json")
	var view api.PingView
	if err := json.Unmarshal([]byte(got.out), &view); err != nil || view.Name != "node-b" || view.Sent != 1 || *view.MedianMS != 0.3 {
		t.Errorf("-o json: got %q (%v), want one ping of node-b with a median of 0.3ms", got.out, err)
	}
	f.Trips = trips(0, 0)
	got = run(t, "", nil, "ping", "node-d", "--dir", f.Dir, "-o", "json")
	if got.code != cli.ExitUnreachable || !strings.Contains(got.out, `"min_ms": null`) || !strings.Contains(got.err, "last seen as late, unreachable (192.0.2.4:7401)") {
		t.Errorf("no answer: exit %d (want %d), stdout %q, stderr %q", got.code, cli.ExitUnreachable, got.out, got.err)
	}
	f.Trips, f.Unheard = nil, status.Error(codes.Unavailable, "nobody could be reached")
	if got = run(t, "", nil, "ping", "node-b", "--dir", f.Dir); got.code != cli.ExitUnreachable || got.out != "" {
		t.Errorf("not reached: exit %d (want %d), stdout %q, stderr %q", got.code, cli.ExitUnreachable, got.out, got.err)
	}
	f.Unheard = status.Error(codes.ResourceExhausted, "the node is busy")
	if got = run(t, "", nil, "ping", "node-b", "--dir", f.Dir); got.code != cli.ExitFailed || strings.Contains(got.err, "last seen") {
		t.Errorf("busy: exit %d (want %d), stderr %q", got.code, cli.ExitFailed, got.err)
	}
}

// If a ping fails because of an eviction, the hint points to g2g peers --evicted. The refusal can be the status of the
// stream or the error of one round trip. The node marks it, whatever its wording.
func TestPingExplainsAMembershipRefusal(t *testing.T) {
	detailed, err := status.New(codes.Unavailable, "reworded").WithDetails(&errdetails.ErrorInfo{Domain: "g2g", Reason: "EVICTED"})
	if err != nil {
		t.Fatal(err)
	}
	for name, f := range map[string]*clitest.FakeNode{
		"status":     {Unheard: detailed.Err()},
		"round trip": {Trips: []*adminpb.PingResponse{{Error: "reworded", NotMember: true}}},
	} {
		f.Shows = []*adminpb.Snapshot{clitest.FakeSnapshot()}
		got := run(t, "", nil, "ping", "node-b", "--dir", clitest.ServeFake(t, f).Dir)
		if got.code != cli.ExitUnreachable || !strings.Contains(got.err, "g2g peers --evicted") {
			t.Errorf("%s: exit %d (want %d), stderr %s", name, got.code, cli.ExitUnreachable, got.err)
		}
	}
}

// g2g ping refuses invalid arguments, an unknown peer, and the local node itself, which is node-a or FakeID(1).
func TestPingRefuses(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{clitest.FakeSnapshot()}})
	for line, code := range map[string]int{
		"":                      cli.ExitUsage,
		"node-a":                cli.ExitUsage,
		clitest.FakeID(1):       cli.ExitUsage,
		"node-x":                cli.ExitNobody,
		"node-b -c 0":           cli.ExitUsage,
		"node-b -c 1001":        cli.ExitUsage,
		"node-b -c -1":          cli.ExitUsage,
		"node-b -o name":        cli.ExitUsage,
		"node-b node-c":         cli.ExitUsage,
		"node-b --dir /nowhere": cli.ExitUnreachable,
	} {
		words := append([]string{"ping", "--dir", f.Dir}, strings.Fields(line)...)
		if got := run(t, "", nil, words...); got.code != code {
			t.Errorf("ping %s: exit %d (want %d), stderr %s", line, got.code, code, got.err)
		}
	}
}
