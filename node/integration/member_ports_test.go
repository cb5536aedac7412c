package integration

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/memnet"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

const (
	clusterPort = 7000
	clusterRole = "db"

	// The identities with these seeds have the same member address.
	olderSeed, twinSeed = 2028, 2759

	reachableWithin = 5 * time.Second
)

// A cluster is a network whose nodes each have a loopback interface of their own.
type cluster struct {
	*testNetwork
	founder   *testNode
	nodes     []*testNode
	loopbacks map[*testNode]*memnet.Network
	common    []func(*testNode)
	queries   queryCounter
}

// runCluster runs f on a cluster that has only its founder. Every node gets the changes in common.
func runCluster(t *testing.T, f func(c *cluster), common ...func(*testNode)) {
	t.Helper()
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		c := &cluster{testNetwork: nw, loopbacks: map[*testNode]*memnet.Network{}}
		c.common = slices.Concat(common, []func(*testNode){c.withLoopback, c.countQueries})
		c.founder = nw.startFounder(c.common...)
		c.nodes = []*testNode{c.founder}
		defer func() {
			for _, tn := range c.nodes {
				tn.kill()
			}
		}()
		f(c)
	})
}

func (c *cluster) withLoopback(tn *testNode) {
	loopback := memnet.New(nil)
	c.loopbacks[tn] = loopback
	bind, dial := tn.bind, tn.dial
	tn.bind = func(address string) (net.Listener, error) {
		if strings.HasPrefix(address, "127.") {
			return loopback.Host(hostPart(address)).Listen(address)
		}
		return bind(address)
	}
	tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
		if strings.HasPrefix(address, "127.") {
			return loopback.Host("127.0.0.1").Dial(ctx, address)
		}
		return dial(ctx, address)
	}
}

// A queryCounter is a source of randomness that counts the IDs drawn from it, one for each query or lookup.
type queryCounter struct{ atomic.Int64 }

func (q *queryCounter) Read(b []byte) (int, error) {
	if len(b) == len(engine.ID{}) {
		q.Add(1)
	}
	return rand.Read(b)
}

func (c *cluster) countQueries(tn *testNode) {
	tn.editOptions = func(o *instance.Options) { o.Random = &c.queries }
}

// expectNoQueries advances time, and checks that no node starts a query meanwhile.
func (c *cluster) expectNoQueries(period time.Duration) {
	c.t.Helper()
	before := c.queries.Load()
	c.advance(period)
	if during := c.queries.Load() - before; before == 0 || during > 0 {
		c.t.Errorf("got %d queries at first and %d while idle, want some and none", before, during)
	}
}

// serving gives a node a route to a server that answers each line with the node's name.
func (c *cluster) serving(tn *testNode) {
	backend := fmt.Sprint("127.0.0.1:", clusterPort)
	tn.cfg.Routes = []config.Rule{{Service: "peer", Protocol: config.ProtocolTCP, Address: backend, Allow: config.Allow("*")}}

	l := testutil.Must(tn.bind(backend))
	c.t.Cleanup(func() { _ = l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go func() {
				defer conn.Close()
				for lines := bufio.NewScanner(conn); lines.Scan(); {
					fmt.Fprintln(conn, tn.name)
				}
			}()
		}
	}()
}

// calling gives a node a forward to the members with clusterRole.
func calling(tn *testNode) {
	tn.cfg.Forwards = []config.Rule{{
		Service: "peer", Protocol: config.ProtocolTCP, Address: fmt.Sprint("members:", clusterPort), Allow: config.Allow("role:" + clusterRole),
		Local: true,
	}}
}

// withSeed gives a node the identity with a small seed.
func withSeed(seed uint16) func(*testNode) {
	return func(tn *testNode) {
		identity := testutil.IdentityFromSeed(binary.BigEndian.AppendUint16(make([]byte, 30), seed))
		testutil.NoError(tn.nw.t, os.WriteFile(filepath.Join(tn.dir, store.IdentityFile), testutil.Must(identity.MarshalPEM()), 0o600))
	}
}

