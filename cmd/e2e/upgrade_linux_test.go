package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/proto/health"
)

// A network of the previous release is upgraded node by node with g2g restart. No call fails and no session ends, and
// everything works between the releases at every stage. The two orders put each release in each position. The upgrade
// step of .ci/run sets BASELINE_BINARY.
func TestUpgradeUnderTraffic(t *testing.T) {
	baseline := os.Getenv("BASELINE_BINARY")
	if baseline == "" {
		t.Skip("BASELINE_BINARY is not set")
	}

	for _, order := range [][]string{{"client", "edge", "server", "relay"}, {"relay", "server", "edge", "client"}} {
		t.Run(order[0]+" first", func(t *testing.T) {
			parallel(t)
			n := startUpgradeNetwork(t, baseline)
			stopTraffic := n.startTraffic()
			defer stopTraffic()

			for _, name := range order {
				n.upgrade(n.sites[name])
				n.checkRemovals()
				n.checkQueries()
				n.checkReplication()
				n.checkMembership()
			}
		})
	}
}

// An upgradeNetwork has a relay, which is the founder, another server, an edge that only the relay can reach, and a client.
// Each server provides services that are named after it.
type upgradeNetwork struct {
	t            *testing.T
	baseline     string
	sites        map[string]*site
	all, servers []*site
	paths        []upgradePath
	upgraded     []*site
	rows         int // that the servers have loaded
}

// An upgradePath holds the addresses of one member's forwards to another.
type upgradePath struct {
	caller, provider *site
	calls, tunnel    string
}

func (p upgradePath) String() string { return p.caller.name + " to " + p.provider.name }

func (p upgradePath) method() string { return "/" + p.provider.name + ".Calls/Echo" }

func startUpgradeNetwork(t *testing.T, baseline string) *upgradeNetwork {
	n := &upgradeNetwork{t: t, baseline: baseline, sites: map[string]*site{}}
	relay, server, edge, client := n.newSite("relay"), n.newSite("server"), n.newSite("edge"), n.newSite("client")
	n.servers = []*site{relay, server, edge}
	n.all = []*site{relay, server, edge, client}

	relay.env = append(relay.env, "G2G_RELAY_OFFER=true")
	relay.found()
	relay.start()
	relay.run("roles", "set", relay.name, "app")

	edge.flags = append(edge.flags, "--advertise", "127.0.0.1:9") // nothing listens there
	edge.env = append(edge.env, "G2G_RELAY_DIRECT=false")
	client.flags = nil
	for s, mode := range map[*site]string{server: api.ModeServer, edge: api.ModeServer, client: api.ModeClient} {
		token := relay.run("nominate", "-q", "--role", "app", "--mode", mode)
		s.run("join", append([]string{token, "-q", "--name", s.name}, s.flags...)...)
		s.start()
	}
	edge.awaitRelay(relay)

	calls, echo := serveGRPC(t, grpc.NewServer(grpc.UnknownServiceHandler(echoOnce))), serveTCPEcho(t)
	for _, provider := range n.servers {
		provider.run("route", "add", provider.name+".Calls", "--backend", calls, "--allow", "role:app")
		provider.run("route", "add", provider.name+"-tunnel", "--protocol", "tcp", "--backend", echo, "--allow", "role:app")
		provider.run("route", "add", provider.name+"-guests", "--protocol", "tcp", "--backend", echo, "--allow", "role:guest")
		provider.run("handler", "add", "query:name", "--allow", "role:app", "--", "echo", "-n", provider.name)
	}
	for _, caller := range n.all {
		for _, provider := range n.servers {
			if caller != provider {
				n.addPath(caller, provider)
			}
		}
	}
	return n
}

// newSite returns a node that runs the baseline from a path at which the current binary can be installed.
func (n *upgradeNetwork) newSite(name string) *site {
	s := newSite(n.t, name)
	s.env = []string{"G2G_RELAY_OFFER=false"}
	s.linkBinary()
	if err := errors.Join(os.Remove(s.binary), os.Symlink(n.baseline, s.binary)); err != nil {
		n.t.Fatal(err)
	}
	n.sites[name] = s
	return s
}

