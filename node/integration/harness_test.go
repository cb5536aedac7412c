package integration

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/network"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/memnet"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// testNetwork is a set of complete nodes, with real gRPC, TLS and data directories, on an in-memory
// network. It runs in a synctest bubble, where time is virtual: waiting is cheap, and a slow machine
// cannot change the result.
type testNetwork struct {
	t   *testing.T
	net *memnet.Network
}

// testNode is one node of a testNetwork. It keeps its data directory and configuration across restarts.
type testNode struct {
	*host.Node                    // nil while the node is stopped
	parts      *instance.Instance // of Node; nil while it is stopped
	nw         *testNetwork
	name       string
	dir        string // data directory
	host       *memnet.Host

	// A test may change these fields before it starts the node.
	cfg         config.Config
	dial        transport.Dialer
	bind        func(address string) (net.Listener, error)
	hosts       func() []netip.Addr                                          // addresses of the network interfaces
	resolve     func(ctx context.Context, host string) ([]netip.Addr, error) // optional DNS resolver
	services    func(grpc.ServiceRegistrar)                                  // optional; registers the application's services
	onStart     func(*node.Node, *instance.Instance)                         // optional; runs in a goroutine as the node starts
	editOptions func(*instance.Options)                                      // optional

	offline     atomic.Bool // dials and writes fail
	partitioned atomic.Bool // dials succeed, but each connection breaks at its next write

	// Each start replaces these fields.
	cancel context.CancelFunc // begins a shutdown without waiting for it
	runErr chan error         // yields the result of Close once, and is then closed
	closed *atomic.Bool       // whether the test has called Close
}

// runNetwork runs f on an empty network with the given one-way latency. Nodes that are still running when
// f ends are stopped. Any other goroutine that remains fails the test.
func runNetwork(t *testing.T, oneWay time.Duration, f func(nw *testNetwork)) {
	t.Helper()
	parallel(t)
	testutil.Bubble(t, func(t *testing.T) {
		delay := func(netip.Addr, netip.Addr) time.Duration { return oneWay }
		f(&testNetwork{t: t, net: memnet.New(delay)})
		synctest.Wait() // let work in progress settle before the cleanups stop the nodes
	})
}

// systemHosts reads the machine's interfaces once, instead of at every check of every node.
var systemHosts = sync.OnceValue(network.SystemHosts())

// newNode returns a node named n<i> with an empty data directory. Node 0 has the IP address 10.0.0.1, node 1 has
// 10.0.0.2, and so on. newNode does not start the node.
func (nw *testNetwork) newNode(i int, configure ...func(*testNode)) *testNode {
	tn := &testNode{nw: nw, name: fmt.Sprintf("n%d", i), dir: nw.t.TempDir()}
	ip := fmt.Sprintf("10.0.%d.%d", i/250, i%250+1)
	tn.host = nw.net.Host(ip)
	tn.bind, tn.hosts = tn.host.Listen, systemHosts
	tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
		if tn.offline.Load() {
			return nil, net.ErrClosed
		}
		c, err := tn.host.Dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return faultyConn{c, tn}, nil
	}
	tn.cfg = config.Default()
	tn.cfg.Name, tn.cfg.Gossip.Listen, tn.cfg.Register.Listen = tn.name, ip+":0", ip+":0"
	for _, f := range configure {
		f(tn)
	}
	return tn
}

// startFounder founds the network and starts its first node, n0.
func (nw *testNetwork) startFounder(configure ...func(*testNode)) *testNode {
	nw.t.Helper()
	tn := nw.newNode(0, configure...)
	if _, err := host.Found(tn.dir, tn.cfg, "test"); err != nil {
		nw.t.Fatal(err)
	}
	tn.start()
	return tn
}

// startUnjoined starts node i, which belongs to no network yet.
func (nw *testNetwork) startUnjoined(i int, configure ...func(*testNode)) *testNode {
	nw.t.Helper()
	tn := nw.newNode(i, configure...)
	tn.start()
	return tn
}

// joinServer starts node i and joins it in server mode with a token from nominator.
func (nw *testNetwork) joinServer(i int, nominator *testNode, configure ...func(*testNode)) *testNode {
	nw.t.Helper()
	return nw.joinAs(pki.Server, i, nominator, configure...)
}