// joinWith joins a node with a token, through the founder.
func (c *cluster) joinWith(token pki.Token, changes ...func(*testNode)) *testNode {
	c.t.Helper()
	tn, err := c.joinWithToken(len(c.nodes), token.Reveal(), c.founder, slices.Concat(c.common, changes)...)
	c.nodes = append(c.nodes, tn)
	testutil.NoError(c.t, err)
	return tn
}

// join joins a server without a role.
func (c *cluster) join(changes ...func(*testNode)) *testNode {
	c.t.Helper()
	return c.joinWith(c.founder.newToken(node.NominateRequest{}), changes...)
}

// joinHolder joins a server that has clusterRole and a route.
func (c *cluster) joinHolder(changes ...func(*testNode)) *testNode {
	c.t.Helper()
	return c.joinWith(c.founder.newToken(node.NominateRequest{Roles: roleSet(clusterRole)}), append(changes, c.serving)...)
}

// dialAddress connects a program on a node's host to the address of a member.
func (c *cluster) dialAddress(from *testNode, to pki.ID) (net.Conn, error) {
	return c.loopbacks[from].Host("127.0.0.1").Dial(c.t.Context(), netip.AddrPortFrom(sockets.MemberAddress(to), clusterPort).String())
}

// askName returns the name of the node whose server is at the other end of conn.
func askName(conn net.Conn) (string, error) {
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := io.WriteString(conn, "\n"); err != nil {
		return "", err
	}
	line, err := bufio.NewReader(conn).ReadString('\n')
	return strings.TrimSpace(line), err
}

// nameAt returns the name of the node to which the address of a member leads, or "".
func (c *cluster) nameAt(from *testNode, to pki.ID) string {
	conn, err := c.dialAddress(from, to)
	if err != nil {
		return ""
	}
	defer conn.Close()
	name, _ := askName(conn)
	return name
}

// awaitReach waits until the address of a member leads to it, and fails if it leads to another before.
func (c *cluster) awaitReach(limit time.Duration, from, to *testNode) {
	c.t.Helper()
	took := c.waitFor(limit, from.name+" reaches "+to.name, func() bool {
		name := c.nameAt(from, to.ID())
		if name != "" && name != to.name {
			c.t.Fatalf("on %s, the address of %s leads to %s", from.name, to.name, name)
		}
		return name != ""
	})
	if took > limit {
		c.t.Errorf("%s reached %s after %s, want at most %s", from.name, to.name, took, limit)
	}
}

// expectNobody checks for some seconds that the address of a member leads nowhere.
func (c *cluster) expectNobody(when string, from *testNode, to pki.ID) {
	c.t.Helper()
	for end := time.Now().Add(3 * time.Second); time.Now().Before(end); c.advance(10 * time.Millisecond) {
		if name := c.nameAt(from, to); name != "" {
			c.t.Fatalf("%s, the address leads from %s to %s", when, from.name, name)
		}
	}
}

// openSession returns a working connection to a member.
func (c *cluster) openSession(from, to *testNode) net.Conn {
	c.t.Helper()
	c.awaitReach(reachableWithin, from, to)
	conn := testutil.Must(c.dialAddress(from, to.ID()))
	c.t.Cleanup(func() { _ = conn.Close() })
	c.expectAnswer("at first", conn, to)
	return conn
}

func (c *cluster) expectAnswer(when string, session net.Conn, from *testNode) {
	c.t.Helper()
	if name, err := askName(session); name != from.name {
		c.t.Errorf("%s, the session answers %q and %v, want %s", when, name, err, from.name)
	}
}

// expectClosed checks that an idle session ends within a second.
func (c *cluster) expectClosed(when string, session net.Conn) {
	c.t.Helper()
	_ = session.SetDeadline(time.Now().Add(time.Second))
	if _, err := session.Read(make([]byte, 1)); os.IsTimeout(err) {
		c.t.Errorf("%s, the session is still open", when)
	}
}

// expectNoListener checks that a node has released the address of a member.
func (c *cluster) expectNoListener(when string, from *testNode, to pki.ID) {
	c.t.Helper()
	if conn, err := c.dialAddress(from, to); !errors.Is(err, syscall.ECONNREFUSED) {
		c.t.Errorf("%s, a connection to the address got %v, want it refused", when, err)
		_ = conn.Close()
	}
}

