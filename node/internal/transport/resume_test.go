package transport

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/resume"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// A stubResumer has one path to every peer, and takes a fixed time to catch up.
type stubResumer struct {
	path    string
	catchUp time.Duration
}

func (r *stubResumer) Paths(context.Context, pki.ID) []string { return []string{r.path} }

func (r *stubResumer) CatchUp(context.Context, bool) error {
	advance(r.catchUp)
	return nil
}

func (*stubResumer) Resumed(pki.Chain, net.Addr, time.Duration) {}

// A resumablePair is a caller with an open stream on a resumable connection to a provider.
type resumablePair struct {
	*testNetwork
	provider, caller *testNode
	atProvider       *stubResumer
	channel          *Channel
	stream           grpc.ClientStream
}

func runResumable(t *testing.T, e *echo, f func(p *resumablePair), change ...func(*ServerConfig)) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		t.Cleanup(settle)
		p := &resumablePair{testNetwork: nw, provider: nw.root, caller: nw.newMember("10.0.0.2", pki.Server), atProvider: new(stubResumer)}
		p.provider.registry.Resumer = p.atProvider
		p.provider.serveEcho(e, change...)
		p.caller.registry.Resumer = &stubResumer{path: p.provider.address}
		p.channel = p.caller.pool.PatientChannel(p.provider.ID(), []string{p.provider.address}, func(context.Context) []string { return nil })
		p.stream = testutil.Must(openEchoStream(t.Context(), p.channel, 1))
		testutil.NoError(t, p.stream.RecvMsg(new(wrapperspb.BytesValue)))
		f(p)
	})
}

func (p *resumablePair) connection(at *testNode) *resumable {
	return at.registry.resumables(pki.ID{})[0]
}

// exchange sends a message on the stream, and returns the error of reading its echo.
func (p *resumablePair) exchange() error {
	_ = p.stream.SendMsg(new(wrapperspb.BytesValue))
	return p.stream.RecvMsg(new(wrapperspb.BytesValue))
}

// breakCarrier closes the caller's socket.
func (p *resumablePair) breakCarrier() { p.connection(p.caller).entry.onPath().end() }

// attachAs sends the hello that the caller would, with a node's certificate, and returns the status of the answer.
func (p *resumablePair) attachAs(n *testNode) (status byte) {
	config := insecureTLSConfig(n.Certificate().TLS)
	config.NextProtos = []string{resumeProtocol, attachMarker}
	conn := tls.Client(testutil.Must(n.host.Dial(p.t.Context(), p.provider.address)), config)
	defer conn.NetConn().Close()

	s := p.connection(p.caller)
	testutil.NoError(p.t, binary.Write(conn, binary.BigEndian, resume.Hello{ID: s.id, Attempt: 7, Read: uint64(s.paced.received.Load())}))
	answer := make([]byte, 9)
	testutil.Must(io.ReadFull(conn, answer))
	return answer[0]
}

// The ID of a connection grants nothing. The last attach shows that the hello is otherwise right.
func TestOnlyItsCallerAttachesToAConnection(t *testing.T) {
	runResumable(t, &echo{}, func(p *resumablePair) {
		for name, n := range map[string]*testNode{"another member": p.newMember("10.0.0.3", pki.Server), "a non-member": p.newNonMember("10.0.0.4")} {
			if status := p.attachAs(n); status != 0 {
				p.t.Errorf("%s got the status %d, want a refusal", name, status)
			}
		}
		if err := p.exchange(); err != nil || p.provider.registry.Traffic().Resumed > 0 {
			p.t.Errorf("the refused attaches have disturbed the connection: %v", err)
		}
		if status := p.attachAs(p.caller); status != 1 {
			p.t.Errorf("the caller got the status %d, want 1", status)
		}
	})
}

// A client that is no member leaves nothing behind that could outlive its socket.
func TestNonMemberGetsNoResumableConnection(t *testing.T) {
	runResumable(t, &echo{}, func(p *resumablePair) {
		outsider := p.newNonMember("10.0.0.4")
		config := insecureTLSConfig(outsider.Certificate().TLS)
		config.NextProtos = []string{resumeProtocol}
		conn := tls.Client(testutil.Must(outsider.host.Dial(p.t.Context(), p.provider.address)), config)
		defer conn.Close()
		testutil.Must(conn.Read(make([]byte, 1)))
		if n := len(p.provider.registry.resumables(outsider.ID())); n > 0 {
			p.t.Errorf("got %d resumable connections, want none", n)
		}
	})
}