// joinClient starts node i and joins it in client mode with a token from nominator.
func (nw *testNetwork) joinClient(i int, nominator *testNode, configure ...func(*testNode)) *testNode {
	nw.t.Helper()
	return nw.joinAs(pki.Client, i, nominator, configure...)
}

// joinRoot starts node i and joins it as a root with the founder key, through the server at.
func (nw *testNetwork) joinRoot(i int, founderKey *pki.Identity, at *testNode, configure ...func(*testNode)) *testNode {
	nw.t.Helper()
	tn := nw.startUnjoined(i, configure...)
	chain := tn.rootChain(founderKey, at.genesis())
	if _, _, err := tn.parts.Enroller.JoinRoot(context.Background(), at.Info().Register, chain.Bytes()); err != nil {
		nw.t.Fatalf("join %s: %v", tn.name, err)
	}
	return tn
}

// rootChain signs the node's admission as g2g join --founder-key does.
func (tn *testNode) rootChain(founderKey *pki.Identity, genesis pki.Genesis) pki.Chain {
	afterFounding := time.Unix(max(time.Now().Unix(), genesis.CreatedAt+1), 0)
	return testutil.Must(pki.AdmitRoot(founderKey, genesis, tn.parts.Self.Identity.Key(), afterFounding))
}

// joinAs starts node i and joins it in the given mode with a token from nominator.
func (nw *testNetwork) joinAs(mode pki.Mode, i int, nominator *testNode, configure ...func(*testNode)) *testNode {
	nw.t.Helper()
	tn := nw.startUnjoined(i, configure...)
	if _, err := tn.Join(context.Background(), nominator.newToken(node.NominateRequest{Mode: mode}), ""); err != nil {
		nw.t.Fatalf("join %s: %v", tn.name, err)
	}
	return tn
}

// startServers starts a network of count server-mode nodes and waits until they all see each other as
// alive. The first is the founder.
func (nw *testNetwork) startServers(count int) []*testNode {
	nodes := []*testNode{nw.startFounder()}
	for i := 1; i < count; i++ {
		nodes = append(nodes, nw.joinServer(i, nodes[0]))
	}
	nw.waitForAlivePeers(30*time.Second, nodes, count-1)
	return nodes
}

// joinWithToken starts node i and joins it through the member at. It returns the running node even if the
// join fails.
func (nw *testNetwork) joinWithToken(i int, tokenText string, at *testNode, configure ...func(*testNode)) (tn *testNode, err error) {
	nw.t.Helper()
	tn = nw.startUnjoined(i, configure...)
	err = tn.joinVia(tokenText, at)
	return tn, err
}

// joinManyWithToken joins count nodes with one token, through the member at. Their numbers start at first.
func (nw *testNetwork) joinManyWithToken(first, count int, tokenText string, at *testNode, configure ...func(*testNode)) (joined []*testNode) {
	nw.t.Helper()
	for i := range count {
		tn, err := nw.joinWithToken(first+i, tokenText, at, configure...)
		if err != nil {
			nw.t.Fatalf("join %s: %v", tn.name, err)
		}
		joined = append(joined, tn)
	}
	return joined
}

// joinVia joins the network through the member at, with a token in text form.
func (tn *testNode) joinVia(text string, at *testNode) error {
	token, err := pki.ParseToken(text)
	if err != nil {
		tn.nw.t.Fatal(err)
	}
	_, err = tn.Join(context.Background(), token, at.Info().Register)
	return err
}

// newToken returns a token issued by this node. By default, it admits one server-mode node within 30
// minutes.
func (tn *testNode) newToken(req node.NominateRequest) pki.Token {
	tn.nw.t.Helper()
	if req.Life == 0 {
		req.Life = 30 * time.Minute
	}
	if req.Uses == 0 {
		req.Uses = 1
	}
	if req.Mode == 0 {
		req.Mode = pki.Server
	}
	token, _, err := tn.Nominate(context.Background(), req)
	if err != nil {
		tn.nw.t.Fatal(err)
	}
	return token
}

