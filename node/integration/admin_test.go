package integration

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// serveAdmin serves an admin API on the node's host until stop is called.
func (tn *testNode) serveAdmin(cfg admin.Config) (client adminpb.AdminClient, stop func()) {
	l := testutil.Must(tn.host.Listen(":0"))
	server := admin.NewServer(cfg)
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()

	plaintext := grpc.WithTransportCredentials(insecure.NewCredentials())
	conn := testutil.Must(grpc.NewClient("passthrough:///"+l.Addr().String(), grpc.WithContextDialer(tn.host.Dial), plaintext))
	return adminpb.NewAdminClient(conn), func() {
		_ = conn.Close()
		server.Stop()
		<-served
	}
}

// adminClient serves the node's admin API until the test ends.
func (tn *testNode) adminClient() adminpb.AdminClient {
	client, stop := tn.serveAdmin(tn.parts.AdminConfig())
	tn.nw.t.Cleanup(stop)
	return client
}

func (nw *testNetwork) expectMessage(got, want proto.Message) {
	nw.t.Helper()
	if !proto.Equal(got, want) {
		nw.t.Errorf("got  %v\nwant %v", got, want)
	}
}

// A token is issued with the requested limits and the default mode, listed, and revoked by a prefix of its ID.
func TestAdminIssuesAndRevokesTokens(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx, f := nw.t.Context(), nw.startFounder()
		api := f.adminClient()

		issued := testutil.Must(api.Nominate(ctx, &adminpb.NominateRequest{TtlS: 60, Uses: 2, Label: "shelf"}))
		id := parsed(t, issued.GetToken()).ID()
		want := &adminpb.Nomination{
			TokenId: id.String(), Nominator: f.ID().String(), NominatorName: f.name, Mode: "server", Uses: 2, Label: "shelf",
			NotBefore: f.nomination(id).NotBefore, NotAfter: time.Now().Unix() + 60, MayNominate: true,
		}
		nw.expectMessage(issued.GetNomination(), want)
		listed := testutil.Must(api.Tokens(ctx, &adminpb.TokensRequest{}))
		nw.expectMessage(listed, &adminpb.TokensResponse{Nominations: []*adminpb.Nomination{want}})

		revoked := testutil.Must(api.RevokeToken(ctx, &adminpb.RevokeTokenRequest{TokenId: id.String()[:6]}))
		want.RevokedAt = time.Now().Unix()
		nw.expectMessage(revoked.GetNomination(), want)
	})
}

// The token has already been issued when names are looked up, so a failure to get them must not lose it.
func TestNominateSucceedsWithoutNames(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		cfg := f.parts.AdminConfig()
		cfg.Snapshot = func(context.Context) (core.Snapshot, error) { return core.Snapshot{}, core.ErrBusy }
		api, stop := f.serveAdmin(cfg)
		defer stop()

		got := testutil.Must(api.Nominate(nw.t.Context(), &adminpb.NominateRequest{}))
		if got.GetToken() == "" || got.GetNomination().GetNominatorName() != "" {
			t.Errorf("got %v, want a token and no nominator name", got.GetNomination())
		}
	})
}

// One node founds a network, and another joins at an address that replaces the token's. The errors of the subsystems
// arrive with their status codes.
func TestAdminFoundsAndJoins(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx, f, n := nw.t.Context(), nw.startUnjoined(0), nw.startUnjoined(1)
		founder, joiner := f.adminClient(), n.adminClient()
		_, err := founder.Nominate(ctx, &adminpb.NominateRequest{})
		nw.expectCode("Nominate without a network", err, codes.FailedPrecondition)

		founded := testutil.Must(founder.Found(ctx, &adminpb.FoundRequest{Network: "home"}))
		tokenLife := time.Duration(founded.GetTokenTtlS()) * time.Second
		if founded.GetNetwork() != f.genesis().Network().String() || f.genesis().Name != "home" || tokenLife != members.TokenLife {
			t.Errorf("got %v for the network %q, want its ID, the name home and the default token life", founded, f.genesis().Name)
		}

		token := testutil.Must(founder.Nominate(ctx, &adminpb.NominateRequest{Mode: "client", At: []string{"10.0.0.9:1"}})).GetToken()
		join := &adminpb.JoinRequest{Token: token, At: f.adminSnapshot().RegisterAddress}
		joined := testutil.Must(joiner.Join(ctx, join))
		if joined.GetNetwork() != founded.GetNetwork() || joined.GetAcceptor() != f.ID().String() || joined.GetMode() != "client" {
			t.Errorf("got %v, want a client that the founder has accepted", joined)
		}

		_, err = founder.Found(ctx, &adminpb.FoundRequest{})
		nw.expectCode("Found on a member", err, codes.FailedPrecondition)
		_, err = founder.Join(ctx, join)
		nw.expectCode("Join on a member", err, codes.FailedPrecondition)
		_, err = founder.RevokeToken(ctx, &adminpb.RevokeTokenRequest{TokenId: pki.TokenID{1}.String()})
		nw.expectCode("RevokeToken with an unknown ID", err, codes.NotFound)
	})
}

