package integration

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/tui"
)

// The dashboard shows the same numbers as `g2g status` and `g2g peers` do for the same snapshot.
func TestTopShowsTheNumbersOfTheCommands(t *testing.T) {
	for _, name := range []string{"well", "late-and-dead", "region-cut"} {
		s := clitest.LastSnapshot(t, "../../tui/testdata/"+name+".jsonl")
		f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{s}})
		screen := run(t, "", nil, "top", "--once", "--dir", f.Dir, "--size", "160x48")
		status := run(t, "", nil, "status", "-o", "json", "--dir", f.Dir)
		var statusView api.StatusView
		if err := json.Unmarshal([]byte(status.out), &statusView); err != nil || screen.code != cli.ExitDone {
			t.Fatalf("%s: %v, exit %d %s", name, err, screen.code, screen.err)
		}
		if !regexp.MustCompile(fmt.Sprintf(` %d (peers )?alive`, statusView.Peers.Alive)).MatchString(screen.out) {
			t.Errorf("%s: the screen does not count %d live peers\n%s", name, statusView.Peers.Alive, screen.out)
		}
		peers := run(t, "", nil, "peers", "-o", "json", "--dir", f.Dir)
		var views []api.PeerView
		if err := json.Unmarshal([]byte(peers.out), &views); err != nil {
			t.Fatal(err)
		}
		// The screen shows the number of peers, the failure threshold of each running one, and each late or dead peer.
		want := []string{fmt.Sprintf("of %d", len(views))}
		for _, p := range views {
			if p.State != "dead" {
				want = append(want, fmt.Sprintf("┃%4s", cli.Milliseconds(p.LimitMS)))
			}
			if p.State == "late" || p.State == "dead" {
				want = append(want, p.Name, cmp.Or(p.Reason, p.State))
			}
		}
		for _, text := range want {
			if !strings.Contains(screen.out, text) {
				t.Errorf("%s: no %q on the screen\n%s", name, text, screen.out)
			}
		}
		if len(strings.Split(strings.TrimSuffix(screen.out, "\n"), "\n")) != 48 || strings.Contains(screen.out, "\x1b") {
			t.Errorf("%s: the screen is not 48 plain lines", name)
		}
	}
}

// Without a terminal, g2g top prints screens as text with --batch or --once, and can record and replay them. It refuses
// invalid flags.
func TestTopAsText(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{clitest.LastSnapshot(t, "../../tui/testdata/well.jsonl")}, EventLog: []*adminpb.Event{{Seq: 1, TimeMs: 1, Kind: "late", Name: "b", Severity: "warning"}}})
	recording := filepath.Join(t.TempDir(), "kept.jsonl")
	got := run(t, "", nil, "top", "--batch", "-n", "2", "--interval", "200ms", "--record", recording, "--dir", f.Dir)
	if got.code != cli.ExitDone || strings.Count(got.out, "g2g top") != 2 {
		t.Errorf("top --batch -n 2: got exit %d, want success and two screens: %s\n%s", got.code, got.err, got.out)
	}

	// The replay shows the peers and the one event that were recorded.
	replay := run(t, "", nil, "top", "--once", "--replay", recording)
	if replay.code != cli.ExitDone || !strings.Contains(replay.out, fmt.Sprintf("● %d peers alive", len(clitest.LastSnapshot(t, "../../tui/testdata/well.jsonl").Peers))) || !strings.Contains(replay.out, "1 event") {
		t.Errorf("the replay lacks the peers or the event: exit %d: %s\n%s", replay.code, replay.err, replay.out)
	}
	for _, c := range []struct {
		args string
		code int
		why  string
	}{
		{"top", cli.ExitUsage, "the dashboard needs a terminal"},
		{"top --once --dir " + t.TempDir(), cli.ExitUnreachable, "no node is running"},
		{"top --once --size 80", cli.ExitUsage, "expected WIDTHxHEIGHT"},
		{"top --once --theme pink --dir " + f.Dir, cli.ExitUsage, "unknown theme"},
		{"top --once --view pods", cli.ExitUsage, "services"},
		{"top --once --filter colour:red --dir " + f.Dir, cli.ExitUsage, "filter key"},
		{"top --once -n 3", cli.ExitUsage, "-n requires --batch"},
		{"top --once --interval 1ms", cli.ExitUsage, "at least 200ms"},
		{"top --once --allow-actions", cli.ExitUsage, "--allow-actions cannot be used with"},
		{"top --replay a --record b", cli.ExitUsage, "cannot be used together"},
		{"top --once --record " + recording + " --dir " + f.Dir, cli.ExitFailed, "exists"},
	} {
		if got := run(t, "", nil, strings.Fields(c.args)...); got.code != c.code || !strings.Contains(got.err, c.why) {
			t.Errorf("%s: exit %d, %s; want %d, %s", c.args, got.code, got.err, c.code, c.why)
		}
	}
}