// newStandingToken returns a standing server-mode token in text form.
func (tn *testNode) newStandingToken(life time.Duration) string {
	return tn.newToken(node.NominateRequest{Mode: pki.Server, Life: life, Standing: true}).Reveal()
}

// start starts or restarts the node and waits until it is ready.
func (tn *testNode) start() {
	tn.nw.t.Helper()
	if err := tn.tryStart(); err != nil {
		tn.nw.t.Fatalf("start %s: %v", tn.name, err)
	}
}

// tryStart is like start, but returns the error.
func (tn *testNode) tryStart() error {
	if err := tn.startUnsupervised(); err != nil {
		return err
	}
	tn.supervise()
	return nil
}

// openServices is the Options.Allow of a node whose services every member may call.
var openServices = map[string]node.AllowList{"*": node.Allow("*")}

// startUnsupervised starts the node from its data directory. The caller must then call supervise or launch.
func (tn *testNode) startUnsupervised() error {
	opt := instance.Options{
		Listen: tn.listen, Dial: tn.dial, Resolve: tn.resolve, Hosts: tn.hosts, NoAdmin: true, Services: tn.services, Allow: openServices,
		Version: node.Version, Release: node.Version,
	}
	opt.Log = slog.New(slog.DiscardHandler) // without one, Start sends warnings to the default logger
	if os.Getenv("TEST_LOG") != "" {
		opt.Log = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("node", tn.name)
	}
	if tn.editOptions != nil {
		tn.editOptions(&opt)
	}

	opt.Unjoined = true
	opt.Setup = func(in *instance.Instance) error {
		tn.adopt((*node.Node)(in.Handle))
		if tn.onStart != nil {
			go tn.onStart(tn.Node.Node, tn.parts)
		}
		return nil
	}

	_, err := instance.Start(context.Background(), tn.dir, tn.cfg, opt)
	if err != nil {
		tn.markStopped()
	}
	return err
}

// adopt makes n the running node of tn.
func (tn *testNode) adopt(n *node.Node) {
	tn.Node = &host.Node{Node: n}
	tn.parts = partsOf(n)
}

// partsOf returns the private parts of a node.
func partsOf(n *node.Node) *instance.Instance { return (*instance.Handle)(n).Instance() }

// markStopped drops the references to a node that has stopped, so that its memory can be freed.
func (tn *testNode) markStopped() {
	tn.Node = nil
	tn.parts = nil
}

// startWith calls [node.Start] with opt and the node's data directory, configuration and network.
func (tn *testNode) startWith(ctx context.Context, opt node.Options) error {
	opt.Listen, opt.Dial, opt.NoAdmin = tn.listen, tn.dial, true
	n, err := node.Start(ctx, tn.dir, tn.cfg, opt)
	if err != nil {
		tn.markStopped()
		return err
	}
	tn.adopt(n)
	tn.supervise()
	return nil
}

// supervise calls launch. When the test ends, it stops the node and waits for it.
func (tn *testNode) supervise() {
	tn.launch()
	cancel, runErr, closed := tn.cancel, tn.runErr, tn.closed

	// The cleanup leaves tn.Node set, because goroutines of a failed test may still use it.
	tn.nw.t.Cleanup(func() {
		cancel()
		// A test that has called Close checks the result itself.
		if !closed.Load() {
			tn.expectCleanExit(runErr)
		}
	})
}

// launch makes tn.cancel close the running node, and tn.runErr yield the result. The caller must stop the node.
func (tn *testNode) launch() {
	n := tn.Node
	ctx, cancel := context.WithCancel(context.Background())
	runErr := make(chan error, 1)
	tn.cancel = cancel
	tn.runErr = runErr
	tn.closed = new(atomic.Bool)

	go func() {
		select {
		case <-ctx.Done():
		case <-n.Done():
		}
		runErr <- n.Close()
		close(runErr)
		cancel()
	}()
	go tn.cancelAfterFailure(ctx, cancel)
}

// cancelAfterFailure stops the node within a virtual hour of a test failure. A failed test may wait for
// something that never happens, and the node's timers would keep synctest from detecting the deadlock.
func (tn *testNode) cancelAfterFailure(ctx context.Context, cancel context.CancelFunc) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Hour):
			if tn.nw.t.Failed() {
				cancel()
			}
		}
	}
}

