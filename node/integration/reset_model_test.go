package integration

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

var resetSeeds = flag.Uint64("reset-seeds", 0, "the number of seeds for TestSessionsSurviveAFaultAtAnyHop")

// A pathLayout describes the nodes between a client and its backend.
type pathLayout struct {
	relayed bool
	held    bool // the route has a hold of an hour
	client  bool // the caller is in client mode
	quiet   bool // the provider has a long gossip interval, and so pings its relay less often
}

// A pathNetwork has a patient caller, the only provider of the TCP service "echo", and a founder that may be its relay.
type pathNetwork struct {
	*outageNetwork
	*routers
	backend net.Listener
	random  *rand.Rand
}

// runPath runs f on a converged pathNetwork.
func runPath(t *testing.T, layout pathLayout, random *rand.Rand, f func(n *pathNetwork)) {
	t.Helper()
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		n := &pathNetwork{outageNetwork: &outageNetwork{testNetwork: nw}, routers: newRouters(), random: random}
		defer n.close()
		n.backend = testutil.Must(nw.net.Host("127.0.0.1").Listen(":0"))
		defer n.backend.Close()

		n.founder = nw.startFounder(n.attach)
		n.provider = nw.joinServer(1, n.founder, n.providerOf(layout), n.attach)
		mode := pki.Server
		if layout.client {
			mode = pki.Client
		}
		n.caller = nw.joinAs(mode, 2, n.founder, local, patient, forwardEcho, n.attach)
		n.nodes = []*testNode{n.founder, n.provider, n.caller}

		n.waitFor(time.Minute, "the caller can call the provider", func() bool { return len(n.caller.parts.Self.Order()) == 2 })
		n.advance(8 * time.Second)
		f(n)
	})
}

// providerOf configures the provider.
func (n *pathNetwork) providerOf(layout pathLayout) func(*testNode) {
	return func(tn *testNode) {
		route := config.Rule{
			Service: "echo", Protocol: config.ProtocolTCP, Address: n.backend.Addr().String(), Allow: node.Allow("*"), NoHealthCheck: true,
		}
		if layout.held {
			route.Hold = time.Hour
		}
		tn.cfg.Routes = []config.Rule{route}
		if layout.relayed {
			n.behindFounder(tn)
		}
		if layout.quiet {
			tn.cfg.Gossip.Interval = 30 * time.Second
		}
	}
}

func forwardEcho(tn *testNode) {
	tn.cfg.Forwards = []config.Rule{{Service: "echo", Protocol: config.ProtocolTCP, Address: "127.0.0.1:0", Allow: node.Allow("*")}}
}

// upTo returns a random duration below limit.
func (n *pathNetwork) upTo(limit time.Duration) time.Duration {
	return time.Duration(n.random.Int64N(int64(limit)))
}

// A talker is the client or the backend of a session. It records all that it sends and receives.
type talker struct {
	conn net.Conn

	mu             sync.Mutex
	sent, received []byte
	err            error // that ended the session
}

// connect opens a session, and returns its two ends.
func (n *pathNetwork) connect() (client, backend *talker) {
	client = n.talkOn(testutil.Must(n.net.Host("127.0.0.1").Dial(n.t.Context(), n.caller.Info().Forwards[0])))
	backend = n.talkOn(testutil.Must(n.backend.Accept()))
	client.say()
	backend.say()
	n.awaitDelivery("at first", client, backend)
	return client, backend
}

func (n *pathNetwork) talkOn(conn net.Conn) *talker {
	t := &talker{conn: conn}
	n.t.Cleanup(func() { _ = conn.Close() })
	go func() {
		buffer := make([]byte, 4<<10)
		for t.ended() == nil {
			count, err := conn.Read(buffer)
			t.mu.Lock()
			t.received = append(t.received, buffer[:count]...)
			t.err = err
			t.mu.Unlock()
		}
	}()
	return t
}

// say sends a line that differs from all earlier ones.
func (t *talker) say() {
	t.mu.Lock()
	defer t.mu.Unlock() // the write never blocks, and must keep its place in the order
	line := fmt.Appendf(nil, "line at offset %d\n", len(t.sent))
	t.sent = append(t.sent, line...)
	_, _ = t.conn.Write(line) // if this fails, so does the next read
}

// chatter keeps sending until stop is called or ctx ends.
func (t *talker) chatter(ctx context.Context) (stop func()) {
	ctx, stop = context.WithCancel(ctx)
	go func() {
		for base.Sleep(ctx, 300*time.Millisecond) {
			t.say()
		}
	}()
	return stop
}

func (t *talker) ended() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.err
}

func (t *talker) record() (sent, received []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sent, t.received
}