func TestRevokingAnyCarriersCertificateEndsTheConnection(t *testing.T) {
	t.Run("the first", func(t *testing.T) {
		runResumable(t, &echo{}, func(p *resumablePair) {
			p.caller.issueCertificate(2, time.Hour)
			p.breakCarrier()
			testutil.NoError(p.t, p.exchange())
			p.provider.revokeCertificates(p.caller.ID(), 2)
			p.provider.registry.CloseBelow(p.caller.ID(), 2)
			if p.exchange() == nil {
				p.t.Error("the stream still works")
			}
		})
	})
	t.Run("while the provider catches up", func(t *testing.T) {
		runResumable(t, &echo{}, func(p *resumablePair) {
			p.atProvider.catchUp = 8 * time.Second
			p.caller.issueCertificate(2, time.Hour)
			time.AfterFunc(7*time.Second, func() { p.provider.revokeCertificates(p.caller.ID(), 2) })
			p.breakCarrier()
			if p.exchange() == nil {
				p.t.Error("the stream still works")
			}
		})
	})
	// Its revocation would otherwise miss the connection once that carrier has been replaced.
	t.Run("an older one cannot attach", func(t *testing.T) {
		runResumable(t, &echo{}, func(p *resumablePair) {
			older := p.caller.Certificate()
			p.caller.issueCertificate(2, time.Hour)
			p.channel.Reset()
			_ = p.stream.CloseSend()
			_ = p.stream.RecvMsg(new(wrapperspb.BytesValue))
			settle()
			p.stream = testutil.Must(openEchoStream(p.t.Context(), p.channel, 1))
			settle()
			p.caller.certificate.Store(older)
			if status := p.attachAs(p.caller); status != 0 {
				p.t.Errorf("got the status %d, want a refusal", status)
			}
		})
	})
}

// Catching up takes longer than a handshake may, and than the provider waits after a FIN.
func TestAttachWaitsForAProviderThatCatchesUp(t *testing.T) {
	runResumable(t, &echo{}, func(p *resumablePair) {
		p.atProvider.catchUp = 13 * time.Second
		began := time.Now()
		p.breakCarrier()
		if err := p.exchange(); err != nil || time.Since(began) < p.atProvider.catchUp {
			p.t.Errorf("got %v after %s, want an echo after %s", err, time.Since(began), p.atProvider.catchUp)
		}
	})
}

// A node that wakes may read or write before it reviews its connections. The data must take a new carrier, because only an
// attach checks access again.
func TestStaleCarrierPassesNoData(t *testing.T) {
	for _, atProvider := range []bool{false, true} {
		runResumable(t, &echo{}, func(p *resumablePair) {
			sleeper := map[bool]*testNode{false: p.caller, true: p.provider}[atProvider]
			settle()
			s := p.connection(sleeper)
			s.hold.Store(int64(time.Hour))
			s.entry.onPath().lastRead.Add(-int64(patience.Stale))
			provider := p.connection(p.provider)
			received := provider.paced.received.Load()
			p.atProvider.catchUp = time.Minute

			_ = p.stream.SendMsg(new(wrapperspb.BytesValue))
			settle()
			if got := provider.paced.received.Load() - received; got > 0 {
				p.t.Errorf("provider slept %t: %d bytes have passed", atProvider, got)
			}
			advance(time.Minute)
		})
	}
}

func TestExpiryFollowsTheNewestCarrier(t *testing.T) {
	runResumable(t, &echo{}, func(p *resumablePair) {
		later := time.Now().Add(2 * time.Hour)
		verify := func() error {
			_, err := p.connection(p.provider).entry.verifyMember(p.provider.Trust(), later)
			return err
		}
		if verify() == nil {
			p.t.Error("the first certificate has not expired")
		}
		p.caller.issueCertificate(2, 3*time.Hour)
		p.breakCarrier()
		testutil.NoError(p.t, p.exchange())
		testutil.NoError(p.t, verify())
	})
}

// With little memory, the sender's limit is below the amount at which the receiver sends a receipt unasked. A download
// must stay within the limit, and still not stall.
func TestKeptDataStaysWithinTheBudget(t *testing.T) {
	const memory, messages = 1 << 20, 200
	budget := grpcx.NewBudget(memory)
	runResumable(t, &echo{times: messages}, func(p *resumablePair) {
		_ = p.stream.SendMsg(&wrapperspb.BytesValue{Value: make([]byte, 20<<10)})
		var most int64
		began := time.Now()
		for i := range 2*messages - 1 {
			if i == messages+50 {
				p.breakCarrier()
			}
			testutil.NoError(p.t, p.stream.RecvMsg(new(wrapperspb.BytesValue)))
			most = max(most, p.connection(p.provider).allocated.Load())
		}
		if took := time.Since(began); most > 2*resume.MinKept+programBuffer || took > time.Second {
			p.t.Errorf("the provider kept up to %d bytes, and the download took %s of virtual time", most, took)
		}

		p.provider.registry.CloseAll()
		if got, want := budget.RetainLimit(0), grpcx.NewBudget(memory).RetainLimit(0); got != want {
			p.t.Errorf("after the connection has ended, the limit is %d, want %d", got, want)
		}
	}, func(c *ServerConfig) { c.Calls = inflight.NewTracker(inflight.Config{Budget: budget}) })
}