// An application publishes a data signature, which its node and a peer then show.
func TestSignaturesArePublishedAndShown(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx, a := nw.t.Context(), nw.startFounder()
		a.loadSamples(1, 3, 0)
		b := nw.joinServer(1, a, func(b *testNode) { b.cfg.Signature.Source = config.SourceApplication })
		observer, publisher := a.adminClient(), b.adminClient()
		own := testutil.Must(publisher.ShowSignature(ctx, &adminpb.ShowSignatureRequest{}))
		nw.expectMessage(own, &adminpb.ShowSignatureResponse{Id: b.ID().String(), Name: b.name, AgeMs: own.GetAgeMs()})

		mean, histogram := make([]float64, 50), make([]float64, 64)
		mean[0], histogram[1] = 3, 1
		reply := testutil.Must(publisher.PublishSignature(ctx, &adminpb.PublishSignatureRequest{Mean: mean, Histogram: histogram, Count: 4, Hash: 5}))
		nw.expectMessage(reply, &adminpb.PublishSignatureResponse{Sequence: b.sequence(t), Hash: 5})
		if hash := b.gossipSnapshot().DataHash; hash != 5 {
			t.Errorf("the node has the hash %d, want 5", hash)
		}
		nw.advance(2 * time.Second)

		want := testutil.Must(a.parts.Heartbeat.Show(ctx, b.ID()))
		got := testutil.Must(observer.ShowSignature(ctx, &adminpb.ShowSignatureRequest{Peer: b.ID().String()}))
		if age := time.Duration(got.GetAgeMs()) * time.Millisecond; (age-want.Age).Abs() > time.Second/10 || want.Mean[0] != 3 || want.Histogram[1] != 1 {
			t.Errorf("got the age %s for %+v, want its age and the published values", age, want)
		}
		nw.expectMessage(got, &adminpb.ShowSignatureResponse{
			Id: b.ID().String(), Name: b.name, Sequence: reply.GetSequence(), AgeMs: got.GetAgeMs(), Count: 4, Dimension: 50,
			Mean: want.Mean, Histogram: want.Histogram, Distance: &want.Divergence, Published: true,
		})

		_, err := observer.ShowSignature(ctx, &adminpb.ShowSignatureRequest{Peer: b.name})
		nw.expectCode("a peer given by name", err, codes.InvalidArgument)
	})
}

// A signature is short if the peer does not answer, and gossip has carried only a part of its mean.
func TestShortSignatureIsMarked(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		testutil.Must(nodes[1].loadInTwoBatches(make([]float32, 200)))
		nw.settle()
		peer := nodes[1].ID().String()
		nodes[1].kill()

		got := testutil.Must(nodes[0].adminClient().ShowSignature(nw.t.Context(), &adminpb.ShowSignatureRequest{Peer: peer}))
		if !got.GetShort() || got.GetDimension() != 200 {
			t.Errorf("got %v, want a short signature of 200 dimensions", got)
		}
	})
}

// samplesOf returns a sample of two dimensions for each value.
func samplesOf(values ...float32) (samples []*adminpb.Sample) {
	for _, x := range values {
		samples = append(samples, &adminpb.Sample{Values: []float32{x, x}})
	}
	return samples
}

func loadThrough(ctx context.Context, api adminpb.AdminClient, requests ...*adminpb.LoadDataRequest) (*adminpb.LoadDataResponse, error) {
	stream := testutil.Must(api.LoadData(ctx))
	for _, request := range requests {
		_ = stream.Send(request) // CloseAndRecv reports the error
	}
	return stream.CloseAndRecv()
}

// A load succeeds only if its stream ends with a commit.
func TestLoadDataRequiresCommit(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx, f := nw.t.Context(), nw.startFounder()
		api := f.adminClient()
		first := &adminpb.LoadDataRequest{Samples: samplesOf(1, 2)}

		_, err := loadThrough(ctx, api, first, &adminpb.LoadDataRequest{Samples: samplesOf(2, 3)})
		if status.Code(err) != codes.InvalidArgument || f.sampleCount() != 0 {
			t.Errorf("without a commit: got %v and %d samples, want InvalidArgument and none", err, f.sampleCount())
		}

		got := testutil.Must(loadThrough(ctx, api, first, &adminpb.LoadDataRequest{Samples: samplesOf(2, 3), Commit: true}))
		nw.expectMessage(got, &adminpb.LoadDataResponse{Added: 3, Duplicates: 1, Stat: &adminpb.DataStatResponse{Count: 3, Dimension: 2, Bytes: 24}})
	})
}