func (n *upgradeNetwork) addPath(caller, provider *site) {
	n.paths = append(n.paths, upgradePath{
		caller:   caller,
		provider: provider,
		calls:    caller.addForward(provider.name + ".Calls"),
		tunnel:   caller.addForward(provider.name+"-tunnel", "--protocol", "tcp"),
	})
}

// echoOnce answers a call with its request, and leaves health checks unanswered.
func echoOnce(_ any, stream grpc.ServerStream) error {
	if method, _ := grpc.Method(stream.Context()); strings.HasPrefix(method, "/grpc.") {
		return status.Error(codes.Unimplemented, "unknown method")
	}
	message := new(wrapperspb.StringValue)
	if err := stream.RecvMsg(message); err != nil {
		return err
	}
	return stream.SendMsg(message)
}

// serveTCPEcho starts a TCP server that returns what it receives, and returns its address.
func serveTCPEcho(t *testing.T) string {
	l := listenLoopback(t)
	go echoConnections(l)
	return l.Addr().String()
}

// echoConnections returns what each connection receives, until l is closed.
func echoConnections(l net.Listener) {
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
		go func() {
			defer conn.Close()
			_, _ = io.Copy(conn, conn)
		}()
	}
}

// trySession opens a session, and returns an error unless a byte comes back.
func trySession(t *testing.T, network, address string) (net.Conn, error) {
	session, err := net.Dial(network, address)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = session.Close() })
	return session, echoRandom(session, 1)
}

// openSession retries until trySession succeeds.
func (n *upgradeNetwork) openSession(address string) (session net.Conn) {
	n.t.Helper()
	pollUntil(n.t, clitest.Timeout, func() (err error) {
		session, err = trySession(n.t, "tcp", address)
		return err
	})
	return session
}

// startTraffic keeps making calls, and using one session, on every path. Any failure fails the test.
func (n *upgradeNetwork) startTraffic() (stop func()) {
	var uses []func() error
	for _, path := range n.paths {
		conn, session := dialGRPC(n.t, path.calls), n.openSession(path.tunnel)
		call := func() error {
			ctx, cancel := context.WithTimeout(n.t.Context(), clitest.Timeout)
			defer cancel()
			return conn.Invoke(ctx, path.method(), wrapperspb.String("hello"), new(wrapperspb.StringValue))
		}
		pollUntil(n.t, clitest.Timeout, call)

		uses = append(uses, func() error {
			if err := errors.Join(call(), echoRandom(session, 1000)); err != nil {
				return fmt.Errorf("from %s: %w", path, err)
			}
			return nil
		})
	}

	ctx, cancel := context.WithCancel(n.t.Context())
	var all sync.WaitGroup
	for _, use := range uses {
		all.Go(func() {
			for last := false; !last; cli.Pause(ctx, 50*time.Millisecond) {
				last = ctx.Err() != nil // one more round follows the last upgrade
				if err := use(); err != nil {
					n.t.Error(err)
					return
				}
			}
		})
	}
	return func() {
		cancel()
		all.Wait()
	}
}

// upgrade follows docs/upgrade.md.
func (n *upgradeNetwork) upgrade(s *site) {
	n.t.Logf("upgrading %s", s.name)
	if s == n.sites["relay"] {
		finishCalls := n.beginRelayedCalls()
		defer finishCalls()
	}

	current := *s
	current.binary = ""
	current.run("config", "check")
	s.replaceBinary("")

	if result, _ := s.restart(); result.Cut != 0 {
		n.t.Errorf("%s: got %+v, want no connection cut", s.name, result)
	}
	await(n.t, []*site{s}, "healthy")
	n.upgraded = append(n.upgraded, s)
}

