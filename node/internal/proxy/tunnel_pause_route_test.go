package proxy

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

var (
	testToken          = strings.Repeat("T", tokenSize)
	owner, otherMember = pki.ID{9}, pki.ID{8}
)

// A parking is a provider in virtual time, whose routes "db" and "twin" have the same backend. The test plays the callers.
type parking struct {
	*testing.T
	routes   *Routes
	calls    *inflight.Tracker
	backends chan net.Conn
	evicted  atomic.Bool // every caller is in the lists, but its ID is evicted
}

// withParking runs f, and then checks that the provider has released all that it kept.
func withParking(t *testing.T, f func(p *parking)) {
	testutil.Bubble(t, func(t *testing.T) {
		p := &parking{T: t, backends: make(chan net.Conn, 8)}
		p.calls = inflight.NewTracker(inflight.Config{Identify: func(id pki.ID, _ pki.Chain) allow.Member {
			if p.evicted.Load() {
				return allow.Member{ID: id, EvictedAt: 1}
			}
			return allow.Member{ID: id}
		}})
		dial := func(context.Context, string) (net.Conn, error) {
			near, far := net.Pipe()
			p.backends <- far
			return near, nil
		}
		p.routes = NewRoutes(RoutesConfig{Dial: dial, Calls: p.calls, Log: slog.New(slog.DiscardHandler), Changed: func(RouteStatus) {}})
		p.apply(func(*config.Rule) {})
		t.Cleanup(func() {
			p.routes.Close()
			synctest.Wait()
			wantNothingKept(t, p.calls)
		})
		f(p)
	})
}

// wantNothingKept checks that no spool counts toward the budget.
func wantNothingKept(t *testing.T, calls *inflight.Tracker) {
	t.Helper()
	const memory, share = 8 << 10, 1 << 10
	calls.Budget().SetMemory(memory)
	if b := calls.Budget(); !b.CanKeep(share) || b.CanKeep(share+1) {
		t.Error("the tunnels have not returned exactly their spools to the budget")
	}
}

// wantNoFailures checks that no call of a tracker has ended with an error, other than the tolerated ones.
func wantNoFailures(t *testing.T, calls *inflight.Tracker, tolerated ...codes.Code) {
	t.Helper()
	for _, s := range calls.Stats() {
		for code := codes.Canceled; int(code) < len(s.Errors); code++ {
			if count := s.Errors[code]; count > 0 && !slices.Contains(tolerated, code) {
				t.Errorf("the %s of %s has %d failures with %s, want none", s.Side, s.Service, count, code)
			}
		}
	}
}

// apply sets the routes, after change has edited "db".
func (p *parking) apply(change func(db *config.Rule)) {
	db := config.Rule{
		Service: "db", Address: "backend:1", Protocol: config.ProtocolTCP, NoHealthCheck: true, Hold: time.Hour,
		Allow: config.Allow(owner.String(), otherMember.String()),
	}
	twin := db
	twin.Service = "twin"
	change(&db)
	p.routes.Apply([]config.Rule{db, twin}, time.Hour)
}

// A callerConn is a connection of a member to a parking.
type callerConn struct {
	*parking
	conn *grpc.ClientConn
	load *inflight.Conn
}

func (p *parking) connect(member pki.ID) callerConn {
	l, load := bufconn.Listen(1<<20), p.calls.Open(inflight.Member, func() {})
	server := grpc.NewServer(grpc.ForceServerCodecV2(Codec()), grpc.UnknownServiceHandler(func(_ any, in grpc.ServerStream) error {
		return p.routes.Handle(in, load, pki.Member{ID: member})
	}))
	go func() { _ = server.Serve(l) }()
	conn := testutil.Must(grpc.NewClient("passthrough:///provider", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) })))
	p.Cleanup(func() {
		_ = conn.Close()
		server.Stop()
	})
	return callerConn{p, conn, load}
}

// request asks for a tunnel with the given headers, and returns its stream or the refusal.
func (c callerConn) request(ctx context.Context, service string, headers ...string) (grpc.ClientStream, error) {
	out, err := c.conn.NewStream(metadata.AppendToOutgoingContext(ctx, headers...), bidiStream, tunnelMethod(service, false), rawCodec)
	if err == nil {
		_, err = awaitHeader(out)
	}
	return out, err
}

// resume asks to continue the tunnel with a token, but does not confirm that.
func (c callerConn) resume(ctx context.Context, service, token string) (grpc.ClientStream, error) {
	return c.request(ctx, service, inflight.Continue, "true", inflight.Pause, token, inflight.Hold, "true")
}

func sendText(to messageStream, text string) error {
	return to.SendMsg(&frame{data: mem.BufferSlice{mem.SliceBuffer(text)}})
}