// testForward tests the forward of a node, as g2g why does.
func (tn *testNode) testForward() []health.Check {
	_, forwards, err := tn.parts.Services.Check(tn.nw.t.Context(), "peer")
	testutil.NoError(tn.nw.t, err)
	return *forwards[0].Checks
}

// knownFailures returns the checks that a node's status has for its forward.
func (tn *testNode) knownFailures() []health.Check {
	if checks := tn.adminSnapshot().Forwards[0].Checks; checks != nil {
		return *checks
	}
	return nil
}

// expectChecks compares checks with a list such as "n1 unreachable, n2 ok".
func (c *cluster) expectChecks(when string, checks []health.Check, want string) {
	c.t.Helper()
	var got []string
	for _, check := range checks {
		outcome := strings.TrimSuffix(string(check.Cause)+"/"+string(check.Reason), "/")
		if outcome == "" {
			outcome = "ok"
		}
		got = append(got, check.Name+" "+outcome)
	}
	if strings.Join(got, ", ") != want {
		c.t.Errorf("%s: got the checks %q, want %q\n%v", when, got, want, checks)
	}
}

func TestEachAddressLeadsToItsMember(t *testing.T) {
	runCluster(t, func(c *cluster) {
		a, b := c.joinHolder(calling), c.joinHolder(calling)
		outsider := c.join(c.serving, calling)
		client := c.joinWith(c.founder.newToken(node.NominateRequest{Mode: pki.Client}), calling)
		for _, from := range []*testNode{a, b, outsider, client} {
			c.awaitReach(reachableWithin, from, a)
			c.awaitReach(reachableWithin, from, b)
			c.expectNoListener("without the role", from, outsider.ID())
		}

		// Without the option local, the node leaves its own address to its server.
		session := c.openSession(a, b)
		a.cfg.Forwards = slices.Clone(a.cfg.Forwards)
		a.cfg.Forwards[0].Local = false
		a.cfg.Forwards[0].Allow = config.Allow("role:"+clusterRole, outsider.ID().String())
		a.reload(a.cfg)
		c.awaitReach(reachableWithin, a, outsider)
		c.expectAnswer("after a reload", session, b)
		c.expectNoListener("without local", a, a.ID())

		// No other member replaces one that is down.
		id := b.ID()
		b.kill()
		c.expectNobody("while the member is dead", a, id)
		b.start()
		c.awaitReach(rejoinTimeout, a, b)

		a.cfg.Forwards = nil
		a.reload(a.cfg)
		c.expectNoListener("without the forward", a, id)
	})
}

func TestLossOfAccessEndsTheUseOfAnAddress(t *testing.T) {
	parallel(t)
	for name, remove := range map[string]func(c *cluster, caller, holder *testNode){
		"role":     func(c *cluster, _, holder *testNode) { c.founder.assignRoles(holder.ID()) },
		"eviction": func(c *cluster, caller, holder *testNode) { c.founder.evictAndWait(holder, caller) },
		"eviction of a listed ID": func(c *cluster, caller, holder *testNode) {
			caller.allowOnly(holder.ID().String())
			c.founder.evictAndWait(holder, caller)
		},
		"list": func(_ *cluster, caller, _ *testNode) { caller.allowOnly("role:other") },
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, func(c *cluster) {
				caller, holder := c.join(calling), c.joinHolder()
				session := c.openSession(caller, holder)
				remove(c, caller, holder)
				c.expectClosed("after the removal", session)
				c.advance(time.Second)
				c.expectNoListener("after the removal", caller, holder.ID())
			})
		})
	}
}

// allowOnly reloads a node with another allow list for its forward.
func (tn *testNode) allowOnly(entries ...string) {
	tn.cfg.Forwards = slices.Clone(tn.cfg.Forwards)
	tn.cfg.Forwards[0].Allow = config.Allow(entries...)
	tn.reload(tn.cfg)
}

