package e2e

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// promisedOutage is the longest outage that an open session is documented to survive.
const promisedOutage = 30 * time.Second

// TestSessionsSurviveOutage drops all packets of the caller or of the provider, while SSH sessions and
// PostgreSQL transactions are open between them. OUTAGE_SECONDS changes the length of the outage, and
// go test -artifacts keeps the logs of the nodes.
func TestSessionsSurviveOutage(t *testing.T) {
	testenv.Long(t)
	testenv.NeedRoot(t, "create network namespaces")
	testenv.NeedPrograms(t, "psql")
	t.Parallel() // without a slot, because the cases only wait once they are set up
	outage := time.Duration(envInt(t, "OUTAGE_SECONDS", int(promisedOutage.Seconds()))) * time.Second
	db := startSharedDatabase(t)

	// Goroutines run all cases at once, whatever -parallel is.
	var cases sync.WaitGroup
	for _, path := range []outagePath{pathDirect, pathRelay, pathNATs} {
		for _, victim := range []string{"caller", "provider"} {
			cases.Go(func() {
				t.Run(string(path)+"/"+victim, func(t *testing.T) {
					n := startOutageNetwork(t, path, db)
					n.checkOutage(victim, outage, n.openSessions())
				})
			})
		}
	}
	cases.Wait()
}

// An outagePath is how the caller reaches the provider.
type outagePath string

const (
	pathDirect outagePath = "direct" // both have public addresses
	pathRelay  outagePath = "relay"  // both are behind NATs that allow no direct connection
	pathNATs   outagePath = "nats"   // both are behind NATs, and their connections have left the relay
)

// A sharedDatabase is a PostgreSQL server with the table written. Every host reaches it by its Unix socket.
type sharedDatabase struct{ port, socket string }

func startSharedDatabase(t *testing.T) sharedDatabase {
	t.Helper()
	_, port, _ := net.SplitHostPort(startPostgres(t))
	out, err := psql(port, "-q", "-c", "create table written (test text)", "-c", "show unix_socket_directories").CombinedOutput()
	if err != nil {
		t.Fatalf("psql: %v: %s", err, out)
	}
	return sharedDatabase{port: port, socket: filepath.Join(strings.TrimSpace(string(out)), ".s.PGSQL."+port)}
}

// An outageNetwork has a caller, a provider of SSH and PostgreSQL, and a public third node. That node
// is the relay, and lets the others tell a dead peer from the loss of their own link.
type outageNetwork struct {
	t                       *testing.T
	lab                     *lab
	path                    outagePath
	db                      sharedDatabase
	third, caller, provider *site
	hosts                   map[string]*host  // by node name
	uplinks                 map[string]*host  // by node name: the host or router that has its public address
	ssh                     string            // the command that logs in to the provider's host
	forwards                map[string]string // by service: the port on the caller's host
}

func startOutageNetwork(t *testing.T, path outagePath, db sharedDatabase) *outageNetwork {
	n := &outageNetwork{t: t, lab: newLab(t, 0), path: path, db: db, hosts: map[string]*host{}, uplinks: map[string]*host{}, forwards: map[string]string{}}
	n.lab.public = true
	logs := t.ArtifactDir()
	n.third = n.lab.add().site("third")
	n.caller = n.addHost("caller", "192.168.1").site("caller")
	providerHost := n.addHost("provider", "192.168.2")
	n.provider = providerHost.site("provider")
	all := []*site{n.third, n.caller, n.provider}
	for _, s := range all {
		s.log = filepath.Join(logs, s.name+".log")
	}
	n.ssh = providerHost.startSSH("0.0.0.0")

	n.third.found()
	n.third.start()
	startMembers(n.third, n.provider, n.caller)
	if path != pathDirect {
		n.provider.awaitRelay(n.third)
		n.caller.awaitRelay(n.third)
	}
	await(t, all, "alive==2")

	route := func(service, backend string) {
		n.provider.run("route", "add", service, "--protocol", "tcp", "--backend", backend, "--allow", n.caller.ready["id"])
		n.caller.awaitProviders(service, 1)
	}
	route("ssh", "127.0.0.1:22")
	// Each forward has its own connection to the provider. The second one's stays idle during the outage.
	for _, service := range []string{"postgres", "postgres-idle"} {
		route(service, "unix:"+db.socket)
		address := n.caller.run("forward", "add", service, "--protocol", "tcp", "--listen", "127.0.0.1:0", "--allow", n.provider.ready["id"], "-o", "name")
		_, n.forwards[service], _ = net.SplitHostPort(address)
	}
	return n
}

// addHost adds the host of a node. Unless the path is direct, it is in a subnet behind its own NAT.
func (n *outageNetwork) addHost(name, subnet string) *host {
	if n.path == pathDirect {
		n.uplinks[name] = n.lab.add()
		return n.uplinks[name]
	}
	router := n.addRouter(subnet)
	n.uplinks[name], n.hosts[name] = router.host, router.addHost()
	return n.hosts[name]
}

