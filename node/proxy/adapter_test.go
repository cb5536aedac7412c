package proxy_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/g2g-net/g2g/node/client"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/base/lists"
	"github.com/g2g-net/g2g/node/internal/call/inflight"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/trust/allow"
	"github.com/g2g-net/g2g/node/proxy"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// These tests use only released names, as a program with its own Network does.

// A minimalNetwork has only the methods of proxy.Network. Its members list neither offers nor tags.
type minimalNetwork struct {
	members  []gossip.Place
	selected atomic.Pointer[proxy.Selection] // the first
}

func (n *minimalNetwork) Order() []gossip.Place         { return n.members }
func (n *minimalNetwork) Serving(string) []gossip.Place { return n.members }

func (n *minimalNetwork) Connect(s proxy.Selection) (*grpc.ClientConn, error) {
	n.selected.CompareAndSwap(nil, &s)
	return grpc.NewClient(s.Target, grpc.WithResolvers(client.NewBuilder(kept(lists.Filter(n.members, s.Keep)))), grpc.WithStatsHandler(proxy.Reach()),
		grpc.WithDefaultServiceConfig(client.ServiceConfig), grpc.WithTransportCredentials(insecure.NewCredentials()))
}

// kept is the client.Node and the client.Loan of one selection.
type kept []gossip.Place

func (k kept) Serving(string) []gossip.Place                      { return k }
func (kept) OrderReplaced() <-chan struct{}                       { return nil }
func (kept) Stopped() <-chan struct{}                             { return nil }
func (k kept) Lend(pki.ID, []string, func()) (client.Loan, error) { return k, nil }
func (kept) Begin()                                               {}
func (kept) End(error, bool)                                      {}
func (kept) Note(connectivity.State)                              {}
func (kept) Return()                                              {}

// A fullNetwork has the optional methods too.
type fullNetwork struct {
	minimalNetwork
	own []gossip.Place
}

func (n *fullNetwork) WithSelf() proxy.Network {
	return &fullNetwork{minimalNetwork: minimalNetwork{members: n.own}}
}

func (*fullNetwork) FindMember(_ context.Context, name string, _ config.AllowList) (*view.Contact, grpc.ClientConnInterface, error) {
	return nil, nil, errors.New(name + " is unknown")
}

// member starts a provider that answers every call, or refuses it as a route without a backend does.
func member(t *testing.T, id byte, answers bool) gossip.Place {
	l := testutil.Must(net.Listen("tcp", "127.0.0.1:0"))
	s := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, in grpc.ServerStream) error {
		if answers {
			return in.SendMsg(new(emptypb.Empty))
		}
		inflight.MarkUnsent(in)
		return status.Error(codes.Unavailable, "no backend")
	}))
	go s.Serve(l)
	t.Cleanup(s.Stop)
	return gossip.Place{ID: pki.ID{id}, Addresses: []string{l.Addr().String()}}
}

func forward(t *testing.T, n proxy.Network, rule config.Passage) proxy.ForwardStatus {
	f := proxy.NewForwards(proxy.ForwardsConfig{
		Listen: net.Listen, Network: n, Calls: inflight.NewTracker(inflight.Config{}), MaxMessage: 1 << 20, Log: slog.New(slog.DiscardHandler),
	})
	rule.Address = "127.0.0.1:0"
	testutil.Must(f.Prepare([]config.Passage{rule})).Commit(0)
	t.Cleanup(f.Close)
	return f.Status()[0]
}

func expectAnswerFrom(t *testing.T, f proxy.ForwardStatus, want pki.ID) {
	t.Helper()
	conn := testutil.Must(grpc.NewClient("passthrough:///"+f.Bound, grpc.WithTransportCredentials(insecure.NewCredentials())))
	defer conn.Close()

	var header metadata.MD
	err := conn.Invoke(t.Context(), "/a.B/C", new(emptypb.Empty), new(emptypb.Empty), grpc.Header(&header))
	if err != nil || !slices.Equal(header[proxy.PeerID], []string{want.String()}) {
		t.Errorf("got %v from %v, want an answer from %s", err, header[proxy.PeerID], want)
	}
}

// A call skips the first member, which is not allowed, and fails over from the second.
func TestMinimalNetworkCarriesCalls(t *testing.T) {
	n := &minimalNetwork{members: []gossip.Place{member(t, 1, true), member(t, 2, false), member(t, 3, true)}}
	list := config.Allow(pki.ID{2}.String(), pki.ID{3}.String(), "role:db")
	f := forward(t, n, config.Passage{Service: "a.B?env=prod", Pick: "order", Allow: list, Local: true})
	expectAnswerFrom(t, f, pki.ID{3})

	s := n.selected.Load()
	if f.Providers != 2 || s.Target != "g2g:///a.B?env=prod&pick=order" || s.Use != proxy.ForCalls || len(s.Find) != 3 {
		t.Errorf("got %d providers and %+v, want 2, the rule's target and a search for each entry of its list", f.Providers, s)
	}
	if s.Allow(allow.Member{ID: pki.ID{1}}) == nil {
		t.Error("the handshake accepts a member outside the list")
	}
}

func TestLocalForwardUsesWithSelf(t *testing.T) {
	n := &fullNetwork{own: []gossip.Place{member(t, 1, true)}}
	n.members = []gossip.Place{member(t, 2, true)}
	expectAnswerFrom(t, forward(t, n, config.Passage{Service: "a.B", Local: true}), pki.ID{1})
	expectAnswerFrom(t, forward(t, n, config.Passage{Service: "a.B"}), pki.ID{2})
}

func TestHTTPProxyAsksTheNetworkForMembers(t *testing.T) {
	for want, n := range map[string]proxy.Network{
		"this node cannot look up members": new(minimalNetwork),
		"alice is unknown":                 new(fullNetwork),
	} {
		f := forward(t, n, config.Passage{Service: "*", Protocol: config.ProtocolHTTPProxy})
		through := http.Client{Transport: &http.Transport{Proxy: http.ProxyURL(&url.URL{Scheme: "http", Host: f.Bound}), DisableKeepAlives: true}}
		response, err := through.Get("http://web.alice.g2g/")
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(response.Body)
		response.Body.Close()
		if !strings.Contains(string(body), want) {
			t.Errorf("got %s: %q, want %q", response.Status, body, want)
		}
	}
}