// awaitDelivery waits until each end has all that the other has sent so far. It stops the test if the session ends, or
// if the bytes differ.
func (n *pathNetwork) awaitDelivery(when string, client, backend *talker) time.Duration {
	n.t.Helper()
	began := time.Now()
	up, _ := client.record()
	down, _ := backend.record()
	n.waitFor(patience.Limit, when+", all bytes have arrived", func() bool {
		if client.ended() != nil || backend.ended() != nil {
			n.t.Fatalf("%s, the session ended within %s: the client got %v, and the backend %v",
				when, time.Since(began), client.ended(), backend.ended())
		}
		_, atClient := client.record()
		_, atBackend := backend.record()
		return bytes.HasPrefix(atClient, down) && bytes.HasPrefix(atBackend, up)
	})
	return time.Since(began)
}

// A hop is the router of one node on a session's path.
type hop struct {
	name    string
	relayed bool
	node    func(*pathNetwork) *testNode
}

const bothLegs = "both legs"

var hops = []hop{
	{"the caller's side", false, func(n *pathNetwork) *testNode { return n.caller }},
	{"the provider's side", false, func(n *pathNetwork) *testNode { return n.provider }},
	{"the caller's leg", true, func(n *pathNetwork) *testNode { return n.caller }},
	{"the provider's leg", true, func(n *pathNetwork) *testNode { return n.provider }},
	{bothLegs, true, func(n *pathNetwork) *testNode { return n.founder }},
}

// A routerFault is what a router does to the connections of its node. New connections work throughout.
type routerFault struct {
	name            string
	inside, outside fate // what the node and its peers see
	newAddress      bool
}

var routerFaults = []routerFault{
	{name: "a reset at both ends", inside: seesReset, outside: seesReset},
	{name: "a reset inside", inside: seesReset, outside: seesNothing},
	{name: "a reset outside", inside: seesNothing, outside: seesReset},
	{name: "a reset for each sender", inside: seesResetOnSend, outside: seesResetOnSend},
	{name: "a forgotten connection", inside: seesNothing, outside: seesNothing},
	{name: "a new address", inside: seesNothing, outside: seesResetOnSend, newAddress: true},
}

// A session of a patient caller with one provider continues with every byte, as long as both nodes run and a new
// connection would work. Each seed covers every hop with every fault. One session then meets that fault four times: idle
// and busy, with the client or the backend speaking first. The seed chooses the order, the timing, the layout, and
// whether the fault spares the node's other connections.
func TestSessionsSurviveAFaultAtAnyHop(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	for seed := range max(*resetSeeds, testenv.ByTier[uint64](0, 1, 20)) {
		for i, at := range hops {
			for k, fault := range routerFaults {
				random := rand.New(rand.NewPCG(seed, uint64(i*len(routerFaults)+k)))
				layout := pathLayout{relayed: at.relayed, held: (int(seed)+i+k)%2 == 0, client: random.IntN(4) == 0, quiet: random.IntN(4) == 0}
				if fault.newAddress && at.name == bothLegs {
					layout.client = false // the relay must be able to call some member, or nobody would find it
				}
				t.Run(fmt.Sprintf("seed %d/%s/%s", seed, at.name, fault.name), func(t *testing.T) {
					t.Logf("%+v", layout)
					runPath(t, layout, random, func(n *pathNetwork) { n.surviveFaults(at.node(n), fault) })
				})
			}
		}
	}
}

// surviveFaults lets one session meet a fault at a node's router in each of its four states.
func (n *pathNetwork) surviveFaults(victim *testNode, fault routerFault) {
	others := n.flowsOf(victim)
	client, backend := n.connect()
	for round, state := range n.random.Perm(4) {
		busy, backendFirst := state&1 != 0, state&2 != 0
		speaker := client
		if backendFirst {
			speaker = backend
		}
		stop := func() {}
		if busy {
			stop = speaker.chatter(n.t.Context())
		}
		n.advance(5*time.Second + n.upTo(patience.Ping))

		flows := n.flowsOf(victim)
		sparesOlder := !fault.newAddress && n.random.IntN(3) == 0
		if sparesOlder {
			flows = slices.DeleteFunc(flows, func(f *flow) bool { return slices.Contains(others, f) })
		}
		if fault.newAddress {
			n.move(victim, netip.AddrFrom4([4]byte{10, 1, byte(round), 1}))
		}
		breakFlows(flows, victim, fault.inside, fault.outside)

		n.advance(n.upTo(3 * time.Second))
		speaker.say()
		when := fmt.Sprintf("in round %d (busy %t, the backend first %t, sparing older connections %t)", round, busy, backendFirst, sparesOlder)
		n.t.Logf("%s: %s", when, n.awaitDelivery(when, client, backend))

		stop()
		client.say()
		backend.say()
		n.awaitDelivery(when, client, backend)
	}

	// A limit that was left running would end the session now.
	n.advance(40 * time.Second)
	client.say()
	backend.say()
	n.awaitDelivery("at last", client, backend)
}

