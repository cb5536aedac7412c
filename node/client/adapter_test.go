package client_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/g2g-net/g2g/node/client"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// These tests use only released names, as a program with its own Node does.

// A minimalNode has only the methods of client.Node and client.Loan.
type minimalNode struct {
	serving      []gossip.Place
	stopped      chan struct{}
	loans, calls atomic.Int32
}

func (n *minimalNode) Serving(string) []gossip.Place { return n.serving }
func (*minimalNode) OrderReplaced() <-chan struct{}  { return nil }
func (n *minimalNode) Stopped() <-chan struct{}      { return n.stopped }
func (n *minimalNode) Begin()                        { n.calls.Add(1) }
func (*minimalNode) End(error, bool)                 {}
func (*minimalNode) Note(connectivity.State)         {}
func (n *minimalNode) Return()                       { n.loans.Add(-1) }

func (n *minimalNode) Lend(pki.ID, []string, func()) (client.Loan, error) {
	n.loans.Add(1)
	return n, nil
}

// A fullNode has the optional methods too.
type fullNode struct {
	minimalNode
	settled  chan struct{}
	searched chan string
	address  string // replaces those of a provider
}

func (n *fullNode) Settled() <-chan struct{}                           { return n.settled }
func (*fullNode) Credentials() (string, []byte)                        { return "secret", []byte("value") }
func (*fullNode) WhyNone(service string) error                         { return errors.New(service + " is retired") }
func (n *fullNode) Unhealthy(string) []gossip.Place                    { return n.serving } // as if the order had just changed
func (n *fullNode) KeepPaths([]string) []string                        { return []string{n.address} }
func (n *fullNode) Lend(pki.ID, []string, func()) (client.Loan, error) { return n, nil }

func (n *fullNode) Discover(ctx context.Context, service string, ready func()) {
	select {
	case n.searched <- service:
		ready()
	case <-ctx.Done():
	}
}

// serve starts a server that returns the request header "secret" as a trailer.
func serve(t *testing.T) (address string) {
	l := testutil.Must(net.Listen("tcp", "127.0.0.1:0"))
	s := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, in grpc.ServerStream) error {
		in.SetTrailer(metadata.MD{"secret": metadata.ValueFromIncomingContext(in.Context(), "secret")})
		return in.SendMsg(new(emptypb.Empty))
	}))
	go s.Serve(l)
	t.Cleanup(s.Stop)
	return l.Addr().String()
}

func dial(t *testing.T, n client.Node, target string, options ...grpc.DialOption) *grpc.ClientConn {
	conn := testutil.Must(grpc.NewClient(target, append(options, grpc.WithResolvers(client.NewBuilder(n)),
		grpc.WithDefaultServiceConfig(client.ServiceConfig), grpc.WithTransportCredentials(insecure.NewCredentials()))...))
	t.Cleanup(func() { conn.Close() })
	return conn
}

func call(ctx context.Context, conn *grpc.ClientConn, options ...grpc.CallOption) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return conn.Invoke(ctx, "/a.B/C", new(emptypb.Empty), new(emptypb.Empty), options...)
}

// The Node decides who serves a target, so its providers need neither offers nor tags.
func TestMinimalNodeCarriesCalls(t *testing.T) {
	id := pki.ID{1}
	n := &minimalNode{serving: []gossip.Place{{ID: id, Addresses: []string{serve(t)}}}}
	conn := dial(t, n, "g2g:///a.B?env=prod", grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		if got, ok := client.Expected(credentials.ClientHandshakeInfoFromContext(ctx).Attributes); !ok || got != id {
			t.Errorf("got the expected peer %v, want %v", got, id)
		}
		return net.Dial("tcp", address)
	}))

	var picked pki.ID
	if err := call(client.WithPicked(t.Context(), func(peer pki.ID) { picked = peer }), conn); err != nil || picked != id {
		t.Errorf("got %v from %v, want an answer from %v", err, picked, id)
	}
	conn.Close()
	if n.calls.Load() != 1 || n.loans.Load() != 0 {
		t.Errorf("got %d calls and %d open loans, want 1 and 0", n.calls.Load(), n.loans.Load())
	}
}

// A namesake is not an application. A stop ends even the calls that wait for a provider.
func TestMinimalNodeWithoutAProvider(t *testing.T) {
	n := &minimalNode{serving: []gossip.Place{{ID: pki.ID{1}, Offers: []view.Offer{{Name: "shop"}}}}, stopped: make(chan struct{})}
	conn := dial(t, n, "g2g:///grpc-app/shop")
	if got, want := status.Convert(call(t.Context(), conn)).Message(), "no available peer serves shop"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}

	close(n.stopped)
	if got, want := status.Convert(call(t.Context(), conn, grpc.WaitForReady(true))).Message(), "the node is stopped"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOptionalMethodsShapeACall(t *testing.T) {
	n := &fullNode{address: serve(t)}
	n.serving = []gossip.Place{{ID: pki.ID{1}, Addresses: []string{"127.0.0.1:0"}}}
	var trailer metadata.MD
	if err := call(t.Context(), dial(t, n, "g2g:///a.B"), grpc.Trailer(&trailer)); err != nil || !slices.Equal(trailer["secret"], []string{"value"}) {
		t.Errorf("got %v and the credentials %q, want a call to the loan's path with the node's credentials", err, trailer["secret"])
	}
}

// A call without a provider waits for both the search and the start, and then fails with the node's reason.
func TestOptionalMethodsDelayAFailure(t *testing.T) {
	for first := range 2 {
		testutil.Bubble(t, func(t *testing.T) {
			n := &fullNode{settled: make(chan struct{}), searched: make(chan string)}
			conn := dial(t, n, "g2g:///a.B")
			failed := make(chan error, 1)
			go func() { failed <- call(t.Context(), conn) }()

			steps := []func(){func() { <-n.searched }, func() { close(n.settled) }}
			steps[first]()
			synctest.Wait()
			if len(failed) > 0 {
				t.Fatalf("got %v after only step %d, want the call to wait", <-failed, first)
			}

			steps[1-first]()
			if got, want := status.Convert(<-failed).Message(), "a.B is retired"; got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}
