package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// TestUpgradeAndRollbackBehindNAT combines overflow, a quiet device and a new root with an upgrade from
// BASELINE_BINARY, a rollback and a second upgrade.
func TestUpgradeAndRollbackBehindNAT(t *testing.T) {
	old := os.Getenv("BASELINE_BINARY")
	if old == "" || !testenv.ByTier(false, false, true) {
		t.Skip("needs BASELINE_BINARY and the soak tier")
	}
	n := startSites(t, old)
	// Upgrade to the current version, which the empty path selects, and use its features.
	n.install("", n.first)
	n.device.run("config", "set", "gossip.interval", "30s")
	n.device.run("config", "set", "signature.period", "30s")
	n.restart(n.device, "")
	n.checkOverflow()
	n.checkRemovalsWhileAway()

	n.replaceRoot()
	// Roll back.
	n.device.run("config", "unset", "gossip.interval")
	n.device.run("config", "unset", "signature.period")
	n.install(old, n.root)
	n.checkRemovals()
	// Upgrade again.
	n.install("", n.root)
	n.checkOverflow()
	n.checkRemovals()

	// The two members that replaceRoot evicted are still refused.
	for _, s := range []*site{n.first, n.newcomer} {
		s.start("--seed", n.relayIP+":7401")
		pollUntil(t, clitest.Timeout, func() error {
			if out := s.run("seeds", "-o", "json"); !strings.Contains(out, "evicted") {
				return fmt.Errorf("%s is not refused: %s", s.name, out)
			}
			return nil
		})
	}
}

// natSites is a network in which only first and relay are public. The caller uses a service of three replicas:
// near, and the distant relay and far, whose NAT allows no direct connection. It also has a tunnel to the
// device, and the device has one to near. Local addresses are Unix sockets, which outlast restarts.
type natSites struct {
	t                                                       *testing.T
	first, relay, caller, near, far, device, root, newcomer *site
	relayIP, sockets                                        string
	conn                                                    *grpc.ClientConn
	setRoles                                                func(s *site, roles ...string)
}

// startSites starts the network that natSites describes with the given binary. The sites root and newcomer do not join yet.
func startSites(t *testing.T, binary string) *natSites {
	l := newLab(t, 0)
	l.public = true
	n := &natSites{t: t, first: l.add().site("first"), relay: l.add().site("relay"), relayIP: l.hosts[1].ip, sockets: t.TempDir()}
	symmetric := l.addNAT("192.168.1")
	symmetric.sh("nft insert rule ip nat post oifname wan0 masquerade fully-random")
	n.far = symmetric.addHost().site("far")
	behindNAT := func(name string) *site { return l.addNAT(fmt.Sprint("192.168.", len(l.hosts))).addHost().site(name) }
	n.caller, n.near, n.device, n.root, n.newcomer = behindNAT("caller"), behindNAT("near"), behindNAT("device"), behindNAT("root"), behindNAT("newcomer")
	// Hosts 1 and 2, which are the relay and the router of far, are in region 2. All others are in region 0.
	l.delay(func(i int) int { return map[int]int{1: 2, 2: 2}[i] })

	n.first.binary = binary
	n.first.found()
	n.first.start()
	n.setRoles = func(s *site, roles ...string) {
		n.first.run("roles", append([]string{"set", s.ready["id"]}, roles...)...)
	}
	const route, forward = "[[route]]\nbackend = 'unix:%s'\n", "[[forward]]\nlisten = 'unix:%s'\n"
	rule := func(kind, socket, service, protocol, role string) string {
		return fmt.Sprintf(kind+"service = %q\nprotocol = %q\nallow = ['role:%s']\n", n.socket(socket), service, protocol, role)
	}
	admit := func(s *site, roles string, rules ...string) {
		s.binary, s.env = binary, append(s.env, "G2G_STOP_TIMEOUT=5s")
		s.run("join", n.first.run("nominate", "-q", "--role", roles), "-q", "--name", s.name)
		s.configure(strings.Join(rules, ""))
		s.start()
	}
	work := func(s *site, workers int) string {
		n.serveWork(s.name, workers)
		return rule(route, s.name, loadService, "grpc", "app")
	}
	go echoConnections(n.listen("echo"))
	// near has one worker and the distant replicas have four each, so that concurrent calls overflow from near.
	admit(n.relay, "work", work(n.relay, 4))
	admit(n.far, "work", work(n.far, 4))
	admit(n.near, "work", work(n.near, 1), rule(route, "echo", "ingest", "tcp", "sensor"))
	admit(n.device, "device,sensor", rule(route, "echo", "shell", "tcp", "admin"), rule(forward, "ingest", "ingest", "tcp", "work"))
	admit(n.caller, "app,admin", rule(forward, "work", loadService, "grpc", "work"), rule(forward, "shell", "shell", "tcp", "device"))
	n.conn = dialGRPC(t, "unix:"+n.socket("work"))
	n.awaitReplicas()
	return n
}