// expectCleanExit waits for the result of a run, and fails the test if it is an error.
func (tn *testNode) expectCleanExit(runErr <-chan error) {
	tn.nw.t.Helper()
	select {
	case err := <-runErr:
		if err != nil {
			tn.nw.t.Errorf("stop %s: %v", tn.name, err)
		}
	case <-time.After(time.Hour):
		tn.nw.t.Errorf("stop %s: still running after an hour", tn.name)
	}
}

// stop shuts the node down gracefully, so that its peers see it leave, and waits for it to exit. It does
// nothing if the node is not running.
func (tn *testNode) stop() {
	tn.nw.t.Helper()
	if tn.Node == nil {
		return
	}
	tn.cancel()
	tn.expectCleanExit(tn.runErr)
	tn.markStopped()
}

// stopAll stops the nodes in order.
func stopAll(nodes []*testNode) {
	for _, tn := range nodes {
		tn.stop()
	}
}

// kill stops the node without notifying its peers. It does nothing if the node is not running.
func (tn *testNode) kill() {
	tn.nw.t.Helper()
	if tn.Node == nil {
		return
	}
	// With no connection left and no way to dial, the node cannot announce that it leaves.
	tn.offline.Store(true)
	if m := tn.parts.Self.Member(); m != nil {
		m.Registry.CloseAll()
	}
	tn.stop()
	tn.offline.Store(false)
}

// Close calls [node.Node.Close]. The caller checks the error, so the cleanup does not report it again.
func (tn *testNode) Close() error {
	tn.closed.Store(true)
	return tn.Node.Close()
}

// reload applies cfg to the running node.
func (tn *testNode) reload(cfg config.Config) {
	tn.nw.t.Helper()
	if err := tn.Reload(context.Background(), cfg); err != nil {
		tn.nw.t.Fatal(err)
	}
}

// evictAndWait evicts peer with the reason "laptop stolen", and waits until every observer sees it as evicted.
func (tn *testNode) evictAndWait(peer *testNode, observers ...*testNode) {
	tn.nw.t.Helper()
	if err := tn.Evict(context.Background(), peer.ID(), "laptop stolen"); err != nil {
		tn.nw.t.Fatal(err)
	}
	tn.nw.waitFor(2*time.Second, "every node sees the eviction",
		func() bool { return allInState(peerStates(observers, peer), view.Evicted) })
}

// loadSamples loads n random samples, each with 50 coordinates between offset and offset+1.
func (tn *testNode) loadSamples(seed uint64, n int, offset float32) {
	tn.nw.t.Helper()
	random := rand.New(rand.NewPCG(seed, 0))
	samples := make([][]float32, n)
	for i := range samples {
		samples[i] = make([]float32, 50)
		for k := range samples[i] {
			samples[i][k] = offset + random.Float32()
		}
	}
	if _, err := tn.LoadData(context.Background(), func() ([][]float32, bool, error) { return samples, false, nil }); err != nil {
		tn.nw.t.Fatal(err)
	}
}

// copyDataDir copies a data directory and returns the path of the copy. No node may be writing to it.
func copyDataDir(t *testing.T, dir string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "backup")
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	// CopyFS does not preserve permissions, and the key files must stay private.
	for _, name := range []string{store.IdentityFile, store.FounderFile} {
		if err := os.Chmod(filepath.Join(to, name), 0o600); err != nil && !os.IsNotExist(err) {
			t.Fatal(err)
		}
	}
	return to
}

// advance lets d of virtual time pass.
func (nw *testNetwork) advance(d time.Duration) { time.Sleep(d) }

// settle advances time far enough for pushes, exchanges and nomination pulls to finish.
func (nw *testNetwork) settle() { nw.advance(5 * time.Second) }

// rejoinTimeout is the longest that peers take to see a node as alive again after it has failed
// repeatedly.
const rejoinTimeout = time.Minute

