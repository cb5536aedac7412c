package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// busyNode is a node that uses every feature that appears in a table, with values of a realistic length.
type busyNode struct {
	clitest.FakeNode
	members []*adminpb.Admission
}

// wrongAddress is the public address in the busy node's gossip.advertise setting.
const wrongAddress = "203.0.113.7:7499"

// busyName returns the name of the member with the ID FakeID(n).
func busyName(n byte) string { return fmt.Sprintf("web-paris-%02d", n) }

// serveBusyNode serves a busyNode until the test ends. It has the peers of FakeSnapshot under longer names, ten admitted
// members, one route, one failing forward and a relay.
func serveBusyNode(t *testing.T) *busyNode {
	f := &busyNode{}
	s := clitest.FakeSnapshot()
	now := time.Now()
	relay := &adminpb.Relay{Id: clitest.FakeID(2), Name: busyName(2), Addresses: []string{"203.0.113.102:7401"}}
	offers := []*adminpb.Offer{{Service: "shop.v1.Inventory", Protocol: "grpc", Health: "unhealthy"}}
	group := &adminpb.Group{Letter: "A", LabelMs: 12.5}
	latency := 12.5
	roles := []string{"web", "backup"}
	for i, p := range s.Peers {
		p.Name, p.Roles, p.Tags = busyName(byte(i+2)), roles, map[string]string{"tier": "web", "zone": "eu-west"}
		p.Addresses = []string{fmt.Sprintf("203.0.113.10%d:7401", i+2), "172.17.0.1:7401"}
		p.Group, p.LatencyMs, p.Offers, p.DirectLimitMs = "A", &latency, offers, 2000
		s.Self.Order = append(s.Self.Order, &adminpb.Place{
			Position: uint32(i + 1), Id: p.Id, Name: p.Name, Group: "A", GroupLabelMs: latency, LatencyMs: latency, Address: p.Addresses[0],
		})
	}
	s.Peers[2].Via = relay
	var allow, names []string
	for n := byte(2); n < 12; n++ {
		allow, names = append(allow, clitest.FakeID(n)), append(names, busyName(n))
		group.Members = append(group.Members, &adminpb.Member{Id: clitest.FakeID(n), Name: busyName(n)})
		f.members = append(f.members, &adminpb.Admission{
			Id: clitest.FakeID(n), Name: busyName(n), Mode: "server", State: "absent", NominatorName: busyName(1), TokenId: "00000000000000aa",
			SeenMs: now.Add(-90 * time.Minute).UnixMilli(), Ends: 1_900_000_000, Roles: roles,
			Grants: []*adminpb.Grant{{By: clitest.FakeID(1), ByName: busyName(1), TokenId: "00000000000000aa", Roles: roles, TimeMs: 1}},
		})
	}
	self := s.Self
	self.Name = busyName(1)
	self.NetworkName = busyName(1)
	self.Groups = []*adminpb.Group{group}
	self.Diagnosed = true
	self.RolesState = "ready"
	self.Routes = []*adminpb.ProxyRule{{Service: "shop.v1.Inventory", Protocol: "grpc", Address: "127.0.0.1:50051", Health: "unhealthy", Allow: allow}}
	self.Forwards = []*adminpb.ProxyRule{{
		Service: "shop.v1.Inventory", Protocol: "grpc", Balance: "connection", Address: "192.168.10.20:15432", Sources: []string{"192.168.10.0/24"},
		Allow: allow[8:], Providers: 1, Fallback: "an old route",
		Checks: []*adminpb.PathCheck{{Cause: "denied", ProviderId: clitest.FakeID(2), ProviderName: busyName(2), Message: "not allowed"}},
	}}
	self.Relay = &adminpb.RelayStatus{Needed: true, WitnessName: busyName(3), Relays: []*adminpb.Relay{relay}}
	f.Shows, f.Shared = []*adminpb.Snapshot{s}, clitest.FakeSeeds()
	f.Shared[0].Address, f.Shared[0].LastName, f.Shared[0].ToldBy = "g2g.internal.example.com:7401", busyName(2), names
	f.EventLog = []*adminpb.Event{{TimeMs: now.UnixMilli(), Kind: "unreachable", Severity: "warning", Name: busyName(2), Detail: "no answer for 10s"}}
	clitest.ServeAdmin(t, &f.FakeNode, f)
	return f
}

func (f *busyNode) Admissions(_ *adminpb.AdmissionsRequest, stream grpc.ServerStreamingServer[adminpb.AdmissionsResponse]) error {
	return stream.Send(&adminpb.AdmissionsResponse{Members: f.members})
}

func (f *busyNode) DataOrigins(_ *adminpb.DataOriginsRequest, stream grpc.ServerStreamingServer[adminpb.DataOrigin]) error {
	return stream.Send(&adminpb.DataOrigin{Id: clitest.FakeID(2), Count: 100_000})
}