func (n *natSites) socket(name string) string { return filepath.Join(n.sockets, name) }

func (n *natSites) listen(name string) net.Listener {
	l, err := net.Listen("unix", n.socket(name))
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { _ = l.Close() })
	return l
}

// serveWork starts a backend whose calls queue for a worker, and reply with the backend's name.
func (n *natSites) serveWork(name string, workers int) {
	l, busy := n.listen(name), make(chan struct{}, workers)
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		if method, _ := grpc.Method(stream.Context()); method != echoMethod {
			return status.Error(codes.Unimplemented, "unknown method")
		}
		if err := stream.RecvMsg(new(wrapperspb.StringValue)); err != nil {
			return err
		}
		busy <- struct{}{}
		cli.Pause(stream.Context(), 50*time.Millisecond)
		<-busy
		return stream.SendMsg(wrapperspb.String(name))
	}))
	go func() { _ = server.Serve(l) }()
	n.t.Cleanup(server.Stop)
}

// call makes some calls from each of several concurrent clients, and counts the answers by replica.
func (n *natSites) call(clients, each int) (answers map[string]int, err error) {
	var all sync.WaitGroup
	var mu sync.Mutex
	answers = map[string]int{}
	for range clients {
		all.Go(func() {
			for range each {
				ctx, cancel := context.WithTimeout(n.t.Context(), clitest.Timeout)
				reply := new(wrapperspb.StringValue)
				failure := n.conn.Invoke(ctx, echoMethod, new(wrapperspb.StringValue), reply)
				cancel()
				mu.Lock()
				if err = errors.Join(err, failure); failure == nil {
					answers[reply.GetValue()]++
				}
				mu.Unlock()
			}
		})
	}
	all.Wait()
	return answers, err
}

// awaitReplicas waits until the caller can reach every replica, and its calls succeed.
func (n *natSites) awaitReplicas() {
	n.t.Helper()
	n.caller.awaitProviders(loadService, 3)
	pingAll(n.caller, n.near, n.far, n.relay)
	pollUntil(n.t, clitest.Timeout, func() error {
		_, err := n.call(4, 10)
		return err
	})
}

// checkOverflow checks that calls stay on the direct connection to near, except while it is full.
func (n *natSites) checkOverflow() {
	staysNear := func() error {
		answers, err := n.call(1, 20)
		if via := n.caller.pathTo(n.near).Via; err != nil || answers["near"] < 20 || via != "" {
			return errors.Join(fmt.Errorf("answers to one client: %v; relay to near: %q", answers, via), err)
		}
		return nil
	}
	pollUntil(n.t, 4*clitest.Timeout, staysNear)
	n.losesNoCall(func() {
		pollUntil(n.t, clitest.Timeout, func() error {
			answers, err := n.call(16, 10)
			if err != nil {
				n.t.Fatalf("a call was lost during overflow: %v", err)
			}
			if len(answers) < 3 {
				return fmt.Errorf("answers under load: %v", answers)
			}
			return nil
		})
	})
	pollUntil(n.t, 4*clitest.Timeout, staysNear)
}

// losesNoCall runs a step under continuous calls, none of which may fail.
func (n *natSites) losesNoCall(step func()) {
	ctx, stop := context.WithCancel(n.t.Context())
	var calls sync.WaitGroup
	defer calls.Wait()
	defer stop()
	calls.Go(func() {
		for ctx.Err() == nil {
			if _, err := n.call(4, 1); err != nil {
				n.t.Errorf("a call was lost: %v", err)
				return
			}
		}
	})
	step()
}

