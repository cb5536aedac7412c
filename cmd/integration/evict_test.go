package integration

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// Each case gives the arguments of g2g evict and the node's reply, and then the message that the command must print and
// the request that it must send. FakeID(2) is node-b, and FakeID(3) is node-c.
func TestEvict(t *testing.T) {
	f := clitest.ServeEvictor(t, nil)
	descendants := []string{"node-d", "node-e"}
	for _, c := range []struct {
		args    []string
		answer  *adminpb.EvictResponse
		message string
		request *adminpb.EvictRequest
	}{
		{
			[]string{"node-c", "--reason", "laptop stolen", "--yes"}, &adminpb.EvictResponse{Name: "node-c", Below: descendants},
			"g2g: evicted node-c and 2 members that joined through it: node-d, node-e\n", &adminpb.EvictRequest{Peer: clitest.FakeID(3), Reason: "laptop stolen"},
		},
		{
			[]string{"node-c", "--keep-others", "--yes"}, &adminpb.EvictResponse{Name: "node-c", Below: descendants},
			"g2g: evicted node-c; kept 2 members that joined through it: node-d, node-e\n", &adminpb.EvictRequest{Peer: clitest.FakeID(3), KeepOthers: true, DropAbsent: true},
		},
		{
			[]string{"node-b", "--yes"}, &adminpb.EvictResponse{Name: "node-b", TokenId: "00000000000000cc"},
			"g2g: evicted node-b\ng2g: hint: the evicted node still has standing token 00000000000000cc; " +
				"stop the node so that it cannot read a new token, then replace this one and evict it with g2g evict --token\n", &adminpb.EvictRequest{Peer: clitest.FakeID(2)},
		},
		{
			[]string{"--token", "00000000000000aa", "--yes"}, &adminpb.EvictResponse{TokenId: "00000000000000aa", Below: make([]string, 12)},
			"g2g: evicted token 00000000000000aa and 12 members that joined with it\n", &adminpb.EvictRequest{Token: "00000000000000aa"},
		},
		{ // a peer that is no longer listed
			[]string{clitest.FakeID(7), "--yes"}, &adminpb.EvictResponse{}, "g2g: evicted " + clitest.FakeID(7) + "\n", &adminpb.EvictRequest{Peer: clitest.FakeID(7)},
		},
	} {
		f.Answer, f.Evicts = c.answer, nil
		got := run(t, "", nil, append([]string{"evict", "--dir", f.Dir}, c.args...)...)
		if got.code != cli.ExitDone || got.out != "" || got.err != c.message {
			t.Errorf("%q: exit %d (want %d), stdout %q, stderr %q", c.args, got.code, cli.ExitDone, got.out, got.err)
		}
		if len(f.Evicts) != 1 || f.Evicts[0].String() != c.request.String() {
			t.Errorf("%q: got requests %v, want only %v", c.args, f.Evicts, c.request)
		}
	}
	f.Answer = &adminpb.EvictResponse{Name: "node-c", Below: descendants}
	got := run(t, "", nil, "evict", "node-c", "--yes", "--dir", f.Dir, "-q", "-o", "json")
	var view api.MembershipChangeView
	if err := json.Unmarshal([]byte(got.out), &view); err != nil || got.err != "" || view.ID != clitest.FakeID(3) || !slices.Equal(view.Below, descendants) {
		t.Errorf("-q -o json: got %+v (%v), want the ID and the descendants of node-c, and nothing on stderr", got, err)
	}
}