func (f *busyNode) Preview(context.Context, *adminpb.PreviewRequest) (*adminpb.EvictResponse, error) {
	m := f.members[0]
	return &adminpb.EvictResponse{Name: m.Name, MemberCount: 1, Grants: m.Grants, Members: []*adminpb.Admission{{
		Id: m.Id, Name: m.Name, Mode: m.Mode, State: m.State, NominatorName: m.NominatorName, TokenId: m.TokenId, Roles: m.Roles, Action: "evict",
	}}}, nil
}

func (*busyNode) Rulings(context.Context, *adminpb.RulingsRequest) (*adminpb.RulingsResponse, error) {
	return &adminpb.RulingsResponse{Rulings: []*adminpb.Ruling{{
		TokenId: "00000000000000bb", Name: "autoscaling", Out: true, Reason: "leaked in a build log", TimeMs: 1, Status: "unverified", Kept: 2,
		Members: []string{busyName(20), busyName(21)}, MemberCount: 30,
	}}}, nil
}

func (*busyNode) Tokens(context.Context, *adminpb.TokensRequest) (*adminpb.TokensResponse, error) {
	n, standing := clitest.FakeNomination(), clitest.FakeNomination()
	n.NominatorName, n.Label, n.Users[0].Name, n.Roles = busyName(1), "autoscaling", busyName(2), []string{"web", "backup"}
	standing.TokenId, standing.Label, standing.Standing, standing.Ends, standing.Roles = "00000000000000cc", n.Label, true, 4_000_000_000, n.Roles
	return &adminpb.TokensResponse{Nominations: []*adminpb.Nomination{n, standing}}, nil
}

func (*busyNode) Config(context.Context, *adminpb.ConfigRequest) (*adminpb.ConfigResponse, error) {
	const origin = "file /home/someone/.local/state/g2g/g2g.toml:120"
	pending := "debug"
	return &adminpb.ConfigResponse{Settings: []*adminpb.Setting{
		{Key: "gossip.advertise", Value: wrongAddress + ",10.0.0.2:7401", Origin: "environment G2G_GOSSIP_ADVERTISE"},
		{Key: "log.level", Value: "info", Origin: origin, Pending: &pending},
		{Key: "on", Value: "query:disk=/usr/local/bin/disk-usage,alive=/usr/local/bin/update-balancer", Origin: origin},
	}}, nil
}

func (*busyNode) Reload(context.Context, *adminpb.ReloadRequest) (*adminpb.ReloadResponse, error) {
	tags := "rack=r12,shard=7,tier=web,zone=eu-west,owner=payments"
	return &adminpb.ReloadResponse{Changed: []*adminpb.Setting{{Key: "tags", Value: tags + ",draining=yes", Pending: &tags}}}, nil
}

// Each default table fits a terminal and contains the first string of its case. The wide table contains the second.
func TestTablesFit(t *testing.T) {
	f := serveBusyNode(t)
	id := cli.ShortID(clitest.FakeID(2))
	for line, want := range map[string][2]string{
		"peers":                           {"203.0.113.102:7401,+1", "203.0.113.102:7401,172.17.0.1:7401"},
		"peers -f state:alive":            {"tier=web,zone=eu-west", id},
		"peers --admitted":                {"ADMITTED BY", "00000000000000aa"},
		"peers --evicted":                 {"\n  reason: leaked in a build log\n", "kept branches: 2"},
		"groups":                          {",+6\n", busyName(11)},
		"order":                           {"203.0.113.102:7401", id},
		"staleness":                       {"WITNESSES", "TRUSTED"},
		"status":                          {busyName(1), busyName(1)},
		"events":                          {"no answer", time.Now().UTC().Format("2006-")},
		"route list":                      {busyName(2) + ",+9", id},
		"forward list":                    {busyName(10), "(from 192.168.10.0/24)"},
		"handler list":                    {"/usr/local/bin/disk-usage", "TIMEOUT"},
		"catalog":                         {"\n  last error: denied", id},
		"token list":                      {"web,backup", busyName(2)},
		"roles":                           {busyName(1), id},
		"roles web-paris-02":              {"in effect", "SIGNED"},
		"evict web-paris-02 --dry-run":    {id, "00000000000000aa"},
		"cert list":                       {"FINGERPRINT", id},
		"cert check --peers --within 48h": {"leaf", id},
		"seeds":                           {"g2g.internal.example.com:7401", busyName(11)},
		"config view --origin":            {"file g2g.toml:120", "/usr/local/bin/disk-usage"},
		"reload":                          {"\n  removed: draining=yes\n", "owner=payments"},
		"data origins":                    {busyName(2), id},
	} {
		for i, format := range []string{cli.AsTable, cli.AsWide} {
			got := run(t, "", nil, append(strings.Fields(line), "--dir", f.Dir, "-o", format)...)
			if !strings.Contains(got.out, want[i]) {
				t.Errorf("%s -o %s lacks %q:\n%s%s", line, format, want[i], got.out, got.err)
			}
			if format == cli.AsWide {
				continue
			}
			for row := range strings.SplitSeq(got.out, "\n") {
				sentence := strings.HasPrefix(row, "forward ") || strings.HasPrefix(row, "directory ") // of g2g status; a terminal wraps it
				if len(row) > cli.TableWidth && !sentence {
					t.Errorf("%s: a row has %d columns: %s", line, len(row), row)
				}
			}
		}
	}
	// Sorting by a column shows it in the default table.
	clitest.WantContains(t, run(t, "", nil, "peers", "--sort", "-divergence", "--dir", f.Dir).out, "DIVERGENCE")
}

