package integration

import (
	"context"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
)

// verdictTime is an upper bound on the time that a node takes to declare a silent peer dead.
const verdictTime = 6 * time.Second

// An outageNetwork has a patient caller with forwards, a provider of the TCP service "echo" and of test.Echo, and
// a founder that lets the others check their own connectivity.
type outageNetwork struct {
	*testNetwork
	*lossyLinks
	founder, provider, caller *testNode
	nodes                     []*testNode
	served                    atomic.Int32 // open connections at all providers
	sessions                  []*session
}

// runOutage runs f on a converged outageNetwork with one provider and one caller. callerChanges configure the caller.
func runOutage(t *testing.T, f func(n *outageNetwork), callerChanges ...func(*testNode)) {
	t.Helper()
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		n := newOutageNetwork(nw, 0)
		defer n.close()
		n.provider = n.addProvider()
		n.caller = n.addCaller(callerChanges...)
		n.converge()
		f(n)
	})
}

// newOutageNetwork starts a network that has only its founder. The seed determines which packets a lossy link drops.
func newOutageNetwork(nw *testNetwork, seed uint64) *outageNetwork {
	n := &outageNetwork{testNetwork: nw, lossyLinks: newLossyLinks(seed)}
	n.founder = nw.startFounder(n.attach)
	n.nodes = []*testNode{n.founder}
	return n
}

func (n *outageNetwork) close() {
	for _, s := range n.sessions {
		_ = s.conn.Close()
	}
	for _, tn := range n.nodes {
		tn.kill()
	}
	n.advance(3 * never) // for the segments that are still on their way
}

// add joins a server-mode node whose connections use the lossy links.
func (n *outageNetwork) add(changes ...func(*testNode)) *testNode {
	n.t.Helper()
	tn := n.joinServer(len(n.nodes), n.founder, append([]func(*testNode){n.attach}, changes...)...)
	n.nodes = append(n.nodes, tn)
	return tn
}

// addProvider joins a node that serves test.Echo and the TCP service "echo".
func (n *outageNetwork) addProvider(changes ...func(*testNode)) *testNode {
	n.t.Helper()
	tn := n.add(append(changes, withEcho)...)
	go n.serveEcho(testutil.Must(tn.Listen("echo", node.Allow("*"))))
	return tn
}

// serveEcho echoes the data of each connection until l is closed, and counts the open connections in n.served.
func (n *outageNetwork) serveEcho(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		n.served.Add(1)
		go func() {
			defer n.served.Add(-1)
			defer conn.Close()
			_, _ = io.Copy(conn, conn)
		}()
	}
}

// addCaller joins a patient node with two forwards: first to the TCP service "echo", and second to test.Echo.
func (n *outageNetwork) addCaller(changes ...func(*testNode)) *testNode {
	n.t.Helper()
	return n.add(append([]func(*testNode){local, patient, func(tn *testNode) {
		tn.cfg.Forwards = []config.Rule{
			{Service: "echo", Protocol: config.ProtocolTCP, Address: "127.0.0.1:0", Allow: node.Allow("*")},
			{Service: "test.Echo", Address: "127.0.0.1:0", Allow: config.Allow("*")},
		}
	}}, changes...)...)
}

// patient sets Options.Patient, so that the node's sessions outlast a peer's outage.
func patient(tn *testNode) { tn.editOptions = func(o *instance.Options) { o.Patient = true } }

// impatient turns patience off, both in the options and for forwards.
func impatient(tn *testNode) {
	tn.editOptions = nil
	tn.cfg.Proxy.Patient = false
}

// converge waits until every node has all others in its query order, and then until the startup of the last node is over.
func (n *outageNetwork) converge() {
	n.t.Helper()
	n.waitFor(time.Minute, "every node has all others in its order", func() bool {
		return !slices.ContainsFunc(n.nodes, func(tn *testNode) bool { return len(tn.parts.Self.Order()) < len(n.nodes)-1 })
	})
	n.advance(8 * time.Second)
}

// awaitDead waits until the caller has declared peer dead.
func (n *outageNetwork) awaitDead(peer *testNode) {
	n.t.Helper()
	n.waitFor(2*verdictTime, peer.name+" is dead", func() bool { return n.caller.peer(peer.ID()).State == view.Dead })
}

// A dialFunc opens a connection to the service "echo".
type dialFunc func(context.Context) (net.Conn, error)

// tunnels returns one dial function, by name, for each way in which a node can open a tunnel to the provider.
func (n *outageNetwork) tunnels(from *testNode) map[string]dialFunc {
	forward := from.Info().Forwards[0]
	name := n.provider.name
	return map[string]dialFunc{
		"forward":      func(ctx context.Context) (net.Conn, error) { return n.net.Host("127.0.0.1").Dial(ctx, forward) },
		"dial of any":  func(ctx context.Context) (net.Conn, error) { return from.DialContext(ctx, "tcp", "*:echo") },
		"dial by name": func(ctx context.Context) (net.Conn, error) { return from.DialContext(ctx, "tcp", name+":echo") },
	}
}