// --yes takes no value, and a word that follows it never replaces or changes the target. Each line maps to its usage
// error, or to "" if it evicts. TOKEN is a token ID, PREFIX a prefix of node-c's ID, and EMPTY an empty argument.
func TestEvictYes(t *testing.T) {
	f := clitest.ServeEvictor(t, nil)
	f.Answer = &adminpb.EvictResponse{Name: "node-c"}
	const surplus, invalid = "pass --yes without a value", `for "--yes" flag`
	for line, refusal := range map[string]string{
		"evict node-c --yes":               "",
		"evict --yes node-c":               "",
		"evict --yes --keep-others node-c": "",
		"evict node-c --yes --reason lost": "",
		"evict --yes -- node-c":            "",
		"evict --token TOKEN --yes":        "",
		"evict --yes --token TOKEN":        "",
		"evict node-c --yes node-c":        surplus,
		"evict node-c --yes node-b":        surplus,
		"evict --yes node-b node-c":        surplus,
		"evict PREFIX --yes node-c":        surplus,
		"--yes node-c evict PREFIX":        surplus,
		"evict node-c --yes EMPTY":         surplus,
		"evict EMPTY --yes node-c":         surplus,
		"evict --token TOKEN --yes TOKEN":  surplus,
		"evict --token EMPTY --yes node-c": surplus,
		"evict node-c --token TOKEN --yes": "specify either PEER or --token",
		"evict --token EMPTY --yes":        "specify either PEER or --token",
		"evict node-c --yes=node-c":        invalid,
		"evict --yes=node-c":               invalid,
		"evict node-c --yes=":              invalid,
		"evict node-c --yes=false":         "--yes is required",
		"evict PREFIX --yes":               "requires a full name or ID",
		"evict --token 00000000 --yes":     "requires a full name or ID",
		"evict node-c node-b --yes":        `unexpected argument "node-b"`,
	} {
		id := clitest.FakeID(3)
		placeholders := strings.NewReplacer("TOKEN", "00000000000000aa", "PREFIX", id[:len(id)-1], "EMPTY", "", "DIR", f.Dir)
		f.Evicts = nil
		got := run(t, "", nil, strings.Split(placeholders.Replace("--dir DIR "+line), " ")...)
		switch {
		case refusal != "":
			if got.code != cli.ExitUsage || !strings.Contains(got.err, refusal) || len(f.Evicts) > 0 {
				t.Errorf("%s: got %+v and evictions %v, want the usage error %q and no eviction", line, got, f.Evicts, refusal)
			}
		// The request must name node-c, unless the command line names a token.
		case got.code != cli.ExitDone || len(f.Evicts) != 1 || (f.Evicts[0].GetPeer() == id) == strings.Contains(line, "--token"):
			t.Errorf("%s: got %+v and evictions %v, want one eviction of the target", line, got, f.Evicts)
		}
	}
}

// g2g evict sends no eviction if its arguments are invalid, unconfirmed or ambiguous, and reports a refusal by the node.
func TestEvictRefuses(t *testing.T) {
	f := clitest.ServeEvictor(t, nil)
	for line, want := range map[string]call{
		"":                         {cli.ExitUsage, "", "specify either PEER or --token"},
		"node-c --yes --reinstate": {cli.ExitUsage, "", "require --keep-others"},
		"node-c --yes --keep-others --seen-within -1s":     {cli.ExitUsage, "", "must not be negative"},
		"node-c --token 00aa":                              {cli.ExitUsage, "", "specify either PEER or --token"},
		"node-c":                                           {cli.ExitUsage, "", "hint: to confirm the eviction, add --yes\n"},
		"node-x --yes":                                     {cli.ExitNobody, "", `no peer matches "node-x"`},
		"--token 00aa --yes":                               {cli.ExitNobody, "", `no token matches "00aa"`},
		"--token 00000000 --yes":                           {cli.ExitUsage, "", "if you mean this one, pass 00000000000000aa"},
		"--token g2gs2_secret --yes":                       {cli.ExitUsage, "", "expected a token ID, not the token itself"},
		"node-c --yes --reason " + strings.Repeat("x", 64): {cli.ExitUsage, "", "the maximum is 63"},
		"node-c --yes --founder-key none":                  {cli.ExitFailed, "", "read key: open none: " + syscall.ENOENT.Error()},
	} {
		got := run(t, "", nil, append([]string{"evict", "--dir", f.Dir}, strings.Fields(line)...)...)
		if got.code != want.code || got.out != "" || !strings.Contains(got.err, want.err) || len(f.Evicts) > 0 {
			t.Errorf("%s: exit %d (want %d), stdout %q, stderr %q", line, got.code, want.code, got.out, got.err)
		}
	}

	// A second peer named node-b makes the name ambiguous, although that peer is dead.
	f.Shows[0].Peers = append(f.Shows[0].Peers, &adminpb.Peer{Id: clitest.FakeID(5), Name: "node-b", State: api.StateDead})
	if got := run(t, "", nil, "evict", "node-b", "--yes", "--dir", f.Dir); got.code != cli.ExitUsage || len(f.Evicts) > 0 {
		t.Errorf("two peers with the same name: got %+v, want exit %d", got, cli.ExitUsage)
	}
	f.Refuse = status.Error(codes.PermissionDenied, "node-c does not stand below this node: evict it at node-a")
	got := run(t, "", nil, "evict", "node-c", "--yes", "--dir", f.Dir)
	if got.code != cli.ExitRefused || !strings.Contains(got.err, "g2g: error: evict: node-c does not stand below this node: evict it at node-a") {
		t.Errorf("permission denied: exit %d (want %d), stderr %q", got.code, cli.ExitRefused, got.err)
	}
	if got := run(t, "", nil, "evict", "node-c", "--yes", "--dir", t.TempDir()); got.code != cli.ExitUnreachable {
		t.Errorf("no running node: exit %d (want %d), stderr %q", got.code, cli.ExitUnreachable, got.err)
	}
}