// waitFor polls ok until it returns true, and returns the virtual time that this took. It stops the test after limit. The
// failure message names the condition with what.
func (nw *testNetwork) waitFor(limit time.Duration, what string, ok func() bool) time.Duration {
	nw.t.Helper()
	began := time.Now()
	for !ok() {
		if time.Since(began) > limit {
			nw.t.Fatalf("timed out after %s waiting until: %s", limit, what)
		}
		time.Sleep(10 * time.Millisecond)
	}
	return time.Since(began)
}

// waitForAlivePeers waits until each node sees exactly want server-mode peers as alive.
func (nw *testNetwork) waitForAlivePeers(limit time.Duration, nodes []*testNode, want int) time.Duration {
	nw.t.Helper()
	return nw.waitFor(limit, fmt.Sprintf("every node sees %d alive peers", want), func() bool {
		for _, tn := range nodes {
			if tn.alivePeers() != want {
				return false
			}
		}
		return true
	})
}

// waitForSamples waits until each node stores exactly want samples.
func (nw *testNetwork) waitForSamples(limit time.Duration, nodes []*testNode, want int) time.Duration {
	nw.t.Helper()
	return nw.waitFor(limit, fmt.Sprintf("every node stores %d samples", want), func() bool {
		return !slices.ContainsFunc(nodes, func(n *testNode) bool { return n.sampleCount() != want })
	})
}

// adminSnapshot returns the state that the node reports to the admin API.
func (tn *testNode) adminSnapshot() core.Snapshot {
	tn.nw.t.Helper()
	p, err := tn.Snapshot(context.Background())
	if err != nil {
		tn.nw.t.Fatal(err)
	}
	return p
}

// gossipSnapshot returns the node's gossip state, which is empty until the node has joined.
func (tn *testNode) gossipSnapshot() *gossip.Snapshot {
	tn.nw.t.Helper()
	if s := tn.adminSnapshot().Gossip; s != nil {
		return s
	}
	return &gossip.Snapshot{}
}

// alivePeers returns the number of server-mode peers that the node sees as alive.
func (tn *testNode) alivePeers() (n int) {
	tn.nw.t.Helper()
	for _, peer := range tn.gossipSnapshot().Peers {
		if peer.State == view.Alive && peer.Mode == pki.Server {
			n++
		}
	}
	return n
}

// peer returns the node's record of a peer, or nil if it has none.
func (tn *testNode) peer(id pki.ID) *gossip.Peer {
	for _, p := range tn.gossipSnapshot().Peers {
		if p.ID == id {
			return &p
		}
	}
	return nil
}

// seesAlive reports whether tn sees all of others as alive.
func seesAlive(tn *testNode, others ...*testNode) bool {
	for _, o := range others {
		if p := tn.peer(o.ID()); p == nil || p.State != view.Alive {
			return false
		}
	}
	return true
}

// peerStates returns the state in which each of nodes sees one peer.
func peerStates(nodes []*testNode, peer *testNode) (out []view.State) {
	for _, n := range nodes {
		state := view.Unheard
		for _, p := range n.gossipSnapshot().Peers {
			if p.ID == peer.ID() {
				state = p.State
			}
		}
		out = append(out, state)
	}
	return out
}

// allInState reports whether every state equals want.
func allInState(states []view.State, want view.State) bool {
	for _, s := range states {
		if s != want {
			return false
		}
	}
	return true
}

// nomination returns the node's nomination for a token. It stops the test if there is none.
func (tn *testNode) nomination(id pki.TokenID) pki.Nomination {
	tn.nw.t.Helper()
	for _, n := range tn.gossipSnapshot().Nominations {
		if n.TokenID() == id {
			return n.Nomination
		}
	}
	tn.nw.t.Fatalf("%s has no nomination for token %s", tn.name, id)
	return pki.Nomination{}
}

// hasRevocation reports whether the running node has a revocation record for id.
func (tn *testNode) hasRevocation(id pki.ID) bool {
	return slices.ContainsFunc(tn.gossipSnapshot().Revocations, func(s records.SignedRevocation) bool { return s.Node == id })
}

// eventDetails returns the details of the node's events of one kind from the last 24 hours.
func (tn *testNode) eventDetails(kind gossip.Kind) (details []string) {
	for _, e := range tn.parts.Events.Ring.Since(24*time.Hour, time.Now()) {
		if e.Kind == kind {
			details = append(details, e.Detail)
		}
	}
	return details
}