// clients returns one connection, by name, for each way in which a node can call test.Echo. They are closed when the test
// ends.
func (n *outageNetwork) clients(from *testNode) map[string]grpc.ClientConnInterface {
	forward := n.dialForward(from.Info().Forwards[1])
	client := from.newClient("test.Echo")
	n.t.Cleanup(func() { _, _ = forward.Close(), client.Close() })
	return map[string]grpc.ClientConnInterface{"gRPC forward": forward, "NewClient": client, "Dial": from.dialPeer(n.provider.name)}
}

// echoOnce opens a connection and exchanges one byte, within the given time.
func echoOnce(dial dialFunc, within time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	conn, err := dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	_ = conn.SetDeadline(deadline)
	if _, err = conn.Write([]byte{1}); err == nil {
		_, err = conn.Read(make([]byte, 1))
	}
	return err
}

// callWithin makes one call to test.Echo with the given timeout.
func callWithin(conn grpc.ClientConnInterface, within time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	return conn.Invoke(ctx, echoUnary, durationpb.New(0), new(durationpb.Duration))
}

// A session is an open tunnel to the service "echo".
type session struct {
	name   string
	conn   net.Conn
	echoed atomic.Int64
	ended  atomic.Pointer[time.Time]
}

// open starts a session that sends a byte at the given interval, and waits for its first echo.
func (n *outageNetwork) open(name string, dial dialFunc, interval time.Duration) *session {
	n.t.Helper()
	conn, err := dial(context.Background())
	if err != nil {
		n.t.Fatalf("%s: %v", name, err)
	}
	s := &session{name: name, conn: conn}
	n.sessions = append(n.sessions, s)
	go func() {
		for _, err := conn.Write([]byte{1}); err == nil; _, err = conn.Write([]byte{1}) {
			n.advance(interval)
		}
	}()
	go func() {
		for _, err := conn.Read(make([]byte, 1)); err == nil; _, err = conn.Read(make([]byte, 1)) {
			s.echoed.Add(1)
		}
		s.ended.Store(new(time.Now()))
	}()
	n.waitFor(10*time.Second, name+" echoes", func() bool { return s.echoed.Load() > 0 })
	return s
}

// openAll starts one session, which sends a byte every second, for each named entry of tunnels. Without names, it uses all
// entries.
func (n *outageNetwork) openAll(names ...string) (sessions []*session) {
	n.t.Helper()
	for name, dial := range n.tunnels(n.caller) {
		if len(names) == 0 || slices.Contains(names, name) {
			sessions = append(sessions, n.open(name, dial, time.Second))
		}
	}
	return sessions
}

// expectEnded advances time by latest, and checks that each session has ended by then, but not before earliest. Both times
// are relative to now, so a negative earliest accepts a session that has just ended.
func (n *outageNetwork) expectEnded(sessions []*session, earliest, latest time.Duration) {
	n.t.Helper()
	began := time.Now()
	n.advance(latest)
	for _, s := range sessions {
		if at := s.ended.Load(); at == nil {
			n.t.Errorf("%s: the session is still open after %s", s.name, latest)
		} else if took := at.Sub(began); took < earliest {
			n.t.Errorf("%s: the session ended after %s, want at least %s", s.name, took, earliest)
		}
	}
}

// expectOpen checks that none of the sessions has ended.
func (n *outageNetwork) expectOpen(sessions []*session) {
	n.t.Helper()
	for _, s := range sessions {
		if s.ended.Load() != nil {
			n.t.Errorf("%s: the session was cut", s.name)
		}
	}
}

// expectWorking checks that each session is open and echoes a byte within a minute. That covers TCP's longest backoff
// after an outage of 30 s.
func (n *outageNetwork) expectWorking(sessions []*session) {
	n.t.Helper()
	for _, s := range sessions {
		before := s.echoed.Load()
		_, _ = s.conn.Write([]byte{1})
		n.waitFor(time.Minute, s.name+" echoes or ends", func() bool { return s.echoed.Load() > before || s.ended.Load() != nil })
	}
	n.expectOpen(sessions)
}

// attempts returns one function, by name, for each of the caller's tunnels and clients. The function makes a new
// connection or call with the given timeout.
func (n *outageNetwork) attempts() map[string]func(time.Duration) error {
	all := map[string]func(time.Duration) error{}
	for name, dial := range n.tunnels(n.caller) {
		all[name] = func(within time.Duration) error { return echoOnce(dial, within) }
	}
	for name, conn := range n.clients(n.caller) {
		all[name] = func(within time.Duration) error { return callWithin(conn, within) }
	}
	return all
}

// atOnce runs all attempts concurrently with the timeout within, passes each result to check, and waits for all of them.
func atOnce(attempts map[string]func(time.Duration) error, within time.Duration, check func(name string, took time.Duration, err error)) {
	done := make(chan struct{})
	for name, attempt := range attempts {
		go func() {
			began := time.Now()
			err := attempt(within)
			check(name, time.Since(began), err)
			done <- struct{}{}
		}()
	}
	for range attempts {
		<-done
	}
}

// expectSuccess runs all attempts concurrently, and checks that each succeeds within the given time.
func (n *outageNetwork) expectSuccess(when string, attempts map[string]func(time.Duration) error, within time.Duration) {
	atOnce(attempts, within, func(name string, _ time.Duration, err error) {
		if err != nil {
			n.t.Errorf("%s, %s failed: %v", when, name, err)
		}
	})
}
