package upstream

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// A fakeNode has fixed members, and a connection that leads nowhere.
type fakeNode struct {
	Node // only the methods that the tests reach are defined

	order   []gossip.Place
	own     *gossip.Place
	resorts []LastResort
	members map[pki.ID]allow.Member // those with roles or evictions
	awaited []pki.ID
}

func (n *fakeNode) Order() []gossip.Place { return n.order }
func (n *fakeNode) Serving(selector string) []gossip.Place {
	return Serving(n.order, selector)
}
func (n *fakeNode) LastResorts() []LastResort { return n.resorts }
func (*fakeNode) Absent() []gossip.Place      { return nil }
func (n *fakeNode) Await(id pki.ID)           { n.awaited = append(n.awaited, id) }

func (n *fakeNode) Identify(id pki.ID) allow.Member {
	m := n.members[id]
	m.ID = id
	return m
}

func (n *fakeNode) Snapshot(withSelf bool) Snapshot {
	if withSelf && n.own != nil {
		return WithSelf(n, *n.own)
	}
	return n
}

func (*fakeNode) Connect(Selection) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///unused", grpc.WithTransportCredentials(insecure.NewCredentials()))
}

// upstream returns the upstream of a rule that shares its port with the others. It runs no retests.
func (n *fakeNode) upstream(t *testing.T, rule config.Rule, others ...config.Rule) *Upstream {
	u := New(Config{
		Network:      n,
		Calls:        inflight.NewTracker(inflight.Config{Identify: func(id pki.ID, _ pki.Chain) allow.Member { return n.Identify(id) }}),
		Peers:        func(context.Context) []gossip.Peer { return nil },
		RolesCommand: func(pki.Chain, string) string { return "" },
	}, rule, others)
	u.unlisted = true
	t.Cleanup(u.Close)
	return u
}

// member returns the provider of db that is named after its number, as in n1.
func member(number byte, env string, flags view.OfferFlags) gossip.Place {
	return gossip.Place{
		ID: pki.ID{number}, Name: fmt.Sprint("n", number), Tags: map[string]string{"env": env}, Offers: []view.Offer{{Name: "db", Flags: flags}},
	}
}

func names(places []gossip.Place) string {
	return strings.Join(lists.Map(places, func(p gossip.Place) string { return p.Name }), " ")
}

// answer reports what gRPC would if a peer got the attempt of ctx, and ended it with the given trailers.
func answer(ctx context.Context, trailer metadata.MD) {
	inflight.StatsHandler{}.HandleRPC(ctx, &stats.OutHeader{})
	inflight.StatsHandler{}.HandleRPC(ctx, &stats.InTrailer{Trailer: trailer})
}

// dispatch makes one call through u.
func dispatch(t *testing.T, u *Upstream, try Try) error {
	var h Holder
	h.Set(u)
	conn := u.config.Calls.Open(inflight.Local, func() {})
	defer conn.Closed()

	rule := u.config.Calls.NewRule(inflight.Client, u.Name(), u.filter.Allow)
	call := testutil.Must(rule.Begin(t.Context(), conn, pki.Member{}, func(*status.Status) {}))
	return call.End(h.Dispatch(t.Context(), rule, call, try))
}

var errNoConnection = status.Error(codes.Unavailable, "no connection")

func findNoConnection(grpc.ClientConnInterface, *Attempt) (bool, error) { return true, errNoConnection }

// A call is offered to each provider once. Its failure is remembered until another call gets an answer.
func TestFailureLastsUntilAnAnswer(t *testing.T) {
	n := &fakeNode{order: []gossip.Place{member(1, "", 0), member(2, "", 0)}}
	u := n.upstream(t, config.Rule{Service: "db", Allow: config.Allow("*")})

	tries := 0
	err := dispatch(t, u, func(_ grpc.ClientConnInterface, a *Attempt) (bool, error) {
		tries++
		a.Picked(n.order[len(a.Refused)].ID)
		answer(inflight.WithAttempt(t.Context(), &a.Attempt), metadata.Pairs(inflight.Unsent, "true"))
		return true, status.Error(codes.Unavailable, "no backend")
	})
	if failure := u.Failure(); err == nil || tries != 2 || failure == nil || (*failure)[0].Cause != health.CauseBackend {
		t.Fatalf("got %v and the failure %v after %d tries, want a failed backend after 2", err, failure, tries)
	}

	err = dispatch(t, u, func(_ grpc.ClientConnInterface, a *Attempt) (bool, error) {
		answer(inflight.WithAttempt(t.Context(), &a.Attempt), nil)
		return false, nil
	})
	if err != nil || u.Failure() != nil {
		t.Errorf("got %v and the failure %v after an answer, want neither", err, u.Failure())
	}
}