// sampleCount returns the number of samples that the node stores.
func (tn *testNode) sampleCount() int {
	tn.nw.t.Helper()
	stat, err := tn.DataStat(context.Background())
	if err != nil {
		tn.nw.t.Fatal(err)
	}
	return stat.Count
}

// genesis returns the genesis record of the node's network.
func (tn *testNode) genesis() pki.Genesis { return tn.parts.Self.Member().Genesis }

// founderKey reads the founder's key from the data directory.
func (tn *testNode) founderKey() *pki.Identity {
	tn.nw.t.Helper()
	key, err := tn.parts.Dir.Founder()
	if err != nil {
		tn.nw.t.Fatal(err)
	}
	return key
}

// savedClaims returns the token claims recorded in the data directory.
func (tn *testNode) savedClaims() []records.ClaimRecord {
	tn.nw.t.Helper()
	saved, err := tn.parts.Dir.Load()
	if err != nil {
		tn.nw.t.Fatal(err)
	}
	return saved.Claims
}

// isMemberOnDisk reports whether the data directory of the running node belongs to a network.
func (tn *testNode) isMemberOnDisk() bool {
	tn.nw.t.Helper()
	_, _, member, err := tn.parts.Dir.Membership()
	if err != nil {
		tn.nw.t.Fatal(err)
	}
	return member
}

// describeState formats the state that a rejected request must not change: membership, claims, nominations
// and peers.
func (tn *testNode) describeState() string {
	tn.nw.t.Helper()
	var b strings.Builder
	fmt.Fprintf(&b, "member %t %t, claims %d\n", tn.Info().Member, tn.isMemberOnDisk(), len(tn.savedClaims()))
	s := tn.gossipSnapshot()
	for _, n := range s.Nominations {
		fmt.Fprintf(&b, "token %s: version %d, used %d, %d users, revoked %t\n", n.TokenID(), n.Version, n.Used, len(n.Users), n.RevokedAt != 0)
	}
	for _, p := range s.Peers {
		fmt.Fprintf(&b, "peer %s %s %s, sequence %d, %v\n", p.ID, p.Name, p.State, p.Sequence, p.Addresses)
	}
	return b.String()
}

// expectUnchanged records the state of nodes. The returned function fails the test if that state has
// changed.
func expectUnchanged(nodes ...*testNode) func() {
	before := make([]string, len(nodes))
	for i, tn := range nodes {
		before[i] = tn.describeState()
	}
	return func() {
		for i, tn := range nodes {
			tn.nw.t.Helper()
			if after := tn.describeState(); after != before[i] {
				tn.nw.t.Errorf("state of %s changed\nbefore:\n%safter:\n%s", tn.name, before[i], after)
			}
		}
	}
}

// expectJoinRefused checks that joining with token at the address at is refused for the given reason, and that the
// attempt changes neither this node nor others. If at is empty, the node uses the token's addresses.
func (tn *testNode) expectJoinRefused(token pki.Token, at, reason string, others ...*testNode) {
	tn.nw.t.Helper()
	checkUnchanged := expectUnchanged(append(others, tn)...)
	_, err := tn.Join(context.Background(), token, at)
	if !errors.Is(err, node.ErrRefused) || !strings.HasSuffix(err.Error(), ": "+strings.TrimPrefix(reason, "registration refused: ")) {
		tn.nw.t.Errorf("join %s: got %v, want ErrRefused with reason %q", tn.name, err, reason)
	}
	checkUnchanged()
}

// expectErrorContains fails the test unless err is an error whose message contains want.
func expectErrorContains(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got error %v, want one that contains %q", err, want)
	}
}