// addRouter adds a NAT of the kind that the path needs.
func (n *outageNetwork) addRouter(subnet string) *natRouter {
	router := n.lab.addNAT(subnet)
	if n.path == pathRelay {
		router.sh("nft insert rule ip nat post oifname wan0 masquerade fully-random")
	}
	return router
}

// An outageSession is a client that is connected before the outage, and never reconnects.
type outageSession struct {
	name   string
	write  func()       // makes the client, the server or both write during the outage
	finish func() error // blocks until that data has arrived, and uses the session again
}

// openSessions opens all sessions, and returns once those through g2g take the expected path.
func (n *outageNetwork) openSessions() []outageSession {
	tunneled, client := n.openSSH("SSH", n.sshThroughG2G())
	n.awaitPath(func(payload string) error { return client.exchange(payload, payload) })
	sessions := []outageSession{tunneled, n.openSendingTransaction(), n.openReceivingTransaction(), n.openIdleTransaction()}
	if n.path == pathDirect {
		control, _ := n.openSSH("SSH without g2g (the control)", n.ssh+" "+n.uplinks["provider"].ip)
		sessions = append(sessions, control)
	}
	return sessions
}

// sshThroughG2G returns the shell command that logs in to the provider's host through g2g connect.
func (n *outageNetwork) sshThroughG2G() string {
	return n.ssh + " -o 'ProxyCommand=g2g connect -q --dir " + n.caller.dir + " ssh %h' provider"
}

// awaitPath waits until a session's data passes through the relay or bypasses it, as the path requires.
// The function echo sends a payload through the session and back.
func (n *outageNetwork) awaitPath(echo func(payload string) error) {
	n.t.Helper()
	payload := strings.Repeat("x", 32<<10)
	pollUntil(n.t, clitest.Timeout, func() error {
		before := n.third.relayedBytes()
		if err := echo(payload); err != nil {
			n.t.Fatalf("before the outage: %v", err)
		}
		share := float64(n.third.relayedBytes()-before) / float64(2*len(payload))
		via := n.caller.pathTo(n.provider).Via
		// The relay's counter includes some gossip and can lag, so the share is never exactly 0 or 1.
		expected := share < 0.05 && via == ""
		if n.path == pathRelay {
			expected = share > 0.5 && via == n.third.name
		}
		if !expected {
			return fmt.Errorf("%.0f%% of the bytes are relayed, and the relay is %q; want the path %q", 100*share, via, n.path)
		}
		return nil
	})
}

// openSSH starts a session whose server echoes its input. The server also prints what the test writes
// to a FIFO, so it can send while it receives nothing.
func (n *outageNetwork) openSSH(name, login string) (outageSession, console) {
	path := filepath.Join(n.t.TempDir(), "fifo")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		n.t.Fatal(err)
	}
	fifo, err := os.OpenFile(path, os.O_RDWR, 0) // O_WRONLY would block until there is a reader
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { _ = fifo.Close() })
	client := startConsole(n.t, n.caller.command("sh", "-c", "exec "+login+" 'cat "+path+" & exec cat'"))
	fmt.Fprintln(fifo, "logged in")
	if err := client.expect("logged in"); err != nil {
		n.t.Fatalf("%s: %v", name, err)
	}
	return outageSession{
		name: name,
		write: func() {
			fmt.Fprintln(fifo, "from the server")
			fmt.Fprintln(client.in, "from the client")
		},
		finish: func() error {
			// Two processes on the server print these lines, so either can come first.
			if err := client.expectInAnyOrder("from the server", "from the client"); err != nil {
				return err
			}
			return client.exchange("afterwards", "afterwards")
		},
	}, client
}

// begin opens a transaction through a forward, and inserts a row.
func (n *outageNetwork) begin(service string) console {
	n.t.Helper()
	client := startConsole(n.t, n.caller.command("psql", psql(n.forwards[service]).Args[1:]...))
	if err := client.exchange("begin; "+n.insert(), "BEGIN", "INSERT 0 1"); err != nil {
		n.t.Fatalf("begin a transaction: %v", err)
	}
	n.awaitPath(func(payload string) error { return client.exchange("select '"+payload+"';", payload) })
	return client
}

// insert returns the statement that inserts a row with this test's name.
func (n *outageNetwork) insert() string { return "insert into written values ('" + n.t.Name() + "');" }

// commit reads the outstanding replies of a transaction, and commits it.
func commit(client console, replies ...string) error {
	if err := client.expect(replies...); err != nil {
		return err
	}
	return client.exchange("commit;", "COMMIT")
}

// openSendingTransaction opens a transaction that inserts a second row during the outage.
func (n *outageNetwork) openSendingTransaction() outageSession {
	client := n.begin("postgres")
	return outageSession{
		name:   "the transaction that sends a statement",
		write:  func() { fmt.Fprintln(client.in, n.insert()) },
		finish: func() error { return commit(client, "INSERT 0 1") },
	}
}