// pauseTunnel opens a tunnel of the owner to "db", and pauses it with the text "spooled" in the spool. It returns the
// backend's connection.
func (p *parking) pauseTunnel() net.Conn {
	p.Helper()
	c := p.connect(owner)
	out, err := c.request(p.Context(), "db", inflight.Pause, testToken)
	testutil.NoError(p.T, err)
	testutil.NoError(p.T, sendText(out, "spooled"))
	synctest.Wait() // until the write to the backend blocks

	c.load.CallerRestarts()
	testutil.NoError(p.T, sendMark(out, testToken))
	if err := out.RecvMsg(new(frame)); !errors.Is(err, io.EOF) || !inflight.IsPaused(out.Trailer()) {
		p.Fatalf("the stream ended with %v and the trailers %v, want a pause", err, out.Trailer())
	}
	return <-p.backends
}

// wantContinues checks that the owner can continue the tunnel of pauseTunnel, and returns its new connection.
func (p *parking) wantContinues(backend net.Conn) callerConn {
	p.Helper()
	c := p.connect(owner)
	out, err := c.resume(p.Context(), "db", testToken)
	testutil.NoError(p.T, err)
	testutil.NoError(p.T, sendMark(out, testToken))
	testutil.NoError(p.T, sendText(out, " and more"))

	const want = "spooled and more"
	got := make([]byte, len(want))
	_ = backend.SetReadDeadline(time.Now().Add(time.Second))
	if _, err := io.ReadFull(backend, got); err != nil || string(got) != want {
		p.Fatalf("the backend got %q, %v; want %q", got, err, want)
	}
	return c
}

// isClosed reports whether the provider has closed a backend's connection, on which nothing may be left to read.
func isClosed(backend net.Conn) bool {
	synctest.Wait()
	_ = backend.SetReadDeadline(time.Now().Add(time.Nanosecond))
	_, err := backend.Read(make([]byte, 1))
	return errors.Is(err, io.EOF)
}

func TestPausedSocketIsBoundToItsCallerRouteAndToken(t *testing.T) {
	withParking(t, func(p *parking) {
		backend := p.pauseTunnel()
		wantRefused := func(with string, member pki.ID, service, token string) {
			if _, err := p.connect(member).resume(p.Context(), service, token); status.Code(err) != codes.Aborted {
				p.Errorf("with %s: got %v, want ABORTED", with, err)
			}
		}
		wantRefused("another member", otherMember, "db", testToken)
		wantRefused("another route", owner, "twin", testToken)
		wantRefused("another token", owner, "db", strings.Repeat("X", tokenSize))
		wantRefused("no token", owner, "db", "")

		p.apply(func(db *config.Rule) { db.Address = "backend:2" })
		wantRefused("another backend", owner, "db", testToken)
		p.apply(func(*config.Rule) {})

		p.wantContinues(backend)
		wantRefused("a tunnel that has continued", owner, "db", testToken)
		if len(p.backends) > 0 {
			p.Error("a request to continue has made a new connection to the backend")
		}
	})
}

// An attempt without the mark neither gets nor delivers a byte, and leaves the socket to a later one.
func TestOnlyTheMarkTakesAPausedSocket(t *testing.T) {
	withParking(t, func(p *parking) {
		backend := p.pauseTunnel()
		go func() { _, _ = io.WriteString(backend, "response") }()
		attempt := func(ctx context.Context) grpc.ClientStream {
			out, err := p.connect(owner).resume(ctx, "db", testToken)
			testutil.NoError(p.T, err)
			return out
		}
		wantFails := func(name string, out grpc.ClientStream) {
			if err := out.RecvMsg(new(frame)); err == nil {
				p.Fatalf("an attempt %s has received data of the backend", name)
			}
		}

		for _, text := range []string{"data", "", strings.Repeat("X", tokenSize)} {
			out := attempt(p.Context())
			testutil.NoError(p.T, sendText(out, text))
			wantFails("with the message "+text, out)
		}
		ctx, cancel := context.WithTimeout(p.Context(), time.Second)
		defer cancel()
		wantFails("that stays silent", attempt(ctx))

		late := attempt(p.Context())
		p.wantContinues(backend)
		_ = sendMark(late, testToken) // the provider may have ended the attempt already
		wantFails("that confirms too late", late)
	})
}

// Until a paused socket is reset, it counts as a call of its route, for which a stop does not wait.
func TestPausedSocketIsReset(t *testing.T) {
	for name, end := range map[string]func(p *parking){
		"after PauseLimit": func(*parking) { <-time.After(time.Second) },
		"by a new list":    func(p *parking) { p.apply(func(db *config.Rule) { db.Allow = config.Allow(otherMember.String()) }) },
		"by EndPaused":     func(p *parking) { p.calls.EndPaused(func(pki.Chain) bool { return true }) },
		"by a stop":        func(p *parking) { p.calls.AbandonPaused() },
		"by Recheck": func(p *parking) {
			p.evicted.Store(true)
			p.calls.Recheck()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withParking(t, func(p *parking) {
				backend := p.pauseTunnel()
				<-time.After(inflight.PauseLimit - time.Second)
				p.apply(func(*config.Rule) {})
				p.calls.Recheck()
				p.calls.EndPaused(func(pki.Chain) bool { return false })
				if isClosed(backend) {
					p.Fatal("the socket was closed without a reason")
				}
				if counted, awaited := p.routes.Status()[0].Running, p.calls.Running(inflight.Server); counted != 1 || awaited != 0 {
					p.Errorf("the route counts %d calls, and a stop waits for %d; want 1 and 0", counted, awaited)
				}

				end(p)
				if closed, counted := isClosed(backend), p.routes.Status()[0].Running; !closed || counted != 0 {
					p.Errorf("got closed = %t and %d calls, want a closed socket and no call", closed, counted)
				}
				if _, err := p.connect(owner).resume(p.Context(), "db", testToken); err == nil {
					p.Error("the tunnel can still be continued")
				}
			})
		})
	}
}