func TestSharedAddressLeadsToNobody(t *testing.T) {
	runCluster(t, func(c *cluster) {
		caller, older := c.join(calling), c.joinHolder(withSeed(olderSeed))
		c.advance(time.Second) // admissions are dated in seconds
		twin, shared := c.join(withSeed(twinSeed), c.serving), older.ID()
		c.settle()
		c.awaitReach(time.Second, caller, older)

		c.founder.assignRoles(twin.ID(), clusterRole)
		c.expectNobody("while both run", caller, shared)
		c.expectChecks("status", caller.knownFailures(), "n2 address/collision, n3 address/collision")
		findings := fmt.Sprint(admin.Findings(caller.adminSnapshot()))
		for _, want := range []string{older.name, twin.name, "evict one of them"} {
			expectContains(t, "findings", findings, want)
		}

		older.kill()
		c.advance(10 * time.Minute) // every view forgets it
		c.expectNobody("while the older is dead", caller, shared)
		caller.stop()
		caller.start()
		c.expectNobody("after a restart", caller, shared)

		late := c.join()
		c.settle()
		calling(late)
		late.reload(late.cfg)
		c.expectNobody("on a node that has never seen the older", late, shared)

		// That node remembers the older member when nobody else does.
		caller.kill()
		c.founder.kill()
		late.stop()
		late.start()
		c.advance(rejoinTimeout)
		if failures := late.knownFailures(); len(failures) == 0 || failures[0].Reason != reason.Collision {
			c.t.Errorf("after a restart, got the failures %v, want a collision", failures)
		}

		c.founder.start()
		c.advance(rejoinTimeout)
		testutil.NoError(c.t, c.founder.Evict(c.t.Context(), shared, "replaced"))
		c.awaitReach(reachableWithin, late, twin)
	})
}

// A node may lead to the newer member while the older one lacks the role, but not a moment longer.
func TestCollisionEndsTheSessionsOfAnAddress(t *testing.T) {
	runCluster(t, func(c *cluster) {
		older := c.join(withSeed(olderSeed))
		shared := older.ID()
		older.stop()
		c.advance(10 * time.Minute)

		twin, caller := c.joinHolder(withSeed(twinSeed)), c.join(calling)
		session := c.openSession(caller, twin)
		c.founder.assignRoles(shared, clusterRole)
		c.expectClosed("after the grant", session)
		c.expectNobody("after the grant", caller, shared)
	})
}

// A node that was misled while the only witness was down asks again when that returns.
func TestReturningServerRevealsACollision(t *testing.T) {
	runCluster(t, func(c *cluster) {
		older := c.joinHolder(withSeed(olderSeed))
		shared := older.ID()
		older.stop()
		c.advance(10 * time.Minute)
		twin, caller := c.joinHolder(withSeed(twinSeed)), c.join()
		c.settle()

		c.founder.kill()
		c.advance(rejoinTimeout)
		calling(caller)
		caller.reload(caller.cfg)
		session := c.openSession(caller, twin)
		c.advance(time.Minute)

		c.founder.start()
		c.waitFor(rejoinTimeout, "the collision is known", func() bool { return len(caller.knownFailures()) > 0 })
		c.expectClosed("after the return", session)
		c.expectNobody("after the return", caller, shared)
	})
}

// A listed member that has expired before the node could see it gets no address, and causes no more queries.
func TestExpiredMemberHasNoAddress(t *testing.T) {
	runCluster(t, func(c *cluster) {
		pod := c.joinWith(c.founder.roleToken(clusterRole, 10*time.Minute))
		expired := pod.ID()
		pod.stop()
		c.advance(25 * time.Minute)

		caller := c.join(calling)
		caller.allowOnly(expired.String())
		c.settle()
		c.expectNoListener("after the expiry", caller, expired)
		c.expectNoQueries(time.Minute)
	})
}

