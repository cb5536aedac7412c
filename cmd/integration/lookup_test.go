package integration

import (
	"context"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// largeNetwork is a node whose view holds only part of the network.
type largeNetwork struct {
	clitest.FakeEvictor
	outside    []*adminpb.Peer // members that only a lookup finds
	exhaustive bool            // if false, a member named hung does not answer searches
	askedAll   bool            // a command has asked the whole network for admissions
}

// serveLargeNetwork serves a node that has the peers of FakeSnapshot in its view, and finds the given ones only by
// searching.
func serveLargeNetwork(t *testing.T, outside ...*adminpb.Peer) *largeNetwork {
	f := &largeNetwork{outside: outside, exhaustive: true}
	f.Shows, f.Answer = []*adminpb.Snapshot{clitest.FakeSnapshot()}, &adminpb.EvictResponse{}
	f.Shows[0].Self.PartialView = true
	clitest.ServeAdmin(t, &f.FakeNode, f)
	return f
}

// Find adds the requested peer to the view if it is among those outside.
func (f *largeNetwork) Find(_ context.Context, r *adminpb.FindRequest) (*adminpb.FindResponse, error) {
	for _, p := range f.outside {
		if p.GetName() == r.GetPeer() {
			f.Shows[0].Peers = append(f.Shows[0].Peers, p)
			return &adminpb.FindResponse{}, nil
		}
	}
	if f.exhaustive {
		return &adminpb.FindResponse{}, nil
	}
	return &adminpb.FindResponse{Incomplete: "part of the network could not be searched"}, nil
}

// CheckService finds no provider.
func (f *largeNetwork) CheckService(_ context.Context, r *adminpb.FindRequest) (*adminpb.Snapshot, error) {
	s := clitest.FakeSnapshot()
	s.Self.Forwards = []*adminpb.ProxyRule{{Service: r.GetService(), Checks: []*adminpb.PathCheck{{Cause: string(health.CauseNoProvider)}}}}
	return s, nil
}

func (f *largeNetwork) Members(_ *adminpb.MembersRequest, stream grpc.ServerStreamingServer[adminpb.MembersResponse]) error {
	last := &adminpb.MembersResponse{Peers: f.outside, Exhaustive: f.exhaustive, Coverage: "complete"}
	if !f.exhaustive {
		last.Coverage = "partial"
		last.Missed, last.MissedCount = []*adminpb.QueryMember{{Id: clitest.FakeID(30), Name: "hung", Reason: "timeout"}}, 1
	}
	return stream.Send(last)
}

// Admissions lists the members outside the view. A local request gets only those that Find has added to the view since.
func (f *largeNetwork) Admissions(r *adminpb.AdmissionsRequest, stream grpc.ServerStreamingServer[adminpb.AdmissionsResponse]) error {
	last := &adminpb.AdmissionsResponse{}
	known := f.outside
	if r.GetLocal() {
		known = slices.DeleteFunc(slices.Clone(known), func(p *adminpb.Peer) bool { return !slices.Contains(f.Shows[0].Peers, p) })
	} else {
		f.askedAll = true
	}
	for _, p := range known {
		last.Members = append(last.Members, &adminpb.Admission{Id: p.GetId(), Name: p.GetName(), State: "absent"})
	}
	if !f.exhaustive {
		last.Gap = "hung (timeout) did not answer"
	}
	return stream.Send(last)
}

// outsidePeer returns a live peer with the ID FakeID(n).
func outsidePeer(n byte, name string) *adminpb.Peer {
	return &adminpb.Peer{Id: clitest.FakeID(n), Name: name, Mode: "server", State: "alive"}
}

// g2g evict accepts a name only if an exhaustive search finds exactly one member with it. A full ID needs no such
// search. Outside the view are db and a second node-c.
func TestEvictNeverGuessesAName(t *testing.T) {
	for _, c := range []struct {
		peer       string
		exhaustive bool
		code       int
		message    string
	}{
		{"db", true, cli.ExitDone, "evicted db"},
		{"node-c", true, cli.ExitUsage, `"node-c" matches 2 peers`},
		{"db", false, cli.ExitUnreachable, `cannot confirm that only one member matches "db": hung (timeout) did not answer`},
		{"node-b", false, cli.ExitUnreachable, "the match so far is " + clitest.FakeID(2)},
		{"nobody", false, cli.ExitNobody, "but hung (timeout) did not answer"},
		{clitest.FakeID(20), false, cli.ExitDone, "evicted db"},
	} {
		f := serveLargeNetwork(t, outsidePeer(20, "db"), outsidePeer(21, "node-c"))
		f.exhaustive = c.exhaustive
		got := run(t, "", nil, "evict", c.peer, "--yes", "--dir", f.Dir)
		if got.code != c.code || !strings.Contains(got.err, c.message) || (len(f.Evicts) == 1) != (c.code == cli.ExitDone) {
			t.Errorf("%s, exhaustive %t: exit %d (want %d), %d evictions: stderr %s",
				c.peer, c.exhaustive, got.code, c.code, len(f.Evicts), got.err)
		}
	}
}

// Connect reports a working path, and then sends the request's allow list as the data of the connection. It finds no
// provider of redis.
func (*largeNetwork) Connect(stream adminpb.Admin_ConnectServer) error {
	r, err := stream.Recv()
	if r.GetService() == "redis" {
		return stream.Send(&adminpb.ConnectResponse{Path: &adminpb.PathCheck{Cause: string(health.CauseNoProvider)}})
	}
	_ = stream.Send(&adminpb.ConnectResponse{Path: &adminpb.PathCheck{}})
	_ = stream.Send(&adminpb.ConnectResponse{Data: []byte(strings.Join(r.GetAllow(), ","))})
	return err
}

// g2g connect resolves a name with a lookup and the node's own records, so a member that does not answer cannot block
// it. The fake sends back the ID that the name was resolved to.
func TestConnectFindsANameWithoutAskingEveryone(t *testing.T) {
	f := serveLargeNetwork(t, outsidePeer(20, "db"))
	f.exhaustive = false
	if got := run(t, "", nil, "connect", "ssh", "db", "--dir", f.Dir); got.code != cli.ExitDone || got.out != clitest.FakeID(20) || f.askedAll {
		t.Errorf("got %+v; asked every member: %t", got, f.askedAll)
	}
}

// Commands find db, a provider of postgres outside the view, and say so when a search was not exhaustive.
func TestCommandsSearchBeyondTheView(t *testing.T) {
	for _, c := range []struct {
		line       string
		exhaustive bool
		code       int
		message    string
	}{
		{"ping db -c 1", true, cli.ExitDone, "db seq=1"},
		{"why db", true, cli.ExitDone, clitest.FakeID(20)},
		{"ping nobody", true, cli.ExitNobody, `no peer matches "nobody"` + "\n"},
		{"ping nobody", false, cli.ExitNobody, "but part of the network could not be searched"},
		{"peers", true, cli.ExitDone, "knows only part of the network; add --all"},
		{"peers --all -o name", true, cli.ExitDone, "db\n"},
		{"peers --all -f name:x", true, cli.ExitNobody, "no peers match"},
		{"peers --all -o name", false, cli.ExitUnreachable, "db\ng2g: error: peers: the list may be incomplete: 1 member did not answer"},
		{"peers --all --watch", true, cli.ExitUsage, "cannot be used with"},
		{"catalog postgres", true, cli.ExitDone, "postgres  tcp       db"},
		{"catalog postgres", false, cli.ExitUnreachable, "the list may be incomplete: 1 member did not answer"},
		{"connect redis *", true, cli.ExitNobody, "no_provider"},
		{"connect redis *", false, cli.ExitUnreachable, "but part of the network could not be searched"},
		{"connect redis " + clitest.FakeID(21), false, cli.ExitUnreachable, "but part of the network could not be searched"},
		{"why --service redis", false, cli.ExitUnhealthy, "found no provider of redis, but part of the network could not be searched"},
		{"catalog redis", true, cli.ExitNobody, "redis has no available provider"},
		{"catalog redis", false, cli.ExitUnreachable, "the list may be incomplete"},
	} {
		db := outsidePeer(20, "db")
		db.Offers = []*adminpb.Offer{{Service: "postgres", Protocol: "tcp", Health: "unchecked"}}
		f := serveLargeNetwork(t, db)
		f.exhaustive, f.Trips = c.exhaustive, []*adminpb.PingResponse{{Seq: 1, RttUs: 100}}
		got := run(t, "", nil, append(strings.Fields(c.line), "--dir", f.Dir)...)
		if got.code != c.code || !strings.Contains(got.out+got.err, c.message) {
			t.Errorf("%s, exhaustive %t: exit %d (want %d): %s%s", c.line, c.exhaustive, got.code, c.code, got.out, got.err)
		}
	}
}

// g2g cert rotate --revoke fails if no peer has seen the new certificate, but still prints the result. Setting Unheard
// makes the fake's rotation reach no peer.
func TestRevocationThatReachedNobodyFails(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{clitest.FakeSnapshot()}, Unheard: context.DeadlineExceeded})
	got := run(t, "", nil, "cert", "rotate", "--revoke", "--dir", f.Dir)
	if got.code != cli.ExitUnreachable || !strings.Contains(got.err, "no peer responded") || !strings.Contains(got.out, "older revoked") {
		t.Errorf("cert rotate --revoke: exit %d (want %d): %s%s", got.code, cli.ExitUnreachable, got.out, got.err)
	}
}