// expectContains fails the test unless got contains want.
func expectContains(t *testing.T, what, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

// dialPeer returns a connection to a peer's application services.
func (tn *testNode) dialPeer(peer string) grpc.ClientConnInterface {
	tn.nw.t.Helper()
	conn, err := tn.Dial(context.Background(), peer)
	if err != nil {
		tn.nw.t.Fatal(err)
	}
	return conn
}

// newClient returns a client that balances calls across the providers of service.
func (tn *testNode) newClient(service string) *grpc.ClientConn {
	tn.nw.t.Helper()
	conn, err := tn.NewClientAllowing("g2g:///"+service, node.Allow("*"))
	if err != nil {
		tn.nw.t.Fatal(err)
	}
	return conn
}

// dialForward connects to a forward's local address with a plain gRPC client.
func (nw *testNetwork) dialForward(address string, options ...grpc.DialOption) *grpc.ClientConn {
	nw.t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+address, append(options, grpc.WithContextDialer(nw.net.Host("127.0.0.1").Dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	if err != nil {
		nw.t.Fatal(err)
	}
	return conn
}

// echoService is the application service test.Echo. It receives a duration, waits that long, and sends it
// back.
type echoService struct {
	onCaller func(node.Caller)
	onDelay  func(time.Duration)
}

const echoUnary, echoStream = "/test.Echo/Unary", "/test.Echo/Stream"

func (e *echoService) register(r grpc.ServiceRegistrar) {
	r.RegisterService(&grpc.ServiceDesc{
		ServiceName: "test.Echo",
		Methods: []grpc.MethodDesc{{MethodName: "Unary", Handler: func(_ any, ctx context.Context, decode func(any) error, wrap grpc.UnaryServerInterceptor) (any, error) {
			in := new(durationpb.Duration)
			if err := decode(in); err != nil {
				return nil, err
			}
			return wrap(ctx, in, &grpc.UnaryServerInfo{FullMethod: echoUnary}, func(ctx context.Context, in any) (any, error) {
				return e.answer(ctx, in.(*durationpb.Duration))
			})
		}}},
		Streams: []grpc.StreamDesc{{StreamName: "Stream", ServerStreams: true, ClientStreams: true, Handler: func(_ any, s grpc.ServerStream) error {
			in := new(durationpb.Duration)
			for {
				if err := s.RecvMsg(in); err != nil {
					return err
				}
				out, err := e.answer(s.Context(), in)
				if err != nil {
					return err
				}
				if err := s.SendMsg(out); err != nil {
					return err
				}
			}
		}}},
	}, nil)
}

// answer reports the call to the hooks, waits for the requested duration, and returns the request.
func (e *echoService) answer(ctx context.Context, in *durationpb.Duration) (*durationpb.Duration, error) {
	if caller, ok := node.CallerFrom(ctx); !ok {
		return nil, status.Error(codes.Internal, "the caller is not known")
	} else if e.onCaller != nil {
		e.onCaller(caller)
	}
	if e.onDelay != nil {
		e.onDelay(in.AsDuration())
	}
	select {
	case <-time.After(in.AsDuration()):
		return in, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// withEcho configures a node to serve test.Echo.
func withEcho(tn *testNode) { tn.services = new(echoService).register }

// callEcho makes one unary call to test.Echo, which the server answers after the given delay.
func callEcho(conn grpc.ClientConnInterface, delay time.Duration) error {
	out := new(durationpb.Duration)
	if err := conn.Invoke(context.Background(), echoUnary, durationpb.New(delay), out); err != nil {
		return err
	}
	if out.AsDuration() != delay {
		return errors.New("echo response differs from the request")
	}
	return nil
}

// listen opens a listener whose connections are subject to the node's injected faults.
func (tn *testNode) listen(_, address string) (net.Listener, error) {
	l, err := tn.bind(address)
	if err != nil {
		return nil, err
	}
	return faultyListener{l, tn}, nil
}

// faultyListener wraps each accepted connection in a faultyConn.
type faultyListener struct {
	net.Listener
	owner *testNode
}

func (l faultyListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return faultyConn{c, l.owner}, nil
}

// faultyConn is a connection that breaks if its owner writes while offline or partitioned.
type faultyConn struct {
	net.Conn
	owner *testNode
}

func (c faultyConn) Write(b []byte) (int, error) {
	if c.owner.partitioned.Load() || c.owner.offline.Load() {
		// Reads must fail too. Until they do, gRPC retries new calls on this connection in a busy
		// loop, during which virtual time cannot advance.
		_ = c.Close()
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}
