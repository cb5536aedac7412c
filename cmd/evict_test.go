package cmd

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A fakeRuler rules as it is told to. It has the founder key seal what payload says.
type fakeRuler struct {
	fakeNode
	rulings []*adminpb.Ruling
	evicts  []*adminpb.EvictRequest
	vouches []*adminpb.VouchRequest
	answer  *adminpb.EvictResponse
	payload pki.Ruling
}

func serveRuler(t *testing.T, answer *adminpb.EvictResponse) *fakeRuler {
	t.Helper()
	f := &fakeRuler{answer: answer}
	f.shows = []*adminpb.Snapshot{fakePicture()}
	f.rulings = []*adminpb.Ruling{
		{Peer: fakeID(8), Name: "node-h", By: fakeID(1), ByName: "node-a", Reason: "laptop stolen", TimeMs: 1_700_000_001_000, Out: true},
		{TokenId: "00000000000000bb", Name: "web", Reason: "leaked", TimeMs: 1_700_000_000_500, Out: true},
		{Peer: fakeID(3), Name: "node-c", By: fakeID(9), TimeMs: 1_700_000_000_000},
	}
	serveAdmin(t, &f.fakeNode, f)
	return f
}

func (f *fakeRuler) Rulings(context.Context, *adminpb.RulingsRequest) (*adminpb.RulingsResponse, error) {
	return &adminpb.RulingsResponse{Rulings: f.rulings}, nil
}

func (f *fakeRuler) Evict(_ context.Context, r *adminpb.EvictRequest) (*adminpb.EvictResponse, error) {
	f.evicts = append(f.evicts, r)
	return f.reply(r.GetFounder())
}

func (f *fakeRuler) Vouch(_ context.Context, r *adminpb.VouchRequest) (*adminpb.EvictResponse, error) {
	f.vouches = append(f.vouches, r)
	return f.reply(r.GetFounder())
}

func (f *fakeRuler) reply(founder bool) (*adminpb.EvictResponse, error) {
	if founder {
		return &adminpb.EvictResponse{Payload: f.payload.Payload(), Network: pki.NetworkID{9}.String()}, nil
	}
	return f.answer, f.refuse
}

func TestEvict(t *testing.T) {
	f := serveRuler(t, nil)
	below := []string{"node-d", "node-e"}
	for _, c := range []struct {
		args   []string
		answer *adminpb.EvictResponse
		said   string
		asked  *adminpb.EvictRequest
	}{
		{
			[]string{"node-c", "--reason", "laptop stolen", "--yes", "node-c"}, &adminpb.EvictResponse{Name: "node-c", Below: below},
			"g2g: evicted node-c, and 2 below it: node-d, node-e\n", &adminpb.EvictRequest{Peer: fakeID(3), Reason: "laptop stolen"},
		},
		{
			[]string{"node-c", "--keep-others", "--yes", fakeID(3)}, &adminpb.EvictResponse{Name: "node-c", Below: below},
			"g2g: evicted node-c; kept 2 below it: node-d, node-e\n", &adminpb.EvictRequest{Peer: fakeID(3), KeepOthers: true},
		},
		{
			[]string{"node-b", "--yes", "node-b"}, &adminpb.EvictResponse{Name: "node-b", TokenId: "00000000000000cc", Old: []string{"node-d"}},
			"g2g: evicted node-b\ng2g: hint: it knows standing token 00000000000000cc: replace that, then evict it\n" +
				"g2g: hint: these run a version that does not know evictions, and go on with it: node-d\n", &adminpb.EvictRequest{Peer: fakeID(2)},
		},
		{
			[]string{"--token", "00000000000000aa", "--yes", "00000000000000aa"}, &adminpb.EvictResponse{TokenId: "00000000000000aa", Below: make([]string, 12)},
			"g2g: evicted token 00000000000000aa, and 12 that came by it\n", &adminpb.EvictRequest{Token: "00000000000000aa"},
		},
		{ // a peer that nobody lists any more
			[]string{fakeID(7), "--yes", fakeID(7)}, &adminpb.EvictResponse{}, "g2g: evicted " + fakeID(7) + "\n", &adminpb.EvictRequest{Peer: fakeID(7)},
		},
	} {
		f.answer, f.evicts = c.answer, nil
		got := run(t, "", nil, append([]string{"evict", "--dir", f.dir}, c.args...)...)
		if got.code != exitDone || got.out != "" || got.err != c.said {
			t.Errorf("%q: exit %d, %q, %q", c.args, got.code, got.out, got.err)
		}
		if len(f.evicts) != 1 || f.evicts[0].String() != c.asked.String() {
			t.Errorf("%q asked %v", c.args, f.evicts)
		}
	}
	f.answer = &adminpb.EvictResponse{Name: "node-c", Below: below}
	got := run(t, "", nil, "evict", "node-c", "--yes", "node-c", "--dir", f.dir, "-q", "-o", "json")
	var view ruledView
	if err := json.Unmarshal([]byte(got.out), &view); err != nil || got.err != "" || view.ID != fakeID(3) || !slices.Equal(view.Below, below) {
		t.Errorf("%v, %+v", err, got)
	}
}