// g2g vouch resolves a name, even of a peer that only a revocation record lists (node-h), and accepts any full ID, even
// an unknown one (FakeID(7)). It refuses a name that no peer has (node-x) or that two have (node-b).
func TestVouch(t *testing.T) {
	f := clitest.ServeEvictor(t, &adminpb.EvictResponse{})
	f.Shows[0].Peers = append(f.Shows[0].Peers, &adminpb.Peer{Id: clitest.FakeID(5), Name: "node-b", State: api.StateEvicted})
	for name, id := range map[string]string{clitest.FakeID(5): clitest.FakeID(5), "node-h": clitest.FakeID(8), "node-d": clitest.FakeID(4), clitest.FakeID(7): clitest.FakeID(7)} {
		f.Vouches = nil
		got := run(t, "", nil, "vouch", name, "--dir", f.Dir)
		if got.code != cli.ExitDone || !strings.HasSuffix(got.err, " is reinstated\n") || len(f.Vouches) != 1 || f.Vouches[0].GetPeer() != id {
			t.Errorf("vouch %s: got %+v and requests %v, want %s reinstated", name, got, f.Vouches, id)
		}
	}
	for name, code := range map[string]int{"node-x": cli.ExitNobody, "node-b": cli.ExitUsage} {
		f.Vouches = nil
		if got := run(t, "", nil, "vouch", name, "--dir", f.Dir); got.code != code || len(f.Vouches) > 0 {
			t.Errorf("%s: got %+v, want exit %d", name, got, code)
		}
	}
}

