package integration

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// A token is presented to another member while its nominator is down. If the acceptor knows the nomination, it says
// that the nominator is unreachable. Otherwise, it gives the uniform refusal. No use is consumed, and the token works
// once the nominator is back.
func TestNominatorNotReachable(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		known := f.newToken(node.NominateRequest{})
		nw.settle() // n1 learns the first nomination
		unknown := f.newToken(node.NominateRequest{})
		nominatorID := f.ID()
		f.stop() // before the second nomination can spread

		// n1 is the acceptor in both attempts.
		joiner := nw.startUnjoined(2)
		checkUnchanged := expectUnchanged(n1, joiner)
		_, err := joiner.Join(context.Background(), known, n1.Info().Register)
		if !errors.Is(err, node.ErrRefused) || !strings.Contains(err.Error(), "register: refused: its nominator n0 ("+nominatorID.Short()+") cannot be reached: ") {
			t.Errorf("joining with a known nomination: got %v, want ErrRefused because the nominator is unreachable", err)
		}
		checkUnchanged()
		joiner.expectJoinRefused(unknown, n1.Info().Register, pki.ErrUniform, n1)

		// The nominator returns. Neither attempt has used a token.
		f.start()
		for _, token := range []pki.Token{known, unknown} {
			if n := f.nomination(token.ID()); n.Used != 0 || n.Version != 1 {
				t.Errorf("got %d uses and version %d, want 0 and 1", n.Used, n.Version)
			}
		}
		nw.settle() // n1 reconnects to the nominator
		if _, err := joiner.Join(context.Background(), known, n1.Info().Register); err != nil {
			t.Error(err)
		}
		stopAll([]*testNode{f, n1, joiner})
	})
}

// A token names a nominator that the acceptor does not know. The acceptor finds it at the addresses in the token, and
// then calls it over mutual TLS.
func TestNominatorUnknownToTheAcceptor(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		// n1, the acceptor, is down while n2, the nominator, joins. It returns only after the founder has stopped.
		n1.stop()
		n2 := nw.joinServer(2, f)
		token := n2.newToken(node.NominateRequest{})
		f.stop()
		n1.start()
		if n1.peer(n2.ID()) != nil {
			t.Fatal("setup: n1 already knows n2")
		}
		joiner := nw.startUnjoined(3)
		joined, err := joiner.Join(context.Background(), token, n1.Info().Register)
		if err != nil || joined.Nominator != n2.ID() || joined.Acceptor != n1.ID() {
			t.Errorf("Join = %+v, %v; want nominator n2 and acceptor n1", joined, err)
		}
		if n := n2.nomination(token.ID()); n.Used != 1 {
			t.Errorf("the token has %d uses, want 1", n.Used)
		}
		stopAll([]*testNode{n1, n2, joiner})
	})
}

// A member that did not issue a token listens at the token's registration address. The acceptor greets that impostor but
// does not ask it to decide, because it is not the nominator that the token names.
func TestImpostorAtTheNominatorsAddress(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		mallory := nw.admittedAttacker("10.0.9.1", f, pki.Server)
		decider := &falseNominator{}
		impostorAddress := mallory.serveGossip(decider)
		fake := &fakeAcceptor{welcome: func() *gossippb.RegisterWelcome {
			record := mallory.memberRecord(func(c *view.MemberRecord) { c.Addresses = []string{impostorAddress} })
			return mallory.welcomeWith(wire.Envelope(record.Envelope))
		}}

		// n1 is the acceptor. It misses the nomination and cannot reach the real nominator, so it tries the token's
		// address.
		n1 := nw.joinServer(1, f)
		n1.stop()
		token := f.newToken(node.NominateRequest{Addresses: []string{mallory.serve(fake)}})
		f.stop()
		n1.start() // it knows no peers yet
		joiner := nw.startUnjoined(3)
		joiner.expectJoinRefused(token, n1.Info().Register, pki.ErrUniform, n1)
		fake.expectOnlyHellos(t, 1)
		if n := decider.asked.Load(); n != 0 {
			t.Errorf("the impostor was asked to decide %d times, want 0", n)
		}
		stopAll([]*testNode{n1, joiner})
	})
}

// falseNominator counts how often it is asked to decide.
type falseNominator struct {
	gossippb.UnimplementedGossipServer
	asked atomic.Int64
}

func (f *falseNominator) Claim(context.Context, *gossippb.ClaimRequest) (*gossippb.ClaimResponse, error) {
	f.asked.Add(1)
	return &gossippb.ClaimResponse{Refusal: "refused by somebody else", Proven: true}, nil
}

// An unauthenticated client presents a token with loopback and link-local addresses, and a name that resolves to
// loopback, to make the acceptor probe its own host. The acceptor sends no byte to any of them. It still tries other
// addresses.
func TestTokenAddressesCannotProbeTheAcceptorsHost(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		dials := &dialRecorder{}
		f := nw.startFounder(func(tn *testNode) { tn.dial = dials.wrap(nw, tn.dial) })
		loopback, err := nw.net.Host("127.0.0.1").Listen(":0")
		if err != nil {
			t.Fatal(err)
		}
		defer loopback.Close()
		mallory := nw.unauthenticatedAttacker("10.0.9.1", f)
		port := loopback.Addr().(*net.TCPAddr).Port
		var addresses []string
		for _, host := range []string{"127.0.0.1", "[::1]", "169.254.169.254", "localhost", "10.0.9.1"} {
			addresses = append(addresses, fmt.Sprintf("%s:%d", host, port))
		}
		token, err := pki.NewToken(rand.Reader, pki.Server, time.Now().Add(time.Hour), f.genesis().Network(), mallory.ID(), addresses)
		if err != nil {
			t.Fatal(err)
		}
		expectErrorContains(t, mallory.claimAt(f.Info().Register, token, mallory.memberRecord()), pki.ErrUniform)

		// The three literal local addresses are never dialed. The connection to localhost is closed unused, and the
		// ordinary address is dialed, although nothing listens there.
		want := []string{addresses[3] + ": 0 bytes", addresses[4] + ": refused"}
		if got := dials.list(); !slices.Equal(got, want) {
			t.Errorf("the acceptor dialed %q, want %q", got, want)
		}
		stopAll([]*testNode{f})
	})
}

// A dialRecorder records a node's dials, and how many bytes it sends on each connection.
type dialRecorder struct {
	mu    sync.Mutex
	conns []*recordedDial
}

type recordedDial struct {
	net.Conn
	address string
	refused bool
	written atomic.Int64
}

func (k *recordedDial) Write(b []byte) (int, error) {
	k.written.Add(int64(len(b)))
	return k.Conn.Write(b)
}

// wrap returns a dialer that records each dial, and resolves localhost to 127.0.0.1.
func (r *dialRecorder) wrap(nw *testNetwork, dial transport.Dialer) transport.Dialer {
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, strings.Replace(address, "localhost", "127.0.0.1", 1))
		k := &recordedDial{Conn: conn, address: address, refused: err != nil}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.conns = append(r.conns, k)
		if err != nil {
			return nil, err
		}
		return k, nil
	}
}

// list describes each recorded dial as "ADDRESS: refused" or "ADDRESS: N bytes".
func (r *dialRecorder) list() (out []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, k := range r.conns {
		outcome := fmt.Sprintf("%d bytes", k.written.Load())
		if k.refused {
			outcome = "refused"
		}
		out = append(out, k.address+": "+outcome)
	}
	return out
}