// beginRelayedCalls opens a call through the relay from each other member that still runs the baseline. The returned
// function checks that they complete. They also keep those connections busy, because the baseline can fail a call that
// begins just as an idle connection breaks.
func (n *upgradeNetwork) beginRelayedCalls() (finish func()) {
	open := map[upgradePath]grpc.ClientStream{}
	for _, path := range n.paths {
		isRelayed := path.provider == n.sites["edge"] && path.caller != n.sites["relay"]
		if !isRelayed || slices.Contains(n.upgraded, path.caller) {
			continue
		}
		stream, err := dialGRPC(n.t, path.calls).NewStream(n.t.Context(), &grpc.StreamDesc{ClientStreams: true}, path.method())
		if err != nil {
			n.t.Fatal(err)
		}
		open[path] = stream
	}

	return func() {
		for path, stream := range open {
			_ = stream.SendMsg(wrapperspb.String("hello")) // RecvMsg reports any error
			if err := stream.RecvMsg(new(wrapperspb.StringValue)); err != nil {
				n.t.Errorf("the open call from %s: %v", path, err)
			}
		}
	}
}

// checkRemovals admits a guest, removes its role, grants that again and evicts it. Every server must follow each change.
// The other members keep their roles, because the sessions of a caller that has just lost one do not outlast a restart.
func (n *upgradeNetwork) checkRemovals() {
	relay, guest := n.sites["relay"], n.newSite(fmt.Sprint("guest-", len(n.upgraded)))
	if len(n.upgraded)%2 == 0 {
		guest.replaceBinary("")
	}
	guest.join(relay)
	guest.start()
	await(n.t, n.all, "peer:"+guest.name+"=alive")
	forwards := cli.Map(n.servers, func(s *site) string { return guest.addForward(s.name+"-guests", "--protocol", "tcp") })

	for _, removal := range [][]string{{"roles", "set", guest.name, "other"}, {"evict", guest.name, "--yes"}} {
		relay.run("roles", "set", guest.name, "guest")
		sessions := cli.Map(forwards, n.openSession)

		relay.run(removal[0], removal[1:]...)
		for i, provider := range n.servers {
			awaitClosed(n.t, sessions[i])
			if _, err := trySession(n.t, "tcp", forwards[i]); err == nil {
				n.t.Errorf("%s accepts a session after %q", provider.name, removal)
			}
		}
	}

	await(n.t, n.all, "peer:"+guest.name+"=evicted")
	guest.kill()
}

// checkQueries has every member run a restricted handler on every server.
func (n *upgradeNetwork) checkQueries() {
	want := []string{"edge", "relay", "server"}
	for _, s := range n.all {
		var answers []struct{ Answer string }
		s.decode(&answers, "query", "name", "--timeout", "30s")

		got := cli.Map(answers, func(a struct{ Answer string }) string { return a.Answer })
		slices.Sort(got)
		if !slices.Equal(got, want) {
			n.t.Errorf("%s: got the answers %q, want %q", s.name, got, want)
		}
	}
}

// checkReplication has every server load samples, which must reach the others.
func (n *upgradeNetwork) checkReplication() {
	const each = 50
	for _, s := range n.servers {
		s.runData("load", rowsFile(n.t, n.rows+1, n.rows+each))
		n.rows += each
	}

	want := rowsFile(n.t, 1, n.rows)
	for _, s := range n.servers {
		s.awaitRows(want)
	}
}

// checkMembership checks that every node lists every server as alive and with its release, and has reported no death.
func (n *upgradeNetwork) checkMembership() {
	current := health.WithoutCommit(cli.BuildVersion().Version)
	for _, s := range n.all {
		for _, other := range n.servers {
			if other == s {
				continue
			}
			pollUntil(n.t, clitest.Timeout, func() error {
				peer, err := api.Resolve(s.snapshot().Peers, other.name)
				isRight := peer.State == api.StateAlive && (peer.Release == current) == slices.Contains(n.upgraded, other)
				if err != nil || !isRight {
					return errors.Join(fmt.Errorf("%s lists %s as %s with the release %q", s.name, other.name, peer.State, peer.Release), err)
				}
				return nil
			})
		}
		if deaths := s.events("dead"); len(deaths) > 0 {
			n.t.Errorf("%s has reported deaths: %+v", s.name, deaths)
		}
	}

	if via := n.sites["server"].pathTo(n.sites["edge"]).Via; via == "" {
		n.t.Error("the edge is not reached through the relay")
	}
}
