package e2e

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// primaryForward is where the guide's forwards to the primary listen.
const primaryForward = "127.0.0.1:16379"

// After a promotion, no write reaches the old primary: not from a client that stayed up, one that was down meanwhile, one on
// the old primary's own host, or one with an open session.
func TestDatabaseGuidePromotion(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	needShells(t, "redis-cli", "redis-server")
	g := newDatabaseGuide(t, "A primary and a standby", "db-1", "db-2", "web", "web-2")
	db1, db2, web, web2 := g.machines["db-1"], g.machines["db-2"], g.machines["web"], g.machines["web-2"]

	g.follow("db-1 database primary")
	g.follow("redis-server")
	for _, db := range []databaseMachine{db1, db2} {
		db.awaitOutput("redis-cli config set repl-diskless-sync-delay 0", "OK") // saves 5 s for each new standby
	}
	becomeStandby := g.follow("replicaof 127.0.0.1")
	addClient := g.follow("set greeting")
	web2.run(addClient.commands)
	db2.awaitOutput("redis-cli get greeting", "hello")

	db1.crash()
	web2.node.kill()
	promotion := []guideStep{g.follow("db-1 database\n"), g.follow("replicaof no one"), g.follow("db-2 database primary")}

	// The worst order: the old primary accepts writes, and clients are trying, before the nodes with outdated roles start.
	db1.run("redis-server redis.conf >redis.log 2>&1 &")
	db1.awaitOutput("redis-cli set diverged yes", "OK")
	stopWriting := keepWriting(t, db1, db2, web, web2)
	db1.node.start()
	web2.node.start()
	g.awaitMembers()

	// From here on, each client must get at least ten writes through to the new primary.
	const counters = "from-db-1 from-db-2 from-web from-web-2"
	db2.run("redis-cli del " + counters)
	checkOldPrimary := func() {
		if keys := strings.Fields(db1.run("redis-cli keys 'from-*'")); len(keys) > 0 {
			t.Fatalf("the old primary got the writes %v", keys)
		}
	}
	pollUntil(t, clitest.Timeout, func() error {
		checkOldPrimary()
		return db2.prints("redis-cli mget "+counters, `(\d{2,}\n){3}\d{2,}`)
	})
	stopWriting()
	checkOldPrimary()

	db1.run(becomeStandby.commands)
	db1.awaitOutput("redis-cli exists from-web", "1")

	// Switch back while the primary runs. The first step alone must end its sessions.
	sessions := map[string]net.Conn{"web": web.openSession(), "db-2": db2.openSession()}
	g.run(promotion[0].withServersSwapped())
	for name, session := range sessions {
		if _, err := session.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
			t.Fatalf("the session of %s outlasts the primary's role: %v", name, err)
		}
	}
	g.run(promotion[1].withServersSwapped())
	g.run(promotion[2].withServersSwapped())
	web.awaitOutput("redis-cli -p 16379 set greeting again", "OK")
	db1.awaitOutput("redis-cli get greeting", "again")
	db2.awaitOutput("redis-cli get greeting", "hello")
}

// Three etcd servers, one of them behind NAT, form a cluster at their member addresses. A fourth joins it, and no command
// changes the rules of the first three.
func TestDatabaseGuideEtcd(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	needShells(t, "etcd", "etcdctl", "jq")
	g := newDatabaseGuide(t, "Run etcd", "db-1", "db-2")
	g.join("db-3", g.lab.addNAT("192.168.1").addHost(), "--role", "database")
	g.join("db-4", g.addHost())
	g.awaitMembers()
	db1 := g.machines["db-1"]
	db1.run("export ETCD_STRICT_RECONFIG_CHECK=false") // or it refuses a new member for its first 5 s

	addRules := g.follow("members:2380")
	g.follow("etcd --name")
	g.await(g.next("put greeting"))

	g.follow("roles set db-4")
	addRules.hosts = []string{"db-4"}
	g.run(addRules)
	db1.awaitOutput(g.next("member add").commands, `Member +\w+ added to cluster +\w+`)
	g.follow("--initial-cluster-state existing")

	for _, name := range []string{"db-1", "db-2", "db-3", "db-4"} {
		g.machines[name].awaitOutput("etcdctl get greeting", "hello")
	}
}