func TestEvictRefuses(t *testing.T) {
	f := serveRuler(t, nil)
	for line, want := range map[string]call{
		"":                                  {exitUsage, "", "one PEER or one --token is needed"},
		"node-c --token 00aa":               {exitUsage, "", "one PEER or one --token is needed"},
		"node-c":                            {exitUsage, "", "hint: if that is meant, name it again: --yes node-c"},
		"node-c --yes node-b":               {exitUsage, "", `"node-b" is not "node-c", which this would evict: nothing was changed`},
		"node-x --yes node-x":               {exitNobody, "", `no peer "node-x"`},
		"--token 00aa --yes 00aa":           {exitNobody, "", `no token "00aa"`},
		"--token 00000000 --yes 00000000":   {exitUsage, "", `"00000000" is not "00000000000000aa"`},
		"--token g2gs2_secret --yes secret": {exitUsage, "", "this is a token, not a token ID"},
		"node-c --yes node-c --reason " + strings.Repeat("x", 64): {exitUsage, "", "over the bound of 63"},
		"node-c --yes node-c --founder-key none":                  {exitFailed, "", "read key: open none: no such file"},
	} {
		got := run(t, "", nil, append([]string{"evict", "--dir", f.dir}, strings.Fields(line)...)...)
		if got.code != want.code || got.out != "" || !strings.Contains(got.err, want.err) || len(f.evicts) > 0 {
			t.Errorf("%s: exit %d, %q, %q", line, got.code, got.out, got.err)
		}
	}
	f.shows[0].Peers = append(f.shows[0].Peers, &adminpb.Peer{Id: fakeID(5), Name: "node-b", State: stateDead})
	if got := run(t, "", nil, "evict", "node-b", "--yes", "node-b", "--dir", f.dir); got.code != exitUsage || len(f.evicts) > 0 {
		t.Errorf("a machine and the one that replaced it: %+v", got)
	}
	f.refuse = status.Error(codes.PermissionDenied, "node-c does not stand below this node: evict it at node-a")
	got := run(t, "", nil, "evict", "node-c", "--yes", "node-c", "--dir", f.dir)
	if got.code != exitRefused || !strings.Contains(got.err, "g2g: error: evict: node-c does not stand below this node: evict it at node-a") {
		t.Errorf("exit %d, %q", got.code, got.err)
	}
	if got := run(t, "", nil, "evict", "node-c", "--yes", "node-c", "--dir", t.TempDir()); got.code != exitUnreachable {
		t.Errorf("exit %d, %q", got.code, got.err)
	}
}