// A session that begins just as an idle connection is reset either continues on that connection or uses a new one. The
// two events race in real time, so each round yields a different number of times between them.
func TestSessionBeginsAsAnIdleConnectionBreaks(t *testing.T) {
	testenv.Long(t)
	runPath(t, pathLayout{}, rand.New(rand.NewPCG(1, 1)), func(n *pathNetwork) {
		go n.serveEcho(n.backend)

		others := n.flowsOf(n.caller)
		for round := range 300 {
			flows := slices.DeleteFunc(n.flowsOf(n.caller), func(f *flow) bool { return slices.Contains(others, f) })
			conn := testutil.Must(n.net.Host("127.0.0.1").Dial(n.t.Context(), n.caller.Info().Forwards[0]))
			for range round % 30 {
				runtime.Gosched()
			}
			breakFlows(flows, n.caller, seesReset, seesReset)

			_, _ = conn.Write([]byte{1}) // if this fails, so does the read
			if _, err := conn.Read(make([]byte, 1)); err != nil {
				n.t.Fatalf("the session of round %d failed: %v", round, err)
			}
			_ = conn.Close()
			n.advance(time.Second)
		}
	})
}

// The sessions of a killed node end at the other one in spite of a hold, and sooner with better evidence.
func TestKilledPeerEndsItsSessions(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	const (
		slack   = 500 * time.Millisecond // for handshakes
		closed  = 3*time.Second + slack
		evident = 10*time.Second + slack
		lone    = 35 * time.Second
	)
	direct, relayed := pathLayout{}, pathLayout{relayed: true}
	provider := func(n *pathNetwork) *testNode { return n.provider }
	caller := func(n *pathNetwork) *testNode { return n.caller }

	for name, c := range map[string]struct {
		victim          func(*pathNetwork) *testNode
		layout          pathLayout
		session, others fate // how the victim's host ends its connections
		within          time.Duration
	}{
		"provider":                          {provider, direct, seesClose, seesClose, closed},
		"provider, all reset":               {provider, direct, seesReset, seesReset, evident},
		"relayed provider":                  {provider, relayed, seesClose, seesClose, evident},
		"relayed provider with unread data": {provider, relayed, seesReset, seesClose, evident},
		"relayed provider, all reset":       {provider, relayed, seesReset, seesReset, lone},
		"caller":                            {caller, direct, seesClose, seesClose, closed},
		"caller, all reset":                 {caller, direct, seesReset, seesReset, evident},
		"relayed caller":                    {caller, relayed, seesClose, seesClose, evident},
		"client":                            {caller, pathLayout{client: true}, seesClose, seesClose, closed},
		"client with unread data":           {caller, pathLayout{client: true}, seesReset, seesClose, evident},
		"client, all reset":                 {caller, pathLayout{client: true}, seesReset, seesReset, lone},
		"relayed client":                    {caller, pathLayout{client: true, relayed: true}, seesClose, seesClose, evident},
		"relayed provider of a client":      {provider, pathLayout{client: true, relayed: true}, seesClose, seesClose, evident},
	} {
		t.Run(name, func(t *testing.T) {
			c.layout.held = true
			runPath(t, c.layout, nil, func(n *pathNetwork) {
				victim := c.victim(n)
				older := n.flowsOf(victim)
				survivor, backend := n.connect()
				if victim == n.caller {
					survivor = backend
				}
				n.advance(5 * time.Second)

				victim.offline.Store(true)
				breakFlows(older, victim, seesReset, c.others)
				breakFlows(n.flowsOf(victim), victim, seesReset, c.session)
				var killed sync.WaitGroup
				defer killed.Wait()
				killed.Go(victim.kill)
				n.t.Log(n.waitFor(c.within, "the session ends", func() bool { return survivor.ended() != nil }))
			})
		})
	}
}

// The eviction of its peer ends a session at once, although it is waiting after a lone reset.
func TestEvictionEndsASessionThatWaitsAfterAReset(t *testing.T) {
	parallel(t)
	for _, evicted := range []string{"caller", "provider"} {
		t.Run(evicted, func(t *testing.T) {
			runPath(t, pathLayout{relayed: true, held: true}, nil, func(n *pathNetwork) {
				survivor, backend := n.connect()
				victim := n.provider
				if evicted == "caller" {
					victim, survivor = n.caller, backend
				}

				victim.offline.Store(true)
				breakFlows(n.flowsOf(victim), victim, seesNothing, seesReset)
				n.advance(15 * time.Second)
				testutil.NoError(n.t, survivor.ended())

				testutil.NoError(n.t, n.founder.Evict(n.t.Context(), victim.ID(), "stolen"))
				n.waitFor(2*time.Second, "the session ends", func() bool { return survivor.ended() != nil })
			})
		})
	}
}

// A relayed provider whose other connections are reset replaces its link to the relay long before the link's next ping.
func TestResetMakesAProviderTestItsRelayLink(t *testing.T) {
	runPath(t, pathLayout{relayed: true}, nil, func(n *pathNetwork) {
		client, backend := n.connect()
		breakFlows(n.flowsOf(n.provider), n.provider, seesResetOnSend, seesResetOnSend)
		backend.say()
		if took := n.awaitDelivery("after the reset", client, backend); took > 8*time.Second {
			t.Errorf("the session continued after %s, want at most 8s", took)
		}
	})
}