// The number of removed samples shows that each request has deleted the right ones.
func TestDataIsReplacedAndCleared(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx, nodes := nw.t.Context(), nw.startServers(2)
		api := nodes[0].adminClient()
		testutil.Must(loadThrough(ctx, api, &adminpb.LoadDataRequest{Samples: samplesOf(1, 2, 3), Commit: true}))
		testutil.Must(nodes[1].loadInTwoBatches([]float32{9, 9}))
		nw.waitForSamples(time.Minute, nodes, 4)
		nodes[1].stop()

		replaced := testutil.Must(loadThrough(ctx, api, &adminpb.LoadDataRequest{Replace: true}, &adminpb.LoadDataRequest{Samples: samplesOf(4, 5), Commit: true}))
		own := testutil.Must(api.ClearData(ctx, &adminpb.ClearDataRequest{}))
		received := testutil.Must(api.ClearData(ctx, &adminpb.ClearDataRequest{Received: true}))
		if replaced.GetRemoved() != 3 || own.GetRemoved() != 2 || received.GetRemoved() != 1 {
			t.Errorf("got %v, %v and %v; want 3, 2 and 1 samples removed", replaced, own, received)
		}
	})
}

// DrawData streams the requested number of samples, which defaults to 1 and must not exceed 1000.
func TestDataIsDrawn(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx, f := nw.t.Context(), nw.startFounder()
		f.loadSamples(1, 1001, 0)
		api := f.adminClient()

		for asked, want := range map[uint32]int{0: 1, 7: 7, 1000: 1000} {
			stream := testutil.Must(api.DrawData(ctx, &adminpb.DrawDataRequest{Count: asked}))
			got := 0
			_, err := stream.Recv()
			for ; err == nil; got++ {
				_, err = stream.Recv()
			}
			if !errors.Is(err, io.EOF) || got != want {
				t.Errorf("asked for %d samples: got %d and %v, want %d and io.EOF", asked, got, err, want)
			}
		}
		for _, n := range []uint32{1001, 1 << 31} { // the latter is negative as a 32-bit int
			_, err := testutil.Must(api.DrawData(ctx, &adminpb.DrawDataRequest{Count: n})).Recv()
			nw.expectCode("a count over the limit", err, codes.InvalidArgument)
		}

		if stat := testutil.Must(api.DataStat(ctx, &adminpb.DataStatRequest{})); stat.GetCount() != 1001 {
			t.Errorf("DataStat returned %v, want a count of 1001", stat)
		}
	})
}

// slowQuery is answered at once by the first node of startSlowQuery, and never by the second.
var slowQuery = &adminpb.QueryRequest{Name: "slow", TimeoutMs: 30_000}

// startSlowQuery starts two nodes that handle slowQuery, and returns the admin API of the first.
func (nw *testNetwork) startSlowQuery() adminpb.AdminClient {
	nodes := nw.startServers(2)
	nw.settle()
	testutil.NoError(nw.t, nodes[0].HandleQuery("slow", node.Allow("*"), func(context.Context, []byte) ([]byte, error) { return nil, nil }))
	testutil.NoError(nw.t, nodes[1].HandleQuery("slow", node.Allow("*"), func(context.Context, []byte) ([]byte, error) {
		<-nw.t.Context().Done()
		return nil, nil
	}))
	return nodes[0].adminClient()
}

// A query that would outlast its caller ends early enough to return its partial result.
func TestQueryEndsBeforeItsCallerGivesUp(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		api := nw.startSlowQuery()
		ctx, cancel := context.WithTimeout(nw.t.Context(), 25*time.Second)
		defer cancel()

		began := time.Now()
		r, err := api.Query(ctx, slowQuery)
		answered := slices.ContainsFunc(r.GetAnswers(), func(a *adminpb.QueryAnswer) bool { return a.GetName() == "n0" })
		if took := time.Since(began); err != nil || took > 23100*time.Millisecond || !answered || r.GetCoverage() != "partial" {
			t.Errorf("got %v and %v after %s, want a partial result 2s before the deadline", r, err, took)
		}
	})
}

func TestStreamQuerySendsAnswersBeforeTheEnd(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		stream := testutil.Must(nw.startSlowQuery().StreamQuery(nw.t.Context(), slowQuery))
		part, err := stream.Recv()
		if err != nil || len(part.GetAnswers()) != 1 || part.GetCoverage() != "" {
			t.Errorf("got %v and %v, want one answer without a coverage", part, err)
		}
	})
}