// A name means the peer that is out, also where another one has it now or no peer is listed under it.
func TestVouch(t *testing.T) {
	f := serveRuler(t, &adminpb.EvictResponse{})
	f.shows[0].Peers = append(f.shows[0].Peers, &adminpb.Peer{Id: fakeID(5), Name: "node-b", State: stateEvicted})
	for name, id := range map[string]string{"node-b": fakeID(5), "node-h": fakeID(8), "node-d": fakeID(4), fakeID(7): fakeID(7)} {
		f.vouches = nil
		got := run(t, "", nil, "vouch", name, "--dir", f.dir)
		if got.code != exitDone || !strings.HasSuffix(got.err, " stays\n") || len(f.vouches) != 1 || f.vouches[0].GetPeer() != id {
			t.Errorf("%s: %+v, %v", name, got, f.vouches)
		}
	}
	if got := run(t, "", nil, "vouch", "node-x", "--dir", f.dir); got.code != exitNobody {
		t.Errorf("%+v", got)
	}
}

// founderKey writes the key file of the fake's founder as g2g init does.
func (f *fakeRuler) founderKey(t *testing.T) (file string, key *pki.Identity) {
	t.Helper()
	key, err := pki.NewIdentity(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	data, err := key.MarshalPEM()
	if err != nil {
		t.Fatal(err)
	}
	file = filepath.Join(t.TempDir(), "founder.key")
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
	f.shows[0].Self.Chain = []*adminpb.ChainLink{{Subject: fakeID(1), Nominator: key.ID().String(), Depth: 1}}
	return file, key
}

// The command seals what it has asked for, and nothing else that a node would like to have sealed.
func TestFounderKeySealsOnlyWhatWasAsked(t *testing.T) {
	f := serveRuler(t, &adminpb.EvictResponse{Name: "node-c"})
	file, key := f.founderKey(t)
	node := pki.Ruling{Node: pki.ID{3}, Out: true, Version: 1}
	token := pki.Ruling{Token: pki.TokenID{7: 0xaa}, Out: true, Version: 1}
	other := pki.Ruling{Node: pki.ID{4}, Out: true, Version: 1}
	kept := pki.Ruling{Node: pki.ID{4}, Out: true, Version: 1, Kept: make([]pki.ChainPin, 1)}
	for _, c := range []struct {
		line    string
		payload pki.Ruling
		good    bool
	}{
		{"evict node-c --yes node-c", node, true},
		{"evict node-c --yes node-c", other, false},
		{"evict node-c --yes node-c", token, false},
		{"evict --token 00000000000000aa --yes 00000000000000aa", token, true},
		{"evict --token 00000000000000aa --yes 00000000000000aa", node, false},
		{"token revoke 00000000000000aa", token, true},
		{"vouch node-c", pki.Ruling{Node: pki.ID{3}, Version: 1}, true},
		{"vouch node-c", kept, true},
		{"vouch node-c", other, false},
		{"vouch node-c", pki.Ruling{Node: pki.ID{4}, Version: 1}, false},
		{"evict node-d --yes node-d --keep-others", kept, true},
		{"evict node-d --yes node-d", kept, false},
	} {
		f.payload, f.evicts, f.vouches = c.payload, nil, nil
		got := run(t, "", nil, append(strings.Fields(c.line), "--dir", f.dir, "--founder-key", file)...)
		var sealed [][]byte
		for _, r := range f.evicts {
			sealed = append(sealed, r.GetSealed())
		}
		for _, r := range f.vouches {
			sealed = append(sealed, r.GetSealed())
		}
		if !c.good {
			if got.code != exitFailed || len(sealed) != 1 || !strings.Contains(got.err, "nothing was sealed") {
				t.Errorf("%s, sealing %+v: %+v", c.line, c.payload, got)
			}
			continue
		}
		if got.code != exitDone || len(sealed) != 2 || len(sealed[0]) > 0 {
			t.Errorf("%s: %+v, %d calls", c.line, got, len(sealed))
			continue
		}
		e, err := pki.ParseEnvelope(sealed[1])
		if err != nil {
			t.Fatal(err)
		}
		if _, err := pki.OpenRuling(e, pki.NetworkID{9}); err != nil || e.Key != key.Key() || !bytes.Equal(e.Payload, c.payload.Payload()) {
			t.Errorf("%s: %v", c.line, err)
		}
	}
}

// The fault: a ruling of the founder key at an evicted node looks done, and reaches no member.
func TestFounderKeyAtAnEvictedNode(t *testing.T) {
	for why, warned := range map[string]bool{"": false, "evicted by node-a": true} {
		f := serveRuler(t, &adminpb.EvictResponse{})
		file, _ := f.founderKey(t)
		f.shows[0].Self.Evicted = why
		got := run(t, "", nil, "nominate", "--standing", "--founder-key", file, "--dir", f.dir)
		if got.code != exitDone || strings.Contains(got.err, "this node was out itself") != warned {
			t.Errorf("%q: %+v", why, got)
		}
	}
}

func TestStandingTokenOfTheFounderKey(t *testing.T) {
	f := serveRuler(t, &adminpb.EvictResponse{Old: []string{"node-d"}})
	file, key := f.founderKey(t)
	got := run(t, "", nil, "nominate", "--standing", "--label", "web", "--founder-key", file, "--dir", f.dir)
	token, err := pki.ParseToken(strings.TrimSpace(got.out))
	if err != nil || !token.Standing() || token.Nominator != key.ID().Pin() || !slices.Equal(token.Addresses, []string{"192.0.2.1:7402"}) {
		t.Fatalf("%v, %+v", err, got)
	}
	want := "g2g: standing token " + token.ID().String() + ": new nodes for 90d, members for 120d\n" +
		"g2g: hint: these run a version that does not hold members to that end: node-d\n"
	if got.code != exitDone || got.err != want {
		t.Errorf("exit %d, %q", got.code, got.err)
	}
	e, err := pki.ParseEnvelope(f.evicts[0].GetSealed())
	if err != nil {
		t.Fatal(err)
	}
	if r, err := pki.OpenRuling(e, pki.NetworkID{9}); err != nil || r.Out || r.Token != token.ID() || r.Name != "web" {
		t.Errorf("%v, %+v", err, r)
	}
	f.refuse = status.Error(codes.ResourceExhausted, "the disk is full")
	if got := run(t, "", nil, "nominate", "--standing", "--founder-key", file, "--dir", f.dir); got.code != exitFailed || got.out != "" {
		t.Errorf("a token that no member knows was printed: %+v", got)
	}
	f.refuse = nil
	f.shows[0].Self.Chain[0].Nominator = fakeID(9)
	if got := run(t, "", nil, "nominate", "--standing", "--founder-key", file, "--dir", f.dir); got.code != exitRefused || got.out != "" {
		t.Errorf("the key of another network: %+v", got)
	}
}

func TestStandingTokenOfANode(t *testing.T) {
	f := serveFake(t, &fakeNode{})
	for line, want := range map[string]*adminpb.NominateRequest{
		"":                               {Mode: modeServer, Standing: true, TtlS: 90 * 86400},
		"--mode client --ttl 1d12h":      {Mode: modeClient, Standing: true, TtlS: 36 * 3600},
		"--at b.example:2 --label pods ": {Mode: modeServer, Standing: true, TtlS: 90 * 86400, At: []string{"b.example:2"}, Label: "pods"},
	} {
		got := run(t, "", nil, append([]string{"nominate", "--standing", "--dir", f.dir}, strings.Fields(line)...)...)
		if got.code != exitDone || f.asked.String() != want.String() {
			t.Errorf("%q: %+v, asked %v", line, got, f.asked)
		}
	}
	for line, want := range map[string]string{
		"--standing --uses 1":       "--uses does not go with --standing",
		"--standing --for node-b":   "--for does not go with --standing",
		"--standing --no-nominate":  "--no-nominate does not go with --standing",
		"--standing --ttl 367d":     "--ttl 367d is not 1m to 366d",
		"--standing --ttl 59s":      "--ttl 59s is not 1m to 366d",
		"--standing --at nowhere":   `--at: address "nowhere"`,
		"--founder-key founder.key": "--founder-key is for --standing",
	} {
		got := run(t, "", nil, append([]string{"nominate", "--dir", f.dir}, strings.Fields(line)...)...)
		if got.code != exitUsage || !strings.Contains(got.err, want) {
			t.Errorf("%s: %+v", line, got)
		}
	}
}

func TestPeersEvicted(t *testing.T) {
	f := serveRuler(t, nil)
	got := run(t, "", nil, "peers", "--evicted", "--dir", f.dir)
	want := "NAME    WHAT                    BY               REASON         WHEN\n" +
		"node-h  node " + shortID(fakeID(8)) + "     node-a           laptop stolen  2023-11-14T22:13:21Z\n" +
		"web     token 00000000000000bb  the founder key  leaked         2023-11-14T22:13:20Z\n"
	if got.code != exitDone || got.out != want {
		t.Errorf("%+v", got)
	}
	if got := run(t, "", nil, "peers", "--evicted", "--watch", "--dir", f.dir); got.code != exitUsage {
		t.Errorf("%+v", got)
	}
}

// A membership by a standing token is told of in its last third, by the exit code too.
func TestMembershipThatEnds(t *testing.T) {
	p := fakePicture()
	p.Self.MemberFrom, p.Self.MemberUntil = 1_700_000_002-89*86400, 1_700_000_002+31*86400
	p.Self.Chain = []*adminpb.ChainLink{{Subject: fakeID(1), TokenId: "00000000000000cc"}}
	f := serveFake(t, &fakeNode{shows: []*adminpb.Snapshot{p}})
	got := run(t, "", nil, "status", "--dir", f.dir)
	if !strings.Contains(got.out, "member until  2023-12-15T22:13:22Z (in 31d00h), by standing token 00000000000000cc\n") {
		t.Errorf("%+v", got)
	}
	check := func(want int, text string) {
		t.Helper()
		if got := run(t, "", nil, "cert", "check", "--dir", f.dir, "-o", "jsonl"); got.code != want || !strings.Contains(got.err, text) {
			t.Errorf("%+v", got)
		}
	}
	check(exitUnhealthy, "the membership ends soon or has ended")
	found, _ := examined(t, f.dir)
	wantFound(t, found, "warning membership the node is a member until 2023-12-15")
	p.Self.MemberUntil += 30 * 86400
	check(exitDone, "none ends soon")
}

func TestDoctorOfManyRulings(t *testing.T) {
	f := serveRuler(t, nil)
	f.rulings = make([]*adminpb.Ruling, 1535)
	if found, _ := examined(t, f.dir); strings.Contains(found, "rulings") {
		t.Error(found)
	}
	f.rulings = make([]*adminpb.Ruling, 1536)
	found, _ := examined(t, f.dir)
	wantFound(t, found, "warning rulings the network keeps 1536 evictions of at most 2048")
}

func TestDurationFlags(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"90d": 90 * day, "1d12h": 36 * time.Hour, "36h": 36 * time.Hour, "1h30m": 90 * time.Minute, "500ms": 500 * time.Millisecond,
		"0": 0, "0d": 0, "1d1ns": day + 1, "1m0.5s": time.Minute + 500*time.Millisecond,
	} {
		var d, again duration
		if err := d.Set(text); err != nil || time.Duration(d) != want {
			t.Errorf("%s: %v, %s", text, err, time.Duration(d))
		}
		if err := again.Set(d.String()); err != nil || again != d {
			t.Errorf("%s is written %s, which is read as %s: %v", text, d.String(), time.Duration(again), err)
		}
	}
	for _, text := range []string{"", "d", "1", "soon", "1.5d", "-1d", "1d-1h", "1d2d", "1h1d", "65536d", "1d200000h", "1D"} {
		if d := new(duration); d.Set(text) == nil {
			t.Errorf("%q: %s", text, d)
		}
	}
}