// slowSearch is a node of a large network that accepts new rules, but whose searches time out.
type slowSearch struct{ largeNetwork }

func (*slowSearch) Find(context.Context, *adminpb.FindRequest) (*adminpb.FindResponse, error) {
	return nil, status.Error(codes.DeadlineExceeded, "too slow")
}

func (*slowSearch) Config(context.Context, *adminpb.ConfigRequest) (*adminpb.ConfigResponse, error) {
	return &adminpb.ConfigResponse{Reloadable: true}, nil
}

func (*slowSearch) Reload(context.Context, *adminpb.ReloadRequest) (*adminpb.ReloadResponse, error) {
	return &adminpb.ReloadResponse{}, nil
}

// The forward is in effect before the command searches for a provider, so a failed search is reported but is not a
// failure.
func TestAddedForwardSucceedsIfItsSearchFails(t *testing.T) {
	f := &slowSearch{}
	f.Shows = []*adminpb.Snapshot{clitest.FakeSnapshot()}
	f.Shows[0].Self.PartialView = true
	clitest.ServeAdmin(t, &f.FakeNode, f)
	got := run(t, "", nil, "forward", "add", "hello.Greeter", "--allow", "*", "--listen", "127.0.0.1:0", "--dir", f.Dir)
	if got.code != cli.ExitDone || !strings.Contains(got.err, "was added, but the search for a provider failed") {
		t.Errorf("forward add: exit %d (want %d): stderr %s", got.code, cli.ExitDone, got.err)
	}
}