// A paused tunnel counts toward the limit of its member. Neither that limit nor a drain keeps it from continuing.
func TestTunnelContinuesWhereNoNewOneOpens(t *testing.T) {
	for want, refuse := range map[codes.Code]func(p *parking){
		codes.Unavailable: func(p *parking) { p.apply(func(db *config.Rule) { db.Drain = true }) },
		codes.ResourceExhausted: func(p *parking) {
			rule, load := (*p.routes.table.Load())["twin"].rule, p.calls.Open(inflight.Member, func() {})
			for range inflight.MaxPerMember - 1 {
				testutil.Must(rule.Begin(p.Context(), load, pki.Member{ID: owner}, func(*status.Status) {}))
			}
		},
	} {
		withParking(t, func(p *parking) {
			backend := p.pauseTunnel()
			synctest.Wait() // until its first call has ended
			refuse(p)
			if _, err := p.connect(owner).request(p.Context(), "db"); status.Code(err) != want {
				p.Errorf("a new tunnel got %v, want %s", err, want)
			}
			p.wantContinues(backend)
		})
	}
}

func TestContinuedTunnelIsHeldAndHasNotFailed(t *testing.T) {
	withParking(t, func(p *parking) {
		c := p.wantContinues(p.pauseTunnel())
		if hold := c.load.Hold(); hold != time.Hour {
			p.Errorf("the new connection has a hold of %s, want the route's of 1h", hold)
		}

		// A provider that restarts leaves the requests to continue to its next program.
		p.calls.Pause(inflight.Server)
		if _, err := c.resume(p.Context(), "db", testToken); status.Code(err) != codes.Unavailable {
			p.Errorf("during the restart: got %v, want UNAVAILABLE", err)
		}
		wantNoFailures(p.T, p.calls)
	})
}

// The list can change between the end of a stream and the parking of its socket.
func TestSocketOfADeniedCallerIsNotParked(t *testing.T) {
	withParking(t, func(p *parking) {
		p.apply(func(db *config.Rule) { db.Allow = config.Allow(otherMember.String()) })
		near, backend := net.Pipe()
		p.routes.paused.park((*p.routes.table.Load())["db"], pki.Member{ID: owner}, newSocket(near))
		synctest.Wait()
		if !isClosed(backend) {
			p.Error("the socket is open")
		}
	})
}

func TestWholeConnectionCannotClaimToContinue(t *testing.T) {
	withParking(t, func(p *parking) {
		p.apply(func(db *config.Rule) {
			db.Protocol = config.ProtocolGRPC
			db.Balance = config.BalanceConnection
			db.Drain = true
		})
		_, err := p.connect(owner).request(p.Context(), "db", connectionKey, "true", inflight.Continue, "true")
		if len(p.backends) > 0 {
			p.Errorf("the draining route has connected to its backend, and the caller got %v", err)
		}
	})
}

func TestUnconfirmedAttemptEndsWithThePause(t *testing.T) {
	withParking(t, func(p *parking) {
		p.pauseTunnel()
		_, err := p.connect(owner).resume(p.Context(), "db", testToken)
		testutil.NoError(p.T, err)
		<-time.After(inflight.PauseLimit)
		synctest.Wait()
		if running := p.routes.Status()[0].Running; running != 0 {
			p.Errorf("the route has %d calls after the pause has expired, want none", running)
		}
	})
}

// A member that announces a restart and keeps sending cannot make the provider hold more than its memory.
func TestSpoolStaysWithinTheBudget(t *testing.T) {
	withParking(t, func(p *parking) {
		const memory = 1 << 20
		p.calls.Budget().SetMemory(memory)
		c := p.connect(owner)
		out, err := c.request(p.Context(), "db", inflight.Pause, testToken)
		testutil.NoError(p.T, err)
		c.load.CallerRestarts()

		var sent atomic.Int64
		go func() {
			for chunk := strings.Repeat("x", chunkSize); sent.Load() < 16*memory && sendText(out, chunk) == nil; {
				sent.Add(chunkSize)
			}
		}()
		synctest.Wait()
		if got := sent.Load(); got < memory || got > 8*memory {
			p.Errorf("the provider has taken %d bytes for a backend that does not read, want about %d and a window", got, memory)
		}
	})
}