// The command signs only the record that the user asked for, whatever payload the node sends.
func TestFounderKeySignsOnlyTheRequestedRecord(t *testing.T) {
	f := clitest.ServeEvictor(t, &adminpb.EvictResponse{Name: "node-c"})
	file, key := f.FounderKey(t)
	// Payloads that the node can ask the key to sign. ID 3 is node-c, and ID 4 is node-d.
	evictsC := pki.Revocation{Node: pki.ID{3}, Out: true, Version: 1}
	evictsToken := pki.Revocation{Token: pki.TokenID{7: 0xaa}, Out: true, Version: 1}
	evictsD := pki.Revocation{Node: pki.ID{4}, Out: true, Version: 1}
	evictsDKeepingOthers := pki.Revocation{Node: pki.ID{4}, Out: true, Version: 1, Kept: make([]pki.ChainPin, 1)}
	for _, c := range []struct {
		line    string
		payload pki.Revocation
		signs   bool
	}{
		{"evict node-c --yes", evictsC, true},
		{"evict node-c --yes", evictsD, false},
		{"evict node-c --yes", evictsToken, false},
		{"evict --token 00000000000000aa --yes", evictsToken, true},
		{"evict --token 00000000000000aa --yes", evictsC, false},
		{"token revoke 00000000000000aa", evictsToken, true},
		{"vouch node-c", pki.Revocation{Node: pki.ID{3}, Version: 1}, true},
		{"vouch node-c", evictsDKeepingOthers, true},
		{"vouch node-c", evictsD, false},
		{"vouch node-c", pki.Revocation{Node: pki.ID{4}, Version: 1}, false},
		{"evict node-d --yes --keep-others", evictsDKeepingOthers, true},
		{"evict node-d --yes", evictsDKeepingOthers, false},
	} {
		f.Payload, f.Evicts, f.Vouches = c.payload, nil, nil
		got := run(t, "", nil, append(strings.Fields(c.line), "--dir", f.Dir, "--founder-key", file)...)
		// The first call fetches the payload and has no signature. A second call, if any, delivers the signed record.
		var signatures [][]byte
		for _, r := range f.Evicts {
			signatures = append(signatures, r.GetSealed())
		}
		for _, r := range f.Vouches {
			signatures = append(signatures, r.GetSealed())
		}
		if !c.signs {
			if got.code != cli.ExitFailed || len(signatures) != 1 || !strings.Contains(got.err, "refusing to sign") {
				t.Errorf("%s, with payload %+v: got %+v, want a refusal to sign", c.line, c.payload, got)
			}
			continue
		}
		if got.code != cli.ExitDone || len(signatures) != 2 || len(signatures[0]) > 0 {
			t.Errorf("%s: got %+v after %d calls, want success after an unsigned and a signed call", c.line, got, len(signatures))
			continue
		}
		e, err := pki.ParseEnvelope(signatures[1])
		if err != nil {
			t.Fatal(err)
		}
		if _, err := pki.OpenRevocation(e, pki.NetworkID{9}); err != nil || e.Key != key.Key() || !bytes.Equal(e.Payload, c.payload.Payload()) {
			t.Errorf("%s: the record is not the payload signed by the founder key: %v", c.line, err)
		}
	}
}

// When a node is evicted with --keep-others, the founder key signs additional records only to replace those that this
// node had signed. Here node-d, which is ID 4, has evicted node 6. Node 8 was evicted by node-a, and node 2 by no one.
func TestFounderKeySignsOnlyCarriedRecords(t *testing.T) {
	f := clitest.ServeEvictor(t, &adminpb.EvictResponse{})
	file, _ := f.FounderKey(t)
	f.RevocationList = append(f.RevocationList, &adminpb.Ruling{Peer: clitest.FakeID(6), By: clitest.FakeID(4), Out: true})
	f.Payload = pki.Revocation{Node: pki.ID{4}, Out: true, Version: 1, Kept: make([]pki.ChainPin, 1)}
	for node, want := range map[byte]int{6: cli.ExitDone, 8: cli.ExitFailed, 2: cli.ExitFailed} {
		f.More, f.Evicts = []pki.Revocation{{Node: pki.ID{node}, Out: true, Version: 1}}, nil
		got := run(t, "", nil, "evict", "node-d", "--yes", "--keep-others", "--dir", f.Dir, "--founder-key", file)
		if signed := len(f.Evicts[len(f.Evicts)-1].GetMoreSealed()) == 1; got.code != want || signed != (want == cli.ExitDone) {
			t.Errorf("a record about node %d: got %+v, want exit %d", node, got, want)
		}
	}
}