// Output that is not a terminal has colors only if a theme is named.
func TestTopColors(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{proto.Clone(clitest.LastSnapshot(t, "../../tui/testdata/well.jsonl")).(*adminpb.Snapshot)}})
	for theme, colored := range map[string]bool{"auto": false, "none": false, "dark": true, "light": true, "16": true} {
		got := run(t, "", nil, "top", "--once", "--theme", theme, "--dir", f.Dir)
		if got.code != cli.ExitDone || strings.Contains(got.out, "\x1b[") != colored {
			t.Errorf("--theme %s: got %+v, want success and colors = %t", theme, got, colored)
		}
	}
	if len(tui.Themes) != 5 {
		t.Error("a theme has no test")
	}
}

// The dashboard uses only ASCII in a locale without UTF-8. Without any locale, as in containers, it assumes UTF-8.
func TestTopInALocale(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{clitest.LastSnapshot(t, "../../tui/testdata/well.jsonl")}})
	for environ, ascii := range map[string]bool{
		"": false, "LANG=C": true, "LANG=en_US.UTF-8": false, "LANG=de_DE.iso88591": true, "LANG=C.UTF-8 LC_ALL=POSIX": true,
		"LANG=C LC_CTYPE=C.utf8": false, "LANG=C.UTF-8 LC_ALL=": false,
	} {
		got := run(t, "", strings.Fields(environ), "top", "--once", "--dir", f.Dir)
		if got.code != cli.ExitDone || strings.ContainsFunc(got.out, func(r rune) bool { return r > 0x7f }) == ascii {
			t.Errorf("%q: got exit %d, want success and ASCII = %t\n%s", environ, got.code, ascii, got.out)
		}
	}
}

// A filter selects the same peers in the dashboard as in g2g peers.
func TestTopFiltersLikePeers(t *testing.T) {
	s := clitest.FakeSnapshot()
	s.Peers[0].Tags, s.Peers[0].Serves, s.Peers[0].Group = map[string]string{"zone": "eu"}, []string{"hello.Greeter"}, "A"
	s.Peers[1].Roles, s.Self.RolesState = []string{"db"}, "synchronized"
	s.Peers[1].Tags, s.Peers[2].Via = map[string]string{"zone": "us east"}, &adminpb.Relay{Id: clitest.FakeID(2), Name: "node-b"}
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{s}})
	row := regexp.MustCompile(`(?m)^[ ▸]\S [a-z ]+ (node-[b-d]) `)
	// shown returns the sorted names of the peers that have a row on the filtered dashboard.
	shown := func(filter string) (names []string) {
		screen := run(t, "", nil, "top", "--once", "--size", "80x24", "--filter", filter, "--dir", f.Dir)
		for _, match := range row.FindAllStringSubmatch(screen.out, -1) {
			names = append(names, match[1])
		}
		return slices.Sorted(slices.Values(names))
	}
	filters := []string{
		"state:dead", "mode:server", "reason:silent", "name:*-[bc]", "serves:hello.*", "via:node-b", "tag:zone=eu", "tag:zone",
		"group:A", "unreachable:true", "role:db",
	}
	for key := range api.FilterKeys {
		if !slices.ContainsFunc(filters, func(f string) bool { return strings.HasPrefix(f, key+":") }) {
			t.Errorf("the filter key %s is not tested", key)
		}
	}
	for _, filter := range filters {
		want := strings.Fields(run(t, "", nil, "peers", "--filter", filter, "-o", "name", "--dir", f.Dir).out)
		if got := shown(filter); len(want) == 0 || !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			t.Errorf("%s: top shows %q, and peers lists %q", filter, got, want)
		}
	}

	// These forms of filters work only in the dashboard.
	for filter, want := range map[string]string{
		"service:hello.Greeter": "node-b", "service:g2g.example:7401": "node-b", "state:silent": "node-c", "group:a": "node-b",
		"E-D": "node-d", "tag:zone !state:dead": "node-b", `tag:zone="us east" node`: "node-c",
	} {
		if got := strings.Join(shown(filter), " "); got != want {
			t.Errorf("%s: top shows %q, want %q", filter, got, want)
		}
	}
}
