package integration

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/bench"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/cmd/internal/doctor"
	"github.com/g2g-net/g2g/cmd/internal/inspect"
	"github.com/g2g-net/g2g/cmd/internal/members"
	"github.com/g2g-net/g2g/cmd/internal/settings"
	"github.com/g2g-net/g2g/proto/adminpb"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// golden compares got with a file in testdata/golden. With -update, it rewrites the file.
func golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", "golden", name)
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("%s:\n%s\nwant:\n%s", name, got, want)
	}
}

// Each output format has a golden file, so a change shows up as a diff.
func TestFormats(t *testing.T) {
	p := api.SnapshotOf(clitest.FakeSnapshot())
	now := p.Taken
	nominations := []api.NominationView{api.NominationOf(clitest.FakeNomination())}
	events := []api.EventView{
		api.EventOf(&adminpb.Event{Seq: 1, TimeMs: 1_700_000_000_123, Kind: "state", Severity: "warning", Peer: clitest.FakeID(3), Name: "node-c", Detail: "alive to dead\x1b[31m"}),
		api.EventOf(&adminpb.Event{Seq: 2, TimeMs: 1_700_000_001_000, Kind: "refused", Severity: "info", Peer: clitest.FakeID(9), Detail: "no <member> & stranger"}),
		api.EventOf(&adminpb.Event{Seq: 3, TimeMs: 1_700_000_002_000, Kind: "broadcast", Severity: "info", Peer: clitest.FakeID(3), Name: "node-c", Detail: "deploy, 2 bytes", Broadcast: "deploy", Payload: []byte("v2")}),
	}
	rotated := api.RotatedView{Epoch: 8, NotBefore: api.AtSecond(1_700_000_000), NotAfter: api.AtSecond(1_700_086_400), Fingerprint: "aabb", Revoked: true, MinEpoch: 8, Shown: 2}
	findings := []doctor.Finding{
		{Level: doctor.LevelOK, Check: "folder", What: "/var/lib/g2g", Hint: ""},
		{Level: doctor.LevelProblem, Check: "files", What: "identity.key has mode 0644", Hint: "chmod 600 /var/lib/g2g/identity.key"},
		{Level: doctor.LevelWarning, Check: "peers", What: "node-\x1bc is dead", Hint: "is it up?"},
	}
	measured := bench.View{
		Version: "v1", Nodes: 32, CompleteMS: 1500, HalfMS: 900, SettleS: 5, WindowS: 60, SentBytesS: 1830.5, SentPacketsS: 7.25,
		CPUMSS: 1.75, WakeupsS: 51.2, PSSKiB: 9000, PSSMaxKiB: 9900,
	}
	for _, format := range []string{cli.AsTable, cli.AsJSON, cli.AsLines, cli.AsName} {
		var b bytes.Buffer
		for _, err := range []error{
			inspect.PeerListing.Write(&b, format, p.Peers),
			cli.WriteObject(&b, format, p.Self.Status, p.Self.Name, inspect.StatusFields(p)),
			members.NominationListing(now).Write(&b, format, nominations),
			inspect.EventListing.Write(&b, format, events),
			cli.WriteObject(&b, format, api.CertsOf(p)[2], "node-c", inspect.ChainFields(api.CertsOf(p)[2], p)),
			inspect.PeerListing.Write(&b, format, nil),
			settings.SeedListing(now).Write(&b, format, api.SeedsOf(&adminpb.ServicesResponse{Services: clitest.FakeSeeds()})),
			inspect.DueListing(now).Write(&b, format, api.DueOf(api.CertsOf(p), now, 30*time.Hour)),
			cli.WriteObject(&b, format, rotated, "8", inspect.RotatedFields(rotated, now)),
			doctor.WriteFindings(&b, format, findings),
			cli.WriteObject(&b, format, measured, "", bench.Fields(measured)),
		} {
			if err != nil {
				t.Fatal(err)
			}
		}
		golden(t, "formats."+format, b.String())
	}
}

// These JSON field names are stable, and are never omitted. Renaming one breaks scripts.
func TestJSONFieldsAreTheContract(t *testing.T) {
	for _, c := range []struct {
		name  string
		value any
		want  string
	}{
		{"staleness", api.StalenessView{}, "limit_ms mean_ms sd_ms n stretch floor_ms allowance_ms isolated peers"},
		{"staleness peers", api.AgeView{}, "id name age_ms own_ms trusted state witnesses"},
		{"status", api.StatusView{}, "id name network mode version uptime_s gossip_address register_address advertised observed peers clients limit_ms limit_n mean_ms sd_ms signature leaf isolated"},
		{"status.peers", api.PeerCounts{}, "alive late dead left evicted unreachable"},
		{"status.signature", api.SignatureView{}, "sequence age_ms"},
		{"status.data", api.TransferView{}, "own received hash over_capacity"},
		{"status.leaf", api.CertSummaryView{}, "epoch not_before not_after"},
		{"peers", api.PeerView{}, "id name mode state reason unreachable addresses age_ms limit_ms sequence epoch leaf_not_after services depth nominated_by first_seen last_exchange tags data_sync"},
		{"events", api.EventView{}, "seq time kind severity peer name detail broadcast payload base64"},
		{"tags", api.TagView{}, "key value origin"},
		{"version", cli.VersionView{}, "version commit go protocol_min protocol_max"},
		{"services", api.SeedView{}, "address origin last_visit last_id last_name self error visits told_by"},
		{"ping", api.PingView{}, "id name sent answered min_ms median_ms max_ms round_trips"},
		{"ping.round_trips", api.TripView{}, "seq rtt_ms error"},
		{"query", api.AnswerView{}, "id name hops elapsed_ms answer answer_base64 error unknown component"},
		{"query --map", api.QueryView{}, "answers links components left_out"},
		{"query --map links", api.GraphLink{}, "from from_name to to_name to_begins latency_ms"},
		{"query --map components", api.ComponentView{}, "component size members"},
		{"cert rotate", api.RotatedView{}, "epoch not_before not_after fingerprint revoked min_epoch peers_shown"},
		{"cert check", api.DueView{}, "id name self epoch not_after left_s"},
		{"doctor", doctor.Finding{}, "level check what hint"},
		{"bench", bench.View{}, "version nodes complete_ms complete_median_ms settle_s window_s sent_bytes_s sent_packets_s cpu_ms_s wakeups_s pss_kib pss_max_kib"},
		{"error", cli.ErrorView{}, "error hint code"},
	} {
		var fields []string
		for field := range reflect.TypeOf(c.value).Fields() {
			name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
			if options != "" {
				t.Errorf("%s: field %s has tag options, but scripts need it to be always present", c.name, name)
			}
			fields = append(fields, name)
		}
		for name := range strings.FieldsSeq(c.want) {
			if !slices.Contains(fields, name) {
				t.Errorf("%s has no field %q", c.name, name)
			}
		}
	}
}
