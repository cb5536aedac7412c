package integration

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/cmd/internal/doctor"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A surveyingNode answers Diagnose with a preset result.
type surveyingNode struct {
	clitest.FakeNode
	result *adminpb.DiagnoseResponse
}

func (f *surveyingNode) Diagnose(_ *adminpb.DiagnoseRequest, stream adminpb.Admin_DiagnoseServer) error {
	return stream.Send(f.result)
}

// runDoctorAll runs g2g doctor --all on a node named ops, which is healthy and reports the other members of result.
func runDoctorAll(t *testing.T, result *adminpb.DiagnoseResponse, args ...string) call {
	f := &surveyingNode{result: result}
	result.Members = append(result.Members, &adminpb.Diagnosis{Name: "ops", Self: true})
	for i, m := range result.Members {
		m.Id = clitest.FakeID(byte(i + 1))
		m.Mode = "server"
	}
	clitest.ServeAdmin(t, &f.FakeNode, f)
	return run(t, "", []string{"G2G_DIR=" + f.Dir}, append([]string{"doctor", "--all"}, args...)...)
}

func TestDoctorAllGroupsTheMembersByFinding(t *testing.T) {
	backend := []string{"backend"}
	got := runDoctorAll(t, &adminpb.DiagnoseResponse{Exhaustive: true, Clients: 12, Left: 1, Members: []*adminpb.Diagnosis{
		{Name: "db-2", Findings: []string{"disk_failing"}},
		{Name: "edge-4", ClockOffsetMs: 179_000},
		{Name: "edge-5", ClockOffsetMs: -31_000},
		{Name: "edge-6", ClockOffsetMs: 29_000},
		{Name: "w1", Findings: backend}, {Name: "w2", Findings: backend}, {Name: "w4", Findings: backend}, {Name: "w5", Findings: backend},
		{Name: "w3", Unchecked: "timeout"},
		{Name: "w7", CertificateOverdue: true},
		{Name: "w8", Unchecked: "old"},
		{Name: "w9", Dead: "silent"},
	}})

	const want = `LEVEL    MEMBERS      FINDING
problem  db-2         the node cannot write to its disk
problem  w1,w2,w4,+1  a route's backend is unhealthy
problem  w9           dead (silent)
warning  w7           its certificate is overdue for rotation
warning  edge-4       its clock is at least 2m ahead of this node's
warning  edge-5       its clock is at least 30s behind this node's
warning  w8           not checked: release before 0.8
warning  w3           not checked: timeout
ok       edge-6,ops   no findings
`
	rows := slices.DeleteFunc(slices.Collect(strings.Lines(got.out)), func(line string) bool { return strings.HasPrefix(line, "  hint: ") })
	if table := strings.Join(rows, ""); table != want || got.code != cli.ExitUnhealthy {
		t.Errorf("exit %d:\n%s\nwant 7:\n%s", got.code, table, want)
	}
	clitest.WantContains(t, got.out, "hint: for details, run g2g doctor --on db-2\n", "run g2g forget w9\n")
	clitest.WantContains(t, got.err, "10 of 13 servers checked; 1 more left the network; 12 clients cannot be checked",
		"3 problems, and 2 servers could not be checked")
}

// The exit status is 0 only if every known server was checked, and none has a problem.
func TestDoctorAllExitStatus(t *testing.T) {
	for what, c := range map[string]struct {
		member     *adminpb.Diagnosis
		exhaustive bool
		code       int
	}{
		"healthy":                    {&adminpb.Diagnosis{}, true, cli.ExitDone},
		"a warning":                  {&adminpb.Diagnosis{Findings: []string{"disk_slow"}}, true, cli.ExitDone},
		"an incomplete list":         {&adminpb.Diagnosis{}, false, cli.ExitUnreachable},
		"an older release":           {&adminpb.Diagnosis{Unchecked: "old"}, true, cli.ExitUnreachable},
		"an absent member":           {&adminpb.Diagnosis{Unchecked: "absent"}, true, cli.ExitUnreachable},
		"a reason of later releases": {&adminpb.Diagnosis{Unchecked: "asleep"}, true, cli.ExitUnreachable},
		"a clone":                    {&adminpb.Diagnosis{SawClone: true}, true, cli.ExitUnhealthy},
		"a stalled member":           {&adminpb.Diagnosis{Dead: "stalled"}, true, cli.ExitUnhealthy},
		"a kind of later releases":   {&adminpb.Diagnosis{Findings: []string{"on_fire"}}, true, cli.ExitUnhealthy},
	} {
		c.member.Name = "w1"
		got := runDoctorAll(t, &adminpb.DiagnoseResponse{Exhaustive: c.exhaustive, Members: []*adminpb.Diagnosis{c.member}})
		if got.code != c.code {
			t.Errorf("%s: got %+v, want exit status %d", what, got, c.code)
		}
	}
}

// JSON lists all members of a finding. Those that share a name appear by ID, so that each works with --on.
func TestDoctorAllAsJSON(t *testing.T) {
	stalled := []string{"stalled"}
	got := runDoctorAll(t, &adminpb.DiagnoseResponse{Exhaustive: true, PartialView: true, Members: []*adminpb.Diagnosis{
		{Name: "db", Findings: stalled}, {Name: "db"}, {Name: "web", Findings: stalled},
	}}, "-o", "json", "-q")

	var rows []doctor.Finding
	if err := json.Unmarshal([]byte(got.out), &rows); err != nil || len(rows) != 2 {
		t.Fatalf("got %+v, %v, want two rows", got, err)
	}
	if want := []string{clitest.FakeID(1), "web"}; rows[0].Kind != "stalled" || !slices.Equal(rows[0].Members, want) {
		t.Errorf("got %+v, want a stall of %q", rows[0], want)
	}
	clitest.WantContains(t, got.err, "members that died or left long ago are unknown")
}

// The table of peers and the dashboard show releases only if one differs from the node's own.
func TestReleasesAppearIfTheyDiffer(t *testing.T) {
	for _, c := range []struct {
		own, peers string
		shown      bool
	}{
		{"v0.8.0+20270104120000.g1234567", "v0.8.0", false},
		{"v0.8.0", "v0.8.1", true},
		{"v0.8.0", "", true},
	} {
		s := clitest.FakeSnapshot()
		s.Self.Release = c.own
		for _, p := range s.Peers {
			p.Release = c.peers
		}
		f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{s}})

		for line, want := range map[string]bool{"peers": c.shown, "top --once --size 80x24": c.shown, "peers -o wide": true} {
			got := run(t, "", nil, append(strings.Fields(line), "--dir", f.Dir)...)
			if shown := strings.Contains(got.out, "RELEASE") && strings.Contains(got.out, c.peers); shown != want {
				t.Errorf("%s on %s with peers on %q: got %+v, want releases shown: %t", line, c.own, c.peers, got, want)
			}
		}
	}
}

// The hint names a dead member whose replacement has its name, and its command can match only the dead one.
func TestDoctorAllNamesAReplacedMember(t *testing.T) {
	got := runDoctorAll(t, &adminpb.DiagnoseResponse{Exhaustive: true, Members: []*adminpb.Diagnosis{{Name: "db", Dead: "silent"}, {Name: "db"}}})
	dead := clitest.FakeID(1)
	clitest.WantContains(t, got.out, "start "+cli.ShortID(dead)+" (db) or", "run g2g forget "+dead+"\n")
}
