package clitest

import (
	"context"
	"net"
	"path/filepath"
	"slices"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// FakeNode is an admin server with preset answers.
type FakeNode struct {
	adminpb.UnimplementedAdminServer
	Dir        string
	Shows      []*adminpb.Snapshot // Show returns the first; Watch sends all and stays open
	EventLog   []*adminpb.Event
	Ended      func()                   // if set, streams call it and end instead of staying open
	Refuse     error                    // if set, Show, Nominate, Rotate, StreamQuery and the seed address calls fail with it
	Hangs      bool                     // those same calls block until the caller gives up
	Asked      *adminpb.NominateRequest // the latest request to Nominate
	Revoked    string                   // the token ID of the latest request to RevokeToken
	LastRotate *adminpb.RotateRequest
	Trips      []*adminpb.PingResponse
	Unheard    error              // what Ping ends with; if set, Rotate reaches no peer
	Shared     []*adminpb.Service // the seed addresses
	LastQuery  *adminpb.QueryRequest
	Answers    *adminpb.QueryResponse // the result of a query, which must have a coverage
	Full       bool                   // AddService adds nothing
}

// ServeFake serves f on an admin socket until the test ends.
func ServeFake(t *testing.T, f *FakeNode) *FakeNode {
	t.Helper()
	ServeAdmin(t, f, f)
	return f
}

// ServeAdmin sets f.Dir to a new directory, and serves impl on the admin socket there until the test ends.
func ServeAdmin(t testing.TB, f *FakeNode, impl adminpb.AdminServer) {
	t.Helper()
	f.Dir = testenv.ShortTempDir(t)
	socket, err := net.Listen("unix", filepath.Join(f.Dir, "admin.sock"))
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	adminpb.RegisterAdminServer(server, impl)
	go func() { _ = server.Serve(socket) }()
	t.Cleanup(server.Stop)
}

// injectFault blocks until ctx is done if Hangs is set. Otherwise it returns Refuse, which is normally nil.
func (f *FakeNode) injectFault(ctx context.Context) error {
	if f.Hangs {
		<-ctx.Done()
		return status.FromContextError(ctx.Err()).Err()
	}
	return f.Refuse
}

// Show returns the first of Shows.
func (f *FakeNode) Show(ctx context.Context, _ *adminpb.ShowRequest) (*adminpb.Snapshot, error) {
	if err := f.injectFault(ctx); err != nil {
		return nil, err
	}
	if len(f.Shows) == 0 {
		return nil, status.Error(codes.Unimplemented, "the fake node has no snapshot")
	}
	return diagnosed(f.Shows[0]), nil
}

// diagnosed returns s with the findings that a real node would report, unless the test has preset them.
func diagnosed(s *adminpb.Snapshot) *adminpb.Snapshot {
	if s.GetSelf() == nil || s.GetSelf().GetDiagnosed() {
		return s
	}
	s = proto.CloneOf(s)
	s.Self.Findings = health.Diagnose(s, health.Local{})
	s.Self.Diagnosed = true
	return s
}

// Inspect rejects a request without a peer, as a real node does. It supports no other request.
func (f *FakeNode) Inspect(r *adminpb.InspectRequest, _ grpc.ServerStreamingServer[adminpb.InspectResponse]) error {
	if r.GetPeer() == "" {
		return status.Error(codes.InvalidArgument, "inspect: a peer is required")
	}
	return status.Error(codes.Unimplemented, "the fake node inspects no member")
}

// Watch sends all of Shows.
func (f *FakeNode) Watch(_ *adminpb.WatchRequest, stream grpc.ServerStreamingServer[adminpb.Snapshot]) error {
	for _, s := range f.Shows {
		if err := stream.Send(diagnosed(s)); err != nil {
			return err
		}
	}
	f.endStream(stream.Context())
	return nil
}

// endStream blocks like a real node, unless Ended is set.
func (f *FakeNode) endStream(ctx context.Context) {
	if f.Ended == nil {
		<-ctx.Done()
		return
	}
	f.Ended()
}

// Events sends EventLog.
func (f *FakeNode) Events(r *adminpb.EventsRequest, stream grpc.ServerStreamingServer[adminpb.Event]) error {
	for _, e := range f.EventLog {
		if err := stream.Send(e); err != nil {
			return err
		}
	}
	if r.GetFollow() {
		f.endStream(stream.Context())
	}
	return nil
}

// Nominate records the request and returns a fixed token.
func (f *FakeNode) Nominate(ctx context.Context, r *adminpb.NominateRequest) (*adminpb.NominateResponse, error) {
	f.Asked = r
	if err := f.injectFault(ctx); err != nil {
		return nil, err
	}
	return &adminpb.NominateResponse{Token: "g2gs1_secret", Nomination: FakeNomination()}, nil
}

// Tokens lists FakeNomination.
func (f *FakeNode) Tokens(context.Context, *adminpb.TokensRequest) (*adminpb.TokensResponse, error) {
	return &adminpb.TokensResponse{Nominations: []*adminpb.Nomination{FakeNomination()}}, nil
}

// RevokeToken records the ID, and succeeds only for FakeNomination.
func (f *FakeNode) RevokeToken(_ context.Context, r *adminpb.RevokeTokenRequest) (*adminpb.RevokeTokenResponse, error) {
	f.Revoked = r.GetTokenId()
	if r.GetTokenId() != FakeNomination().GetTokenId() {
		return nil, status.Errorf(codes.NotFound, "no token %q", r.GetTokenId())
	}
	n := FakeNomination()
	n.RevokedAt = 1_800_000_000
	return &adminpb.RevokeTokenResponse{Nomination: n}, nil
}

// Rulings lists no revocation records.
func (f *FakeNode) Rulings(context.Context, *adminpb.RulingsRequest) (*adminpb.RulingsResponse, error) {
	return &adminpb.RulingsResponse{}, nil
}

// Rotate records the request and returns a fixed certificate.
func (f *FakeNode) Rotate(ctx context.Context, r *adminpb.RotateRequest) (*adminpb.RotateResponse, error) {
	f.LastRotate = r
	if err := f.injectFault(ctx); err != nil {
		return nil, err
	}
	reply := &adminpb.RotateResponse{Leaf: &adminpb.Leaf{Epoch: 8, NotBefore: 1_700_000_000, NotAfter: 4_000_000_000, Fingerprint: "aabb"}, MinEpoch: 5}
	if r.GetRevoke() {
		reply.MinEpoch, reply.Redialled = 8, 2
	}
	if f.Unheard != nil {
		reply.Redialled = 0
	}
	return reply, nil
}

// Ping sends the requested number of Trips.
func (f *FakeNode) Ping(r *adminpb.PingRequest, stream grpc.ServerStreamingServer[adminpb.PingResponse]) error {
	for _, trip := range f.Trips[:min(len(f.Trips), int(r.GetCount()))] {
		if err := stream.Send(trip); err != nil {
			return err
		}
	}
	return f.Unheard
}

// Why returns RTT samples for node-d and the verdict on node-c.
func (f *FakeNode) Why(_ context.Context, r *adminpb.WhyRequest) (*adminpb.WhyResponse, error) {
	reply := &adminpb.WhyResponse{CountsMs: 300_000, Floor: 0.1}
	if r.GetPeer() == FakeID(3) {
		reply.Verdict = fakeVerdict()
	}
	if r.GetPeer() == FakeID(4) {
		reply.RoundTrips = []*adminpb.RoundTrip{{AgeMs: 3000, RttUs: 90_000}, {AgeMs: 2000, RttUs: 80_100}, {AgeMs: 1000, RttUs: 80_000}}
	}
	return reply, nil
}

// StreamQuery records the request and sends Answers as the result.
func (f *FakeNode) StreamQuery(r *adminpb.QueryRequest, stream grpc.ServerStreamingServer[adminpb.QueryResponse]) error {
	f.LastQuery = r
	if err := f.injectFault(stream.Context()); err != nil {
		return err
	}
	return stream.Send(f.Answers)
}

// Services lists Shared.
func (f *FakeNode) Services(ctx context.Context, _ *adminpb.ServicesRequest) (*adminpb.ServicesResponse, error) {
	return &adminpb.ServicesResponse{Services: f.Shared}, f.injectFault(ctx)
}

// AddService adds to Shared unless Full is set.
func (f *FakeNode) AddService(ctx context.Context, r *adminpb.AddServiceRequest) (*adminpb.ServicesResponse, error) {
	if !f.Full {
		f.Shared = append(f.Shared, &adminpb.Service{Address: r.GetAddress(), Origin: "added"})
	}
	return f.Services(ctx, nil)
}

// RemoveService removes from Shared.
func (f *FakeNode) RemoveService(ctx context.Context, r *adminpb.RemoveServiceRequest) (*adminpb.ServicesResponse, error) {
	f.Shared = slices.DeleteFunc(f.Shared, func(s *adminpb.Service) bool { return s.GetAddress() == r.GetAddress() })
	return f.Services(ctx, nil)
}