// restart replaces a node's binary as docs/upgrade.md does. An empty path selects the current version.
func (n *natSites) restart(s *site, binary string) {
	s.stop()
	s.binary = binary
	s.run("config", "view")
	s.start()
	s.run("wait", "--for", "healthy", "--for", "alive>=1", "--timeout", clitest.Timeout.String())
}

// install restarts every node with a binary. root is the network's current root. When half of the nodes have the binary, it
// checks that removing roles works across the versions.
func (n *natSites) install(binary string, root *site) {
	n.t.Logf("installing %q", binary)
	n.losesNoCall(func() {
		for _, s := range []*site{n.near, n.far, n.device} {
			n.restart(s, binary)
		}
		n.checkRemovals()
	})
	for _, s := range []*site{root, n.relay, n.caller} { // these restarts interrupt relayed calls, or all
		n.restart(s, binary)
	}
	n.awaitReplicas()
}

// open opens a session through a tunnel, and retries until that works.
func (n *natSites) open(tunnel string) (conn net.Conn) {
	n.t.Helper()
	pollUntil(n.t, 2*clitest.Timeout, func() (err error) {
		conn, err = trySession(n.t, "unix", n.socket(tunnel))
		return err
	})
	return conn
}

// checkRemoval takes roles from the caller and the device. It checks that their sessions end and that they get no new ones,
// and then restores the roles. The function around must call remove, and can disturb the network before and after that.
func (n *natSites) checkRemoval(around func(remove func())) {
	sessions := map[string]net.Conn{"shell": n.open("shell"), "ingest": n.open("ingest")}
	around(func() {
		n.setRoles(n.caller, "app")
		n.setRoles(n.device, "device")
	})
	for tunnel, session := range sessions {
		awaitClosed(n.t, session)
		for range 2 { // at once, and when the device is certainly reachable
			if _, err := trySession(n.t, "unix", n.socket(tunnel)); err == nil {
				n.t.Fatalf("%s is reachable without the role", tunnel)
			}
			pingAll(n.caller, n.device, n.near)
		}
	}
	n.setRoles(n.caller, "app", "admin")
	n.setRoles(n.device, "device", "sensor")
}

// checkRemovals checks a removal of roles while all nodes are running.
func (n *natSites) checkRemovals() { n.checkRemoval(func(remove func()) { remove() }) }

// checkRemovalsWhileAway checks a removal of roles while the device is running, while it is suspended, and while it is down.
func (n *natSites) checkRemovalsWhileAway() {
	n.checkRemovals()
	n.checkRemoval(func(remove func()) {
		_ = n.device.process.Process.Signal(syscall.SIGSTOP)
		remove()
		_ = n.device.process.Process.Signal(syscall.SIGCONT)
	})
	n.checkRemoval(func(remove func()) {
		n.device.kill()
		remove()
		n.device.start()
	})
}

// replaceRoot follows docs/replace.md. The new root then admits, changes and evicts a member.
func (n *natSites) replaceRoot() {
	key := filepath.Join(n.first.dir, "founder.key")
	n.first.kill()
	n.root.run("join", "--founder-key", key, "--at", n.relayIP+":7402", "--name", n.root.name)
	n.root.start()
	n.root.run("wait", "--for", "alive==5", "--timeout", clitest.Timeout.String())
	n.awaitReplicas()
	session := n.open("shell")
	n.losesNoCall(func() {
		n.root.run("evict", n.first.ready["id"], "--keep-others", "--founder-key", key, "--yes")
		n.root.awaitRelay(n.relay)
		n.newcomer.run("join", n.root.run("nominate", "-q", "--role", "guest"), "--name", n.newcomer.name)
		n.newcomer.start()
		n.newcomer.run("forward", "add", "shell", "--protocol", "tcp", "--listen", "unix:"+n.socket("guest"), "--allow", "role:device")
		n.root.run("roles", "set", n.newcomer.ready["id"], "admin")
		guest := n.open("guest")
		n.root.run("evict", n.newcomer.ready["id"], "--yes")
		awaitClosed(n.t, guest)
		n.newcomer.kill()
	})
	if err := echoRandom(session, 1); err != nil {
		n.t.Errorf("the retirement ended the session of a kept member: %v", err)
	}
	_ = session.Close()
	n.setRoles = func(s *site, roles ...string) {
		n.root.run("roles", append([]string{"set", "--founder-key", key, s.ready["id"]}, roles...)...)
	}
}