// Sentinel replaces a primary whose machine has failed, and a client on a fourth machine writes to the new one.
func TestDatabaseGuideSentinel(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	needShells(t, "head", "jq", "redis-cli", "redis-server")
	g := newDatabaseGuide(t, "Run Redis with Sentinel", "db-1", "db-2", "db-3", "web")
	db1, replicas := g.machines["db-1"], []databaseMachine{g.machines["db-2"], g.machines["db-3"]}
	const redis, sentinel = `redis-cli -h "$address" `, `redis-cli -h "$address" -p 26379 sentinel `

	g.follow("g2g route add")
	g.follow("redis-server redis.conf")
	db1.awaitOutput(redis+"info replication", "connected_slaves:2") // or Sentinel finds them only 10 s later
	g.follow("--sentinel")
	g.follow("members:26379")
	write := g.next("set greeting")
	g.await(write)

	// Remove the key, so that only a write after the failover can bring it back.
	for _, db := range replicas {
		db.awaitOutput(redis+"get greeting", "hello")
	}
	db1.run(redis + "del greeting")
	for _, db := range replicas {
		db.awaitOutput(redis+"exists greeting", "0")
		db.awaitOutput(sentinel+"master main", "num-slaves\n2\nnum-other-sentinels\n2")
	}

	for _, db := range replicas {
		db.awaitOutput(sentinel+"set main down-after-milliseconds 3000", "OK") // saves 2 s
	}
	db1.crash()
	g.await(write)
	for _, db := range replicas { // one is the new primary, and the other must follow it
		db.awaitOutput(redis+"get greeting", "hello")
	}
}

// A databaseGuide follows one section of docs/databases.md in a lab.
type databaseGuide struct {
	t        *testing.T
	lab      *lab
	homes    string // holds the home directory of each machine
	machines map[string]databaseMachine
	steps    []guideStep // those that remain, in the page's order
}

// A guideStep is a block of commands, with the hosts and the output that the page gives for it.
type guideStep struct {
	hosts            []string
	commands, output string
}

// withServersSwapped returns the step with db-1 and db-2 in each other's place.
func (s guideStep) withServersSwapped() guideStep {
	swap := strings.NewReplacer("db-1", "db-2", "db-2", "db-1").Replace
	s.hosts = strings.Fields(swap(strings.Join(s.hosts, " ")))
	s.commands = swap(s.commands)
	return s
}

var (
	// finalHostList matches the end of a paragraph such as "On `a`, `b` and `c`:".
	finalHostList = regexp.MustCompile("\\b[Oo]n((?:(?:,|\\sand)?\\s`[\\w-]+`)+):\\s*$")
	quotedHost    = regexp.MustCompile("`([\\w-]+)`")
)