// A node that cannot ask anyone serves only its own address.
func TestUnverifiedAddressLeadsToNobody(t *testing.T) {
	runCluster(t, func(c *cluster) {
		other, alone := c.joinHolder(), c.joinHolder(calling)
		c.awaitReach(reachableWithin, alone, other)
		id := other.ID()
		for _, tn := range c.nodes {
			tn.kill()
		}

		alone.start()
		c.awaitReach(rejoinTimeout, alone, alone)
		c.expectChecks("alone", alone.testForward(), "n1 address/unverified, n2 ok")
		c.nameAt(alone, id)
		c.expectChecks("after a connection has waited in vain", alone.knownFailures(), "n1 address/unverified")
		other.start()
		c.awaitReach(rejoinTimeout, alone, other)
	})
}

func TestChecksNameEachFailingMember(t *testing.T) {
	runCluster(t, func(c *cluster) {
		holderToken := func() pki.Token { return c.founder.newToken(node.NominateRequest{Roles: roleSet(clusterRole)}) }
		working, stopped, routeless := c.joinHolder(), c.joinHolder(), c.joinWith(holderToken())
		c.joinHolder().denyAll()
		blocked := c.joinHolder()
		c.joinWith(c.founder.roleToken(clusterRole, time.Hour)).stop() // a pod that has been replaced

		caller := c.join()
		squatter := testutil.Must(caller.bind(netip.AddrPortFrom(sockets.MemberAddress(blocked.ID()), clusterPort).String()))
		calling(caller)
		caller.reload(caller.cfg)
		c.awaitReach(reachableWithin, caller, working)
		stoppedID := stopped.ID()
		stopped.stop()
		c.settle()
		c.expectChecks("test", caller.testForward(), "n5 address/address_in_use, n3 no_provider, n2 unreachable, n4 denied, n1 ok")

		_ = squatter.Close()
		c.awaitReach(reachableWithin, caller, blocked)
		c.expectChecks("before any connection fails", caller.knownFailures(), "")
		c.nameAt(caller, stoppedID)
		c.nameAt(caller, routeless.ID())
		c.expectChecks("after connections have failed", caller.knownFailures(), "n3 no_provider, n2 unreachable")

		// A new route works without waiting for gossip.
		c.serving(routeless)
		routeless.reload(routeless.cfg)
		c.awaitReach(time.Second, caller, routeless)
		c.expectChecks("after one has succeeded", caller.knownFailures(), "n2 unreachable")

		// A connection that waits for its member shows the failure too.
		caller.cfg.Forwards = slices.Clone(caller.cfg.Forwards)
		caller.cfg.Forwards[0].Wait = true
		caller.reload(caller.cfg)
		c.advance(time.Minute)
		waiting := testutil.Must(c.dialAddress(caller, stoppedID))
		defer waiting.Close()
		c.settle()
		c.expectChecks("while a connection waits", caller.knownFailures(), "n2 unreachable")

		caller.allowOnly("role:mistyped")
		c.expectChecks("without any member", caller.testForward(), " no_provider/no_members")
	})
}

// denyAll reloads a node with a route that serves no one.
func (tn *testNode) denyAll() {
	tn.cfg.Routes = slices.Clone(tn.cfg.Routes)
	tn.cfg.Routes[0].Allow = config.Allow("role:nobody")
	tn.reload(tn.cfg)
}

// At its limit, a forward gives up the addresses of absent members first.
func TestForwardListensForALimitedNumberOfMembers(t *testing.T) {
	runCluster(t, func(c *cluster) {
		var absent []pki.ID
		entries := []string{"role:" + clusterRole}
		for i := range sockets.MaxMemberListeners - 1 {
			absent = append(absent, testutil.Identity(fmt.Sprint(i)).ID())
			entries = append(entries, absent[i].String())
		}
		caller := c.join(calling)
		caller.allowOnly(entries...)

		holders := []*testNode{c.joinHolder(), c.joinHolder(), c.joinHolder()}
		for _, holder := range holders {
			c.awaitReach(reachableWithin, caller, holder)
		}
		listening := len(holders)
		for _, id := range absent {
			if conn, err := c.dialAddress(caller, id); err == nil {
				listening++
				_ = conn.Close()
			}
		}
		if listening != sockets.MaxMemberListeners {
			c.t.Errorf("got %d listeners, want %d", listening, sockets.MaxMemberListeners)
		}
	})
}