// If two members have the same name, an allow list shows the ID, because the name would not say which one is allowed.
func TestAllowListShowsTheIDOfASharedName(t *testing.T) {
	f := serveBusyNode(t)
	f.Shows[0].Peers[1].Name = busyName(2) // the name of Peers[0]
	clitest.WantContains(t, run(t, "", nil, "route", "list", "--dir", f.Dir).out, cli.ShortID(clitest.FakeID(2)))
}

// The busy node's forward is denied by its provider. If the node has been evicted, commands report that as the cause.
func TestEvictedCallerDoesNotBlameProviders(t *testing.T) {
	f := serveBusyNode(t)
	f.Shows[0].Self.Evicted = "evicted by a"
	for _, command := range []string{"forward", "catalog"} {
		got := run(t, "", nil, command, "--dir", f.Dir)
		clitest.WantContains(t, got.out, "this node is no longer a member")
		clitest.WantContains(t, got.err, "evicted by a")
	}
}

// A node that uses relays warns if peers cannot connect to an address in gossip.advertise, unless that address is
// private and the node is behind NAT. The busy node has configured wrongAddress and 10.0.0.2:7401. In each case, failed
// is the address that a peer dialed, and observed is the host that peers see the node connecting from.
func TestRelayedNodeReportsAWrongAdvertisedAddress(t *testing.T) {
	for _, c := range []struct {
		name, failed, observed string
		warns                  bool
	}{
		{"configured", wrongAddress, "203.0.113.7", true},
		{"configured and private", "10.0.0.2:7401", "10.0.0.2", true},
		{"configured for the network behind NAT", "10.0.0.2:7401", "203.0.113.7", false},
		{"not configured", "192.168.1.5:7401", "203.0.113.7", false},
	} {
		f := serveBusyNode(t)
		self := f.Shows[0].Self
		self.Observed, self.Relay.Failures = []string{c.observed}, []*adminpb.DialFailure{{Address: c.failed, Error: "connection refused"}}
		self.GossipAddress, self.RegisterAddress, self.Routes = silentListeners(t, 1)[0], silentListeners(t, 1)[0], nil // doctor dials them
		for _, command := range []string{"doctor", "status"} {
			got := run(t, "", nil, command, "--dir", f.Dir)
			if strings.Contains(got.out, "cannot connect to the advertised address "+c.failed) != c.warns {
				t.Errorf("%s: %s should warn: %t; got\n%s", c.name, command, c.warns, got.out)
			}
		}
	}
}

// Of two advertised addresses on this machine, doctor reports only the one on which nothing listens.
func TestDoctorTestsTheAdvertisedPortsOfThisMachine(t *testing.T) {
	const closed = "127.0.0.1:9"
	f := serveBusyNode(t)
	open := silentListeners(t, 1)[0]
	self := f.Shows[0].Self
	self.GossipAddress, self.RegisterAddress, self.Routes, self.Relay = open, open, nil, nil
	self.Advertised = []string{open, closed}
	got := run(t, "", nil, "doctor", "--dir", f.Dir)
	if strings.Count(got.out, "nothing listens") != 1 || !strings.Contains(got.out, closed+" belongs to this machine") {
		t.Errorf("want one finding, that nothing listens on %s; got\n%s", closed, got.out)
	}
}

// The default table of g2g peers shows the mode if a peer is in client mode, and the ID if two peers have the same name.
func TestPeersShowsModeAndIDWhenTheyMatter(t *testing.T) {
	f := serveBusyNode(t)
	peers := f.Shows[0].Peers
	peers[0].Mode, peers[1].Name = "client", peers[0].GetName()
	clitest.WantContains(t, run(t, "", nil, "peers", "--dir", f.Dir).out, " client ", cli.ShortID(peers[1].GetId()))
}