// A dry run lists the affected members and changes nothing.
func TestDryRun(t *testing.T) {
	f := clitest.ServeEvictor(t, &adminpb.EvictResponse{
		Members: []*adminpb.Admission{{Id: clitest.FakeID(3), Name: "node-c", Action: "evict"}}, MemberCount: 3,
	})
	for _, line := range []string{"evict node-c", "vouch node-c", "evict --token 00000000000000aa"} {
		got := run(t, "", nil, append(strings.Fields(line), "--dry-run", "--dir", f.Dir)...)
		listed := strings.Contains(got.out, "evict   node-c") && strings.Contains(got.err, "omits 2 members")
		if got.code != cli.ExitDone || !listed || len(f.Evicts)+len(f.Vouches) > 0 {
			t.Errorf("%s: %+v", line, got)
		}
	}
}

// Evicting node-c causes a warning about node-b only if node-c is its only relay.
func TestEvictionWarnsOfMembersWithoutAnotherRelay(t *testing.T) {
	f := clitest.ServeEvictor(t, &adminpb.EvictResponse{
		Members: []*adminpb.Admission{{Id: clitest.FakeID(3), Name: "node-c", Action: "evict"}}, MemberCount: 1,
	})
	evicted, other := &adminpb.Relay{Id: clitest.FakeID(3)}, &adminpb.Relay{Id: clitest.FakeID(7)}
	for _, relays := range [][]*adminpb.Relay{nil, {evicted}, {evicted, other}} {
		s := clitest.FakeSnapshot()
		s.Peers[0].Relays = relays
		f.Shows = []*adminpb.Snapshot{s}
		got := run(t, "", nil, "evict", "node-c", "--dry-run", "--dir", f.Dir)
		if warned := strings.Contains(got.err, "this evicts every relay of node-b;"); warned != (len(relays) == 1) {
			t.Errorf("%d relays: %+v", len(relays), got)
		}
	}
}

// The preview lists no member, but the eviction keeps one named late. The command reports the difference, even with -q.
func TestChangesAfterThePreviewAreReported(t *testing.T) {
	f := clitest.ServeEvictor(t, &adminpb.EvictResponse{Members: []*adminpb.Admission{{Id: clitest.FakeID(7), Name: "late", Action: "keep"}}})
	f.Previewed = &adminpb.EvictResponse{}
	got := run(t, "", nil, "evict", "node-c", "--yes", "--keep-others", "-q", "--dir", f.Dir)
	clitest.WantContains(t, got.err, "the network changed after the preview; also applied: keep late")
}

// A record that the founder key signs at an evicted node reaches no member, although the command succeeds. The command must warn.
func TestFounderKeyAtAnEvictedNodeWarns(t *testing.T) {
	for why, warned := range map[string]bool{"": false, "evicted by node-a": true} {
		f := clitest.ServeEvictor(t, &adminpb.EvictResponse{})
		file, _ := f.FounderKey(t)
		f.Shows[0].Self.Evicted = why
		got := run(t, "", nil, "nominate", "--standing", "--founder-key", file, "--dir", f.Dir)
		if got.code != cli.ExitDone || strings.Contains(got.err, "this node was evicted") != warned {
			t.Errorf("eviction reason %q: got %+v, want success and warning = %t", why, got, warned)
		}
	}
}