// A balancer can still pick a provider that a reload has just excluded. That one must get no message.
func TestPickIsCheckedAgainstTheAllowList(t *testing.T) {
	u := new(fakeNode).upstream(t, config.Rule{Service: "db", Allow: config.Allow(pki.ID{1}.String())})
	for id, want := range map[pki.ID]codes.Code{{1}: codes.OK, {2}: codes.PermissionDenied} {
		var beforeSending error
		dispatch(t, u, func(_ grpc.ClientConnInterface, a *Attempt) (bool, error) {
			a.Picked(id)
			beforeSending = a.CheckAllowed()
			return false, beforeSending
		})
		if status.Code(beforeSending) != want {
			t.Errorf("provider %d: got %v, want %s", id[0], beforeSending, want)
		}
	}
}

// A call without a provider is denied only if the allow list alone is in the way.
func TestWhenACallIsDenied(t *testing.T) {
	for _, c := range []struct {
		name     string
		unlisted gossip.Place
		named    bool
		want     codes.Code
	}{
		{name: "only the list", unlisted: member(2, "prod", 0), want: codes.PermissionDenied},
		{name: "the caller's own list", unlisted: member(2, "prod", 0), named: true, want: codes.Unavailable},
		{name: "also the tags", unlisted: member(2, "staging", 0), want: codes.Unavailable},
		{name: "also the protocol", unlisted: member(2, "prod", view.OfferTCP), want: codes.Unavailable},
		{name: "also the backend", unlisted: member(2, "prod", view.OfferUnhealthy), want: codes.Unavailable},
	} {
		n := &fakeNode{order: []gossip.Place{c.unlisted}}
		u := n.upstream(t, config.Rule{Service: "db?env=prod", Allow: config.Allow(pki.ID{1}.String())})
		u.named = c.named
		if err := dispatch(t, u, findNoConnection); status.Code(err) != c.want {
			t.Errorf("%s: got %v, want %s", c.name, err, c.want)
		}
	}
}

// A call that finds no connection disproves an earlier test that passed over the open one.
func TestFailedCallEndsOpenWorks(t *testing.T) {
	n := &fakeNode{order: []gossip.Place{member(1, "", 0)}}
	u := n.upstream(t, config.Rule{Service: "db", Allow: config.Allow("*")})
	u.failure.Store(&[]health.Check{{Cause: health.CauseUnreachable, Provider: pki.ID{1}.String(), OpenWorks: true}})
	dispatch(t, u, findNoConnection)
	if got := (*u.Failure())[0]; got.OpenWorks || got.Cause != health.CauseUnreachable {
		t.Errorf("got %+v, want a plain failure", got)
	}
}

// Clients choose the names of services, so the cache keeps few. It closes no upstream that has a tunnel.
func TestServiceCacheIsBounded(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var cache serviceCache
		defer cache.close()
		create := func() *Upstream { return New(Config{}, config.Rule{}, nil) }
		busy, releaseBusy := cache.acquire("busy", create)
		oldest, release := cache.acquire("oldest", create)
		release(true)

		time.Sleep(time.Second) // entries that were last used at the same instant are dropped in any order
		for i := range 3 * maxCachedServices {
			_, release := cache.acquire(fmt.Sprint("service", i), create)
			release(true)
		}
		<-oldest.ctx.Done()

		failed, release := cache.acquire("unknown", create)
		release(false)
		<-failed.ctx.Done()
		if len(cache.entries) > maxCachedServices || busy.ctx.Err() != nil {
			t.Errorf("the cache has %d entries, limit %d; the one in use has the error %v", len(cache.entries), maxCachedServices, busy.ctx.Err())
		}
		if again, _ := cache.acquire("busy", create); again != busy {
			t.Error("two tunnels to one service have different upstreams")
		}
		releaseBusy(true)
	})
}