// databaseSteps returns the steps of the guide's section with the given heading.
func databaseSteps(t *testing.T, heading string) (steps []guideStep) {
	t.Helper()
	_, section, _ := strings.Cut(readRepoFile(t, "docs/databases.md"), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")

	starts := tutorialStep.FindAllStringIndex(section, -1)
	for i, block := range tutorialStep.FindAllStringSubmatch(section, -1) {
		step := guideStep{commands: block[1], output: strings.TrimSpace(block[2])}
		for _, m := range quotedHost.FindAllStringSubmatch(finalHostList.FindString(section[:starts[i][0]]), -1) {
			step.hosts = append(step.hosts, m[1])
		}
		if len(step.hosts) == 0 {
			t.Fatalf("the paragraph before this block does not end with its hosts:\n%s", step.commands)
		}
		steps = append(steps, step)
	}
	return steps
}

// newDatabaseGuide starts vm and the members, with the roles that the guide assumes. The test fails unless it takes every step
// of the section.
func newDatabaseGuide(t *testing.T, heading string, members ...string) *databaseGuide {
	t.Helper()
	g := &databaseGuide{
		t:        t,
		lab:      newLab(t, 0),
		homes:    t.TempDir(),
		machines: map[string]databaseMachine{},
		steps:    databaseSteps(t, heading),
	}

	vm := g.addMachine("vm", g.addHost())
	vm.found()
	vm.start()
	for _, name := range members {
		role := "app"
		if strings.HasPrefix(name, "db-") {
			role = "database"
		}
		g.join(name, g.addHost(), "--role", role)
	}
	g.awaitMembers()

	t.Cleanup(func() {
		if t.Failed() {
			logDatabaseServers(t, g.homes)
		} else if len(g.steps) > 0 {
			t.Errorf("the test does not run this block:\n%s", g.steps[0].commands)
		}
	})
	return g
}

// addHost adds a host that every other can reach.
func (g *databaseGuide) addHost() *host {
	g.t.Helper()
	h := g.lab.add()
	h.withoutDNS()
	return h
}

// addMachine opens a shell on the host, and returns its node, which is not yet a member.
func (g *databaseGuide) addMachine(name string, h *host) *site {
	g.t.Helper()
	g.machines[name] = databaseMachine{h.openShell(g.homes, name), h}
	return g.machines[name].node
}

// join adds a machine on the host, and starts its node with a token from vm.
func (g *databaseGuide) join(name string, h *host, nominateFlags ...string) {
	g.t.Helper()
	vm := g.machines["vm"]
	g.addMachine(name, h).joinAt(vm.node, net.JoinHostPort(vm.host.ip, "7402"), nominateFlags...)
}

// logDatabaseServers logs the end of each log that the guide's servers have written.
func logDatabaseServers(t *testing.T, homes string) {
	logs, _ := filepath.Glob(filepath.Join(homes, "*", "*.log"))
	for _, name := range logs {
		if text, err := os.ReadFile(name); err == nil && filepath.Base(name) != "g2g.log" {
			t.Logf("end of %s:\n%s", name, text[max(0, len(text)-3000):])
		}
	}
}

// awaitMembers blocks until all nodes list each other as alive.
func (g *databaseGuide) awaitMembers() {
	g.t.Helper()
	var nodes []*site
	for _, m := range g.machines {
		nodes = append(nodes, m.node)
	}
	await(g.t, nodes, fmt.Sprintf("alive==%d", len(nodes)-1))
}

// next removes and returns the next step, which must contain text.
func (g *databaseGuide) next(text string) guideStep {
	g.t.Helper()
	if len(g.steps) == 0 || !strings.Contains(g.steps[0].commands, text) {
		g.t.Fatalf("the guide's next block lacks %q; the remaining ones are %q", text, g.steps)
	}
	step := g.steps[0]
	g.steps = g.steps[1:]
	return step
}

// follow runs and returns the next step, which must contain text.
func (g *databaseGuide) follow(text string) guideStep {
	g.t.Helper()
	step := g.next(text)
	g.run(step)
	return step
}

// run runs a step once on each of its hosts.
func (g *databaseGuide) run(step guideStep) {
	g.t.Helper()
	for _, name := range step.hosts {
		output := g.machines[name].run(step.commands + `[ $? = 0 ]`) // the shell's -e ignores a failure before &&
		g.t.Logf("on %s:\n%s%s", name, step.commands, output)
		if !strings.HasSuffix(strings.TrimSpace(output), step.output) {
			g.t.Fatalf("the output does not end with %q", step.output)
		}
	}
}

// await repeats a step on each of its hosts until it prints what the page shows.
func (g *databaseGuide) await(step guideStep) {
	g.t.Helper()
	for _, name := range step.hosts {
		g.machines[name].awaitOutput(step.commands, regexp.QuoteMeta(step.output))
	}
}

// A databaseMachine is a host with a node, and a shell whose background jobs are its servers.
type databaseMachine struct {
	hostShell
	host *host
}

// crash kills the machine's node and servers.
func (m databaseMachine) crash() {
	m.t.Helper()
	m.node.kill()
	m.run("kill -KILL $(jobs -p); wait")
}

// prints runs commands, which may fail, and returns an error unless pattern matches whole lines of their output.
func (m databaseMachine) prints(commands, pattern string) error {
	m.t.Helper()
	output := m.run("{ " + commands + "\n} || true")
	if !regexp.MustCompile(`(?m)^` + pattern + `\r?$`).MatchString(output) {
		return fmt.Errorf("on %s, %s printed %q, want %q", m.node.name, commands, output, pattern)
	}
	return nil
}

// awaitOutput repeats commands until they print pattern. The deadline allows for Sentinel to repeat an election.
func (m databaseMachine) awaitOutput(commands, pattern string) {
	m.t.Helper()
	pollUntil(m.t, 2*clitest.Timeout, func() error { return m.prints(commands, pattern) })
}

// write connects to the machine's forward and increments the key from-NAME. The connection stays open until ctx ends.
func (m databaseMachine) write(ctx context.Context) (net.Conn, error) {
	conn, err := dialOn(m.host)(ctx, "tcp", primaryForward)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(clitest.Timeout))

	if _, err := io.WriteString(conn, "incr from-"+m.node.name+"\r\n"); err != nil {
		return nil, err
	}
	_, err = bufio.NewReader(conn).ReadString('\n')
	return conn, err
}

// openSession returns an idle connection to the primary, which lasts until the test ends.
func (m databaseMachine) openSession() net.Conn {
	m.t.Helper()
	conn, err := m.write(m.t.Context())
	if err != nil {
		m.t.Fatalf("open a session on %s: %v", m.node.name, err)
	}
	return conn
}

// keepWriting writes from each machine, on a new connection every time, until stop is called or the test ends.
func keepWriting(t *testing.T, machines ...databaseMachine) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	for _, m := range machines {
		writers.Go(func() {
			ticker := time.NewTicker(time.Millisecond)
			defer ticker.Stop()
			for ; ctx.Err() == nil; <-ticker.C {
				attempt, end := context.WithCancel(ctx)
				if _, err := m.write(attempt); err == nil {
					ticker.Reset(50 * time.Millisecond) // only the first write has to race with the node's start
				}
				end()
			}
		})
	}

	stop = func() {
		cancel()
		writers.Wait()
	}
	t.Cleanup(stop)
	return stop
}