// With --founder-key, the command issues a standing token itself, and prints it only if the node accepts the signed
// record that announces it.
func TestStandingTokenOfTheFounderKey(t *testing.T) {
	f := clitest.ServeEvictor(t, &adminpb.EvictResponse{})
	file, key := f.FounderKey(t)
	got := run(t, "", nil, "nominate", "--standing", "--label", "web", "--founder-key", file, "--dir", f.Dir)
	token, err := pki.ParseToken(strings.TrimSpace(got.out))
	if err != nil || !token.Standing() || token.Nominator != key.ID().Pin() || !slices.Equal(token.Addresses, []string{"192.0.2.1:7402"}) {
		t.Fatalf("want a standing token of the founder key with the node's address, got %+v (%v)", got, err)
	}
	want := "g2g: issued standing token " + token.ID().String() + ": the token expires in 90d, and memberships expire in 120d\n"
	if got.code != cli.ExitDone || got.err != want {
		t.Errorf("got exit %d and %q, want exit %d and %q", got.code, got.err, cli.ExitDone, want)
	}

	// The announcement is a revocation record that does not evict, so the node receives it through Evict.
	e, err := pki.ParseEnvelope(f.Evicts[0].GetSealed())
	if err != nil {
		t.Fatal(err)
	}
	if r, err := pki.OpenRevocation(e, pki.NetworkID{9}); err != nil || r.Out || r.Token != token.ID() || r.Name != "web" {
		t.Errorf("got record %+v (%v), want one that announces the token with the label web", r, err)
	}
	f.Refuse = status.Error(codes.ResourceExhausted, "the disk is full")
	if got := run(t, "", nil, "nominate", "--standing", "--founder-key", file, "--dir", f.Dir); got.code != cli.ExitFailed || got.out != "" {
		t.Errorf("a rejected request must fail without printing the token; got %+v, want exit %d with the expected output",
			got, cli.ExitFailed)
	}
	f.Refuse = nil
	// Give the node's network a different founder key.
	f.Shows[0].Self.Chain[0].Nominator = clitest.FakeID(9)
	if got := run(t, "", nil, "nominate", "--standing", "--founder-key", file, "--dir", f.Dir); got.code != cli.ExitRefused || got.out != "" {
		t.Errorf("the key of another network: got %+v, want exit %d and no token", got, cli.ExitRefused)
	}
}

// Without --founder-key, the node issues the standing token. Flags that apply only to ordinary tokens are usage errors.
func TestStandingTokenOfANode(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{})
	for line, want := range map[string]*adminpb.NominateRequest{
		"":                               {Mode: api.ModeServer, Standing: true, TtlS: 90 * 86400},
		"--mode client --ttl 1d12h":      {Mode: api.ModeClient, Standing: true, TtlS: 36 * 3600},
		"--at b.example:2 --label pods ": {Mode: api.ModeServer, Standing: true, TtlS: 90 * 86400, At: []string{"b.example:2"}, Label: "pods"},
	} {
		got := run(t, "", nil, append([]string{"nominate", "--standing", "--dir", f.Dir}, strings.Fields(line)...)...)
		if got.code != cli.ExitDone || f.Asked.String() != want.String() {
			t.Errorf("%q: got %+v and request %v, want success and request %v", line, got, f.Asked, want)
		}
	}
	for line, want := range map[string]string{
		"--standing --uses 1":       "--uses cannot be used with --standing",
		"--standing --for node-b":   "--for cannot be used with --standing",
		"--standing --no-nominate":  "--no-nominate cannot be used with --standing",
		"--standing --ttl 367d":     "--ttl 367d: must be between 1m and 366d",
		"--standing --ttl 59s":      "--ttl 59s: must be between 1m and 366d",
		"--standing --at nowhere":   `--at: address "nowhere"`,
		"--founder-key founder.key": "--founder-key requires --standing",
	} {
		got := run(t, "", nil, append([]string{"nominate", "--dir", f.Dir}, strings.Fields(line)...)...)
		if got.code != cli.ExitUsage || !strings.Contains(got.err, want) {
			t.Errorf("%s: got %+v, want exit %d with the expected output", line, got, cli.ExitUsage)
		}
	}
}

