package admin

import (
	"context"
	"crypto/sha256"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/services"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// noon is the fixed time of all test snapshots.
var noon = time.Unix(1_790_000_000, 0).UTC()

// seededRand returns a random source that is determined by label.
func seededRand(label string) *rand.ChaCha8 { return rand.NewChaCha8(sha256.Sum256([]byte(label))) }

// testIdentity returns an identity that is determined by name.
func testIdentity(t testing.TB, name string) *pki.Identity {
	t.Helper()
	i, err := pki.NewIdentity(seededRand(name))
	testutil.NoError(t, err)
	return i
}

// A world is a test network. The founder key admitted ada, who admitted the servers bob and carol and the client dan.
type world struct {
	genesis               pki.Genesis
	founder               *pki.Identity
	ada, bob, carol, dan  *pki.Identity
	adaChain              pki.Chain
	serverToken, danToken pki.Token
}

func newWorld(t testing.TB) world {
	t.Helper()
	w := world{
		founder: testIdentity(t, "founder"), ada: testIdentity(t, "ada"), bob: testIdentity(t, "bob"), carol: testIdentity(t, "carol"), dan: testIdentity(t, "dan"),
	}
	var err error
	w.genesis, err = pki.Found(seededRand("nonce"), w.founder, "testnet", noon)
	testutil.NoError(t, err)
	w.adaChain, err = pki.AdmitRoot(w.founder, w.genesis, w.ada.Key(), noon)
	testutil.NoError(t, err)
	w.serverToken = w.token(t, pki.Server)
	w.danToken = w.token(t, pki.Client)
	return w
}

// token returns a token that ada issued, which is determined by mode and expires an hour after noon.
func (w world) token(t testing.TB, mode pki.Mode) pki.Token {
	t.Helper()
	token, err := pki.NewToken(seededRand("token "+mode.String()), mode, noon.Add(time.Hour), w.genesis.Network(), w.ada.ID(), []string{"10.0.0.1:7402"})
	testutil.NoError(t, err)
	return token
}

// nomination returns ada's public record of a token. The token has two uses, and bob has taken one.
func (w world) nomination(token pki.Token) pki.Nomination {
	return pki.Nomination{
		Network: w.genesis.Network(), Nominator: w.ada.Key(), TokenKey: token.Key(), Mode: token.Mode,
		MayNominate: token.Mode == pki.Server, NotBefore: noon.Unix(), NotAfter: noon.Add(time.Hour).Unix(), Uses: 2, Label: "shelf",
		Version: 2, Used: 1, Users: []pki.TokenUse{{Joiner: w.bob.ID(), At: noon.Unix() + 5}},
	}
}

// peer returns a peer that ada admitted with token. Its latest heartbeat is 400 ms old at noon.
func (w world) peer(t testing.TB, who *pki.Identity, name string, token pki.Token, state view.State) gossip.Peer {
	t.Helper()
	chain, err := w.adaChain.Admit(w.ada, who.Key(), w.nomination(token), noon)
	testutil.NoError(t, err)
	return gossip.Peer{
		Entry: view.Entry{
			MemberRecord: &view.MemberRecord{
				ID: who.ID(), Key: who.Key(), Name: name, Mode: token.Mode, Sequence: 3, Epoch: 9, Incarnation: 4, CertificateEnds: noon.Add(2 * time.Hour).Unix(),
				Addresses: []string{"10.0.0.2:7401"}, Seeds: []string{"10.9.9.9:80"}, Chain: chain,
			},
			HeartbeatSequence: 65, FirstSeen: noon.Add(-time.Minute), State: state,
		},
		Age: 400 * time.Millisecond, Limit: 10 * time.Second,
	}
}

// snapshot returns the state of ada's node, one second after its gossip snapshot was taken. The node is isolated.
// Its peers are carol (named node-a, active), bob (named node-b, dead) and the client dan (also named node-b).
func (w world) snapshot(t testing.TB) core.Snapshot {
	t.Helper()
	bob := w.peer(t, w.bob, "node-b", w.serverToken, view.Dead)
	bob.Reason, bob.Unreachable = "silent", true
	carol := w.peer(t, w.carol, "node-a", w.serverToken, view.Alive)
	carol.Active, carol.LastExchange = true, noon
	dan := w.peer(t, w.dan, "node-b", w.danToken, view.Alive)
	return core.Snapshot{
		Gossip: &gossip.Snapshot{
			At: noon, MemberRecord: &view.MemberRecord{Addresses: []string{"10.0.0.1:7401"}}, Sequence: 7, Age: 200 * time.Millisecond,
			Peers: []gossip.Peer{bob, dan, carol}, Active: []pki.ID{w.carol.ID()}, Observed: []string{"10.0.0.1"},
			Disagree: []pki.ID{w.carol.ID(), w.founder.ID()}, Isolated: true,
			Nominations: []records.SignedNomination{{Nomination: w.nomination(w.serverToken)}, {Nomination: w.nomination(w.danToken)}},
			Threshold:   liveness.Threshold{Limit: 10 * time.Second, N: 1, Mean: 1500 * time.Microsecond, StdDev: time.Millisecond, Stretch: 2.5, Floor: 2 * time.Second},
		},
		ID: w.ada.ID(), Name: "ada", Genesis: w.genesis, Chain: w.adaChain, Version: "v0.1.0",
		Started: noon.Add(-time.Hour), Now: noon.Add(time.Second),
		GossipAddress: "[::]:7401", RegisterAddress: "[::]:7402", AdminAddress: "/a/admin.sock",
		Certificate: pki.CertificateClaims{Epoch: 5, NotBefore: noon, NotAfter: noon.Add(time.Hour)},
		Certificates: map[pki.ID]pki.CertificateClaims{
			w.carol.ID(): {Epoch: 9, NotBefore: noon, NotAfter: noon.Add(time.Minute)},
			w.bob.ID():   {Epoch: 8, NotBefore: noon, NotAfter: noon.Add(time.Minute)}, // bob has since announced a newer one
		},
	}
}

// A fakeNode supplies the functions of a [Config], from the values in its fields.
type fakeNode struct {
	mu       sync.Mutex
	snapshot core.Snapshot
	err      error // of every operation
	panics   bool
	left     bool
	turn     atomic.Uint64
}

// config returns a Config whose only subsystem is an empty Services, so a call that reaches another one panics. The tests
// of such calls are in node/integration/admin_test.go.
func (f *fakeNode) config() Config {
	return Config{
		Events: core.NewEventRing(), History: NewHistory(), Commands: new(base.TaskSet), Log: slog.New(slog.DiscardHandler),
		Reloader: f, Services: new(services.Services), Turn: f.turn.Load,
		Snapshot: func(context.Context) (core.Snapshot, error) {
			f.mu.Lock()
			defer f.mu.Unlock()
			return f.snapshot, f.answer()
		},
		Counters: func() []Counter {
			return []Counter{{Name: "saves", Value: 3}, {Name: "asked", Method: "/g2g.v1.Gossip/Ping", Value: 5}}
		},
		Leave: func(context.Context) error {
			f.left = true
			return f.answer()
		},
	}
}

// answer returns the configured error, or panics if panics is set.
func (f *fakeNode) answer() error {
	if f.panics {
		panic("told to")
	}
	return f.err
}

func (f *fakeNode) Settings() ([]Setting, error) { return nil, f.answer() }

func (f *fakeNode) Reload(context.Context) ([]Setting, error) { return nil, f.answer() }

// serve runs the node's admin API on a real socket in a temporary directory, until the test ends. It returns a
// client and the server's ring of events.
func serve(t *testing.T, node *fakeNode) (adminpb.AdminClient, *core.EventRing) {
	t.Helper()
	conn, ring := serveConn(t, node)
	return adminpb.NewAdminClient(conn), ring
}

// serveConn is like serve, but returns the connection.
func serveConn(t *testing.T, node *fakeNode) (*grpc.ClientConn, *core.EventRing) {
	t.Helper()
	dir := t.TempDir()
	l, path, err := sockets.ListenAdmin(dir)
	testutil.NoError(t, err)
	if path != sockets.AdminPath(dir) {
		t.Errorf("sockfile.Listen returned %q, but sockfile.SocketPath returns %q", path, sockets.AdminPath(dir))
	}
	cfg := node.config()
	server := NewServer(cfg)
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	conn, err := grpc.NewClient("passthrough:///admin", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", path)
		}))
	testutil.NoError(t, err)
	t.Cleanup(func() {
		cfg.Events.Close()
		server.GracefulStop() // hangs if a stream does not end when the ring is closed
		if err := <-served; err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			t.Error(err)
		}
		_ = conn.Close()
	})
	return conn, cfg.Events
}

// wantStatus checks that err has exactly the given code and message.
func wantStatus(t testing.TB, err error, code codes.Code, text string) {
	t.Helper()
	if s := status.Convert(err); s.Code() != code || s.Message() != text {
		t.Errorf("got %s %q, want %s %q", s.Code(), s.Message(), code, text)
	}
}

// fakeStream is the server's side of a stream. Send blocks until the test reads from out.
type fakeStream[T any] struct {
	grpc.ServerStream
	ctx context.Context
	out chan *T
}

func newStream[T any](ctx context.Context) fakeStream[T] {
	return fakeStream[T]{ctx: ctx, out: make(chan *T)}
}

func (s fakeStream[T]) Context() context.Context { return s.ctx }

func (s fakeStream[T]) Send(m *T) error {
	select {
	case s.out <- m:
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}
