package e2e

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A shopRule is a route on every replica, and the matching forward on the caller.
type shopRule struct{ service, protocol, balance string }

// Version 0.5 has only the first set of rules.
var (
	perServiceRules  = []shopRule{{"shop.Calls", "grpc", "call"}, {"shop.Whole", "grpc", "connection"}, {"shop", "tcp", ""}}
	applicationRules = []shopRule{{"shop-calls", "grpc-app", "call"}, {"shop-whole", "grpc-app", "connection"}}
)

// table returns the rule as a table of g2g.toml.
func (r shopRule) table(kind, addressKey, address string) string {
	text := fmt.Sprintf("[[%s]]\nservice = %q\nprotocol = %q\nallow = [\"*\"]\n%s = %q\n", kind, r.service, r.protocol, addressKey, address)
	if r.balance != "" {
		text += fmt.Sprintf("balance = %q\n", r.balance)
	}
	return text
}

// A shopReplica is a provider and its backend.
type shopReplica struct {
	*site
	backend *shop
}

// A shopNetwork is a caller and three replicas.
type shopNetwork struct {
	t        *testing.T
	caller   *site
	replicas []shopReplica
	rules    []shopRule
}

// startShopNetwork starts the caller and the replicas, and returns once the caller knows all providers.
func startShopNetwork(t *testing.T, caller *site, rules []shopRule) *shopNetwork {
	n := &shopNetwork{t: t, caller: caller, rules: rules}
	caller.found()
	for _, rule := range rules {
		caller.configure(rule.table("forward", "listen", "127.0.0.1:0"))
	}
	caller.start()
	for i := range 3 {
		r := shopReplica{newSite(t, fmt.Sprint("shop-", i+1)), startShop(t)}
		r.env = []string{noSyncVariable + "=1"}
		r.join(caller)
		for _, rule := range rules {
			socket := r.backend.grpcSocket
			if rule.protocol == "tcp" {
				socket = r.backend.tcpSocket
			}
			r.configure(rule.table("route", "backend", "unix:"+socket))
		}
		r.start()
		n.replicas = append(n.replicas, r)
	}
	n.awaitProviders(3)
	return n
}

func (n *shopNetwork) awaitProviders(count int) {
	n.t.Helper()
	for _, rule := range n.rules {
		n.caller.awaitProviders(rule.service, count)
	}
}

// client returns a gRPC client with its own connection to a rule's forward.
func (n *shopNetwork) client(name string, rule shopRule) shopClient {
	c := shopClient{name: name, conn: dialGRPC(n.t, n.caller.forwards(rule.service)), service: rule.service}
	if rule.protocol == "grpc-app" {
		c.service = "shop.Cart"
	}
	return c
}

// converser returns a function that holds a conversation through a rule's forward.
func (n *shopNetwork) converser(name string, rule shopRule) func(conversation) error {
	if rule.protocol != "tcp" {
		return n.client(name, rule).converse
	}
	address := n.caller.forwards(rule.service)
	return func(talk conversation) error { return converseOverTCP(name, address, talk) }
}

// jobs returns every kind of work for every rule, by the name of its client.
func (n *shopNetwork) jobs() map[string]func() error {
	jobs := map[string]func() error{}
	for _, rule := range n.rules {
		converse := n.converser(rule.service+" session", rule)
		jobs[rule.service+" session"] = func() error {
			return converse(func(exchange func() error) error { return paced(func(int32) error { return exchange() }) })
		}
		if rule.protocol == "tcp" {
			continue
		}
		unary, watcher := n.client(rule.service+" unary", rule), n.client(rule.service+" watch", rule)
		uploader := n.client(rule.service+" upload", rule)
		jobs[unary.name] = func() error { return unary.call("Get") }
		jobs[watcher.name] = watcher.watch
		jobs[uploader.name] = uploader.upload
		if rule.balance == "call" { // in connection mode, the nodes retry nothing
			bulk := n.client(rule.service+" bulk", rule)
			jobs[bulk.name] = bulk.uploadInBulk
		}
	}
	return jobs
}

// A shopLoad repeats each job until it is stopped. Every failure fails the test.
type shopLoad struct {
	clients []string
	step    atomic.Value // what the test is doing, for the report of a failure
	done    atomic.Int64
	stop    func()
}

func (n *shopNetwork) startLoad() *shopLoad {
	jobs := n.jobs()
	l := &shopLoad{clients: slices.Sorted(maps.Keys(jobs))}
	l.step.Store("starting")
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	l.stop = func() {
		cancel()
		all.Wait()
	}
	n.t.Cleanup(l.stop)
	for name, job := range jobs {
		all.Go(func() {
			ticks := time.NewTicker(20 * time.Millisecond)
			defer ticks.Stop()
			for ; ctx.Err() == nil; <-ticks.C {
				if err := job(); err != nil {
					n.t.Errorf("%s failed while %s: %v", name, l.step.Load(), err)
				}
				l.done.Add(1)
			}
		})
	}
	return l
}