// g2g peers --evicted lists the evictions that are in effect. It omits void and superseded ones, and warns about a void
// one, about peers that ignore evictions, and about a list that may be out of date or incomplete.
func TestPeersEvicted(t *testing.T) {
	f := clitest.ServeEvictor(t, nil)
	f.RevocationList[0].Status, f.RevocationList[0].Members, f.RevocationList[0].MemberCount = "enforced", []string{"x", "y"}, 20
	f.RevocationList = append(f.RevocationList,
		&adminpb.Ruling{Peer: clitest.FakeID(5), Name: "ops", By: clitest.FakeID(2), ByName: "b", Out: true, Status: "void", WhyVoid: "why"},
		&adminpb.Ruling{TokenId: "cc", Name: "jobs", Out: true, Status: "void", WhyVoid: api.SignerEvicted, Members: []string{"pod"}},
		&adminpb.Ruling{Peer: clitest.FakeID(6), Out: true, Status: "superseded"})
	f.Shows[0].Self.Evicted = "evicted by a"
	got := run(t, "", nil, "peers", "--evicted", "-o", "wide", "--dir", f.Dir)
	clitest.WantContains(t, got.err, "the list may be out of date")
	want := "NAME    TARGET                  BY               REASON         WHEN                  STATUS    ALSO EVICTS\n" +
		"node-h  node " + cli.ShortID(clitest.FakeID(8)) + "     node-a           laptop stolen  2023-11-14T22:13:21Z  enforced  x,y and 18 more\n" +
		"web     token 00000000000000bb  the founder key  leaked         2023-11-14T22:13:20Z  -         -\n"
	clitest.WantContains(t, got.err, "warning: ops has access although b evicted it: why")
	clitest.WantContains(t, got.err, "warning: pod, which joined through token cc, has access although")
	if got.code != cli.ExitDone || got.out != want {
		t.Errorf("peers --evicted: got %+v, want success and\n%s", got, want)
	}
	f.Shows[0].Self.Evicted, f.Gap = "", "hung did not answer"
	clitest.WantContains(t, run(t, "", nil, "peers", "--evicted", "--dir", f.Dir).err, "regains access: hung did not answer")
	if got := run(t, "", nil, "peers", "--evicted", "--watch", "--dir", f.Dir); got.code != cli.ExitUsage {
		t.Errorf("--evicted --watch: got %+v, want exit %d", got, cli.ExitUsage)
	}
}

// g2g peers --evicted repeats the warnings of g2g doctor about revocation records, and no others.
func TestPeersEvictedWarnsOfOverrides(t *testing.T) {
	f := clitest.ServeEvictor(t, nil)
	f.Warnings = []*adminpb.LimitWarning{
		{Check: "rulings", Message: "pod has access", Advice: "evict it"},
		{Check: "roles", Message: "pod has its role again", Advice: "set it"},
	}
	const want = "g2g: warning: pod has access; evict it\n"
	for _, format := range []string{"wide", "json"} {
		if got := run(t, "", nil, "peers", "--evicted", "-o", format, "--dir", f.Dir); got.code != cli.ExitDone || got.err != want {
			t.Errorf("-o %s: got %+v, want success and %q on stderr", format, got, want)
		}
	}
}

// In the last third of a membership that a standing token granted, doctor warns and cert check fails.
func TestExpiringMembershipIsReported(t *testing.T) {
	p := clitest.FakeSnapshot()
	// At the time of the snapshot, 31 of the membership's 120 days are left.
	p.Self.MemberFrom, p.Self.MemberUntil = 1_700_000_002-89*86400, 1_700_000_002+31*86400
	p.Self.Chain = []*adminpb.ChainLink{{Subject: clitest.FakeID(1), TokenId: "00000000000000cc"}}
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{p}})
	got := run(t, "", nil, "status", "--dir", f.Dir)
	if !strings.Contains(got.out, "member until    2023-12-15T22:13:22Z (in 31d00h), granted by standing token 00000000000000cc\n") {
		t.Errorf("status does not show when the membership ends: %+v", got)
	}
	check := func(want int, text string) {
		t.Helper()
		if got := run(t, "", nil, "cert", "check", "--dir", f.Dir, "-o", "jsonl"); got.code != want || !strings.Contains(got.err, text) {
			t.Errorf("cert check: got %+v, want exit %d and %q", got, want, text)
		}
	}
	check(cli.ExitUnhealthy, "membership has expired or expires soon")
	found, _ := runDoctor(t, f.Dir)
	clitest.WantContains(t, found, "warning membership the node needs a newer standing token: the membership expires in 31d (2023-12-15")
	// Now 61 of 150 days are left, which is more than a third.
	p.Self.MemberUntil += 30 * 86400
	check(cli.ExitDone, "none expiring soon")
}