// openReceivingTransaction opens a transaction that waits for a lock. A local session releases the lock
// during the outage, so the server replies then.
func (n *outageNetwork) openReceivingTransaction() outageSession {
	client := n.begin("postgres")
	holder := startConsole(n.t, psql(n.db.port))
	lock := holder.ask("select pg_backend_pid() from pg_advisory_lock(pg_backend_pid());")
	fmt.Fprintf(client.in, "select 'granted' from pg_advisory_xact_lock(%s);\n", lock)
	pollUntil(n.t, clitest.Timeout, func() error {
		return holder.exchange("select count(*) from pg_locks where objid = "+lock+" and not granted;", "1")
	})
	return outageSession{
		name:   "the transaction that receives a reply",
		write:  func() { holder.ask("select pg_advisory_unlock_all();") },
		finish: func() error { return commit(client, "granted") },
	}
}

// openIdleTransaction opens a transaction that neither sends nor receives during the outage.
func (n *outageNetwork) openIdleTransaction() outageSession {
	client := n.begin("postgres-idle")
	return outageSession{
		name:   "the idle transaction",
		write:  func() {},
		finish: func() error { return commit(client) },
	}
}

// checkOutage cuts off one node, and checks that all sessions resume and that new ones work.
func (n *outageNetwork) checkOutage(victim string, outage time.Duration, sessions []outageSession) {
	// The lab's router drops the packets. If the victim's own host dropped them, TCP would notice an error.
	n.lab.cut(n.uplinks[victim])
	began := time.Now()
	n.t.Logf("the outage began at %s", began.Format(time.TimeOnly))
	for _, s := range sessions {
		s.write()
	}
	cli.Pause(n.t.Context(), outage-time.Since(began))
	n.lab.heal()

	n.finishAll(sessions, began)
	if outage >= promisedOutage {
		n.checkDeclaredDead(victim, began)
	}
	if !n.t.Failed() {
		n.checkNewSessions()
	}
}

// finishAll checks that all sessions continue, and logs when they did.
func (n *outageNetwork) finishAll(sessions []outageSession, began time.Time) {
	var resumed sync.WaitGroup
	for _, s := range sessions {
		resumed.Go(func() {
			if err := s.finish(); err != nil {
				n.t.Errorf("%s did not survive: %v", s.name, err)
				return
			}
			n.t.Logf("%s finished %s later", s.name, time.Since(began).Round(time.Second))
		})
	}
	resumed.Wait()
}

// checkDeclaredDead checks that the other end has marked the victim dead, so that the sessions outlasted a verdict.
func (n *outageNetwork) checkDeclaredDead(victim string, since time.Time) {
	observer := n.caller
	if victim == n.caller.name {
		observer = n.provider
	}
	isVerdict := func(e api.EventView) bool { return e.Name == victim && e.Time.After(since) }
	if !slices.ContainsFunc(observer.events("dead"), isVerdict) {
		n.t.Errorf("the %s did not mark the %s dead during the outage", observer.name, victim)
	}
}

// checkNewSessions logs in again, and counts the committed rows on a new connection through each forward.
func (n *outageNetwork) checkNewSessions() {
	output := func(program string, args ...string) (line string) {
		pollUntil(n.t, clitest.Timeout, func() error {
			out, err := n.caller.command(program, args...).CombinedOutput()
			if err != nil {
				return fmt.Errorf("a new session failed: %w: %s", err, out)
			}
			line = strings.TrimSpace(string(out))
			return nil
		})
		return line
	}
	if got := output("sh", "-c", n.sshThroughG2G()+" echo logged in"); got != "logged in" {
		n.t.Errorf("a new SSH session printed %q, want %q", got, "logged in")
	}
	const rows = "4" // one from each transaction before the outage, and one during it
	for service, port := range n.forwards {
		count := psql(port, "-c", "select count(*) from written where test = '"+n.t.Name()+"'")
		if got := output("psql", count.Args[1:]...); got != rows {
			n.t.Errorf("a new connection to %s counts %s rows, want %s", service, got, rows)
		}
	}
}

// exchange sends a line, and returns an error unless the client prints the wanted lines.
func (c console) exchange(line string, want ...string) error {
	fmt.Fprintln(c.in, line) // if the client has exited, its output says why
	return c.expect(want...)
}

// expect returns an error unless the client's next lines are the wanted ones.
func (c console) expect(want ...string) error {
	for _, next := range want {
		line, err := c.out.ReadString('\n')
		if line = strings.TrimSpace(line); err != nil || line != next {
			return errors.Join(fmt.Errorf("the client printed %.200q, want %.200q", line, next), err)
		}
	}
	return nil
}

// expectInAnyOrder returns an error unless the client's next lines are the wanted ones, each of them once.
func (c console) expectInAnyOrder(want ...string) error {
	missing := slices.Clone(want)
	for len(missing) > 0 {
		line, err := c.out.ReadString('\n')
		line = strings.TrimSpace(line)
		i := slices.Index(missing, line)
		if err != nil || i < 0 {
			return errors.Join(fmt.Errorf("the client printed %.200q, want one of %.200q", line, missing), err)
		}
		missing = slices.Delete(missing, i, i+1)
	}
	return nil
}