// concentrate drains the other replicas, and returns once every client has reached r. The returned function undoes the drains.
// Without this step, the balancer might leave r idle, and draining it would prove nothing.
func (n *shopNetwork) concentrate(r shopReplica, load *shopLoad) (undo func()) {
	n.t.Helper()
	load.step.Store("moving the load to " + r.name)
	others := slices.DeleteFunc(slices.Clone(n.replicas), func(other shopReplica) bool { return other == r })
	for _, other := range others {
		other.run("route", "drain", "--all", "--timeout", "0")
	}
	r.backend.takeClients()
	missing := slices.Clone(load.clients)
	pollUntil(n.t, clitest.Timeout, func() error {
		seen := r.backend.takeClients()
		missing = slices.DeleteFunc(missing, func(client string) bool { return seen[client] })
		if len(missing) > 0 {
			return fmt.Errorf("%q have not reached %s", missing, r.name)
		}
		return nil
	})
	return func() {
		load.step.Store("undoing the drains of all but " + r.name)
		for _, other := range others {
			other.run("route", "drain", "--all", "--undo")
		}
		n.awaitProviders(3) // as the guide says to do before the next drain
	}
}

// holdSessions opens a session through each forward. The returned function checks that they still work, and ends them.
func (n *shopNetwork) holdSessions() (release func()) {
	var opened, ended sync.WaitGroup
	released, cancel := context.WithCancel(n.t.Context())
	for _, rule := range n.rules {
		converse := n.converser("held", rule)
		opened.Add(1)
		markOpened := sync.OnceFunc(opened.Done)
		ended.Go(func() {
			defer markOpened()
			err := converse(func(exchange func() error) error {
				if err := exchange(); err != nil {
					return err
				}
				markOpened()
				<-released.Done()
				return exchange()
			})
			if err != nil {
				n.t.Errorf("the held session of %s failed: %v", rule.service, err)
			}
		})
	}
	n.t.Cleanup(ended.Wait)
	opened.Wait()
	return func() {
		cancel()
		ended.Wait()
	}
}

// follow runs the block of a page that contains text, as printed, and returns its output. The node's log replaces the
// journal.
func (s *site) follow(t *testing.T, page, text string) string {
	t.Helper()
	c := s.command("sh", "-ec", "journalctl() { cat \"$LOG\"; }\n"+recipes(t, page, text)[0])
	c.Env = append(c.Env, "G2G_DIR="+s.dir, "LOG="+s.log)
	return outputOf(t, c)
}

// checkTimeout checks that a drain of r exits with status 6, because sessions are open.
func checkTimeout(r shopReplica) {
	r.t.Helper()
	c := r.command("g2g", "route", "drain", "--dir", r.dir, "--all", "--timeout", "500ms")
	out, _ := c.CombinedOutput()
	if got := c.ProcessState.ExitCode(); got != 6 {
		r.t.Errorf("with open sessions, g2g route drain exited with status %d, want 6: %s", got, out)
	}
}

// maintain follows the guide: it drains r, restarts its backend and node, and puts it back. The backend stops abruptly, so
// any work that the drain has not waited for fails.
func (n *shopNetwork) maintain(r shopReplica, load *shopLoad) {
	n.t.Helper()
	load.step.Store("draining " + r.name)
	r.follow(n.t, "docs/operations.md", "route drain --all --timeout")
	r.backend.takeClients()

	load.step.Store("restarting " + r.name)
	r.backend.stop()
	r.stop()
	r.backend.start()
	r.start()
	await(n.t, []*site{n.caller}, "peer:"+r.name+"=alive")
	var routes []struct{ Drain bool }
	r.decode(&routes, "route", "list")
	if len(routes) != len(n.rules) || slices.Contains(routes, struct{ Drain bool }{false}) {
		n.t.Errorf("after a restart, %s has the routes %+v, want %d that drain", r.name, routes, len(n.rules))
	}
	if clients := r.backend.takeClients(); len(clients) > 0 {
		n.t.Errorf("the drained %s has served %v", r.name, clients)
	}

	load.step.Store("putting back " + r.name)
	r.follow(n.t, "docs/operations.md", "--undo")
	n.awaitProviders(3)
}

// The steps for maintenance in docs/operations.md fail no call and cut no session, with any protocol and balancing mode.
// Each of three replicas is drained and restarted under load, while it has the sessions of every client.
func TestMaintenanceFailsNoCall(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	testenv.NeedPrograms(t, "sh")
	n := startShopNetwork(t, newSite(t, "laptop"), slices.Concat(perServiceRules, applicationRules))
	load := n.startLoad()
	for i, r := range n.replicas {
		undo := n.concentrate(r, load)
		if i > 0 {
			undo()
		} else {
			release := n.holdSessions()
			undo()
			load.step.Store("draining " + r.name + " with a short timeout")
			checkTimeout(r)
			release()
		}
		n.maintain(r, load)
	}
	n.concentrate(n.replicas[0], load) // a restarted replica can take all of the load
	load.stop()
	t.Logf("%d clients made %d calls and sessions", len(load.clients), load.done.Load())
}
