package memberlist_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"

	"github.com/g2g-net/g2g/node"
	g2gmemberlist "github.com/g2g-net/g2g/node/example/libraries/memberlist"
	"github.com/g2g-net/g2g/node/nodetest"
)

const timeout = 2 * time.Minute

// await polls done until it returns true, and fails the test after the timeout.
func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for tick, deadline := time.Tick(20*time.Millisecond), time.After(timeout); !done(); {
		select {
		case <-tick:
		case <-deadline:
			t.Fatal("timed out waiting for " + what)
		}
	}
}

func newTransport(t *testing.T, n *node.Node, allow ...string) *g2gmemberlist.Transport {
	t.Helper()
	transport, err := g2gmemberlist.NewTransport(n, node.Allow(allow...))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { transport.Shutdown() })
	return transport
}

// An eventCounter counts the leaves and completed pings that memberlist reports.
type eventCounter struct{ leaves, pings atomic.Int64 }

func (*eventCounter) NotifyJoin(*memberlist.Node)    {}
func (*eventCounter) NotifyUpdate(*memberlist.Node)  {}
func (w *eventCounter) NotifyLeave(*memberlist.Node) { w.leaves.Add(1) }
func (*eventCounter) AckPayload() []byte             { return nil }

func (w *eventCounter) NotifyPingComplete(*memberlist.Node, time.Duration, []byte) { w.pings.Add(1) }

// memberlist loses no member while all nodes rotate their certificates, with or without revoking the old ones. It drops
// a node that g2g evicts, and that node cannot join again.
func TestMemberlistSurvivesRotationsAndDropsEvicted(t *testing.T) {
	t.Parallel()
	nodes := nodetest.Start(t, 4)
	events := new(eventCounter)
	var lists []*memberlist.Memberlist
	for _, n := range nodes {
		cfg := memberlist.DefaultLANConfig()
		cfg.Events, cfg.Ping, cfg.LogOutput = events, events, io.Discard
		cfg.PushPullInterval = 2 * time.Second // repairs a join that gossip missed
		list, err := create(n, cfg, nodes[0].ID())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { list.Shutdown() })
		lists = append(lists, list)
	}
	// see waits until the first count lists each have count members.
	see := func(count int) {
		t.Helper()
		for _, list := range lists[:count] {
			await(t, fmt.Sprint(count, " members"), func() bool { return list.NumMembers() == count })
		}
	}
	see(4)

	// The rounds outlast memberlist's suspicion timeout. Only an answer by packet counts as a ping.
	for _, revoke := range []bool{false, true, false, true} {
		for _, n := range nodes {
			if _, err := n.Rotate(t.Context(), revoke); err != nil {
				t.Fatal(err)
			}
		}
		want := events.pings.Load() + 8
		await(t, "pings", func() bool { return events.pings.Load() >= want })
	}
	if leaves := events.leaves.Load(); leaves != 0 {
		t.Fatalf("got %d leave events during the rotations, want 0", leaves)
	}

	if err := nodes[0].Evict(t.Context(), nodes[3].ID(), "test"); err != nil {
		t.Fatal(err)
	}
	see(3)
	for _, list := range lists[:3] {
		if slices.ContainsFunc(list.Members(), func(m *memberlist.Node) bool { return m.Name == nodes[3].ID().String() }) {
			t.Error("the evicted node is still listed")
		}
	}
	if _, err := lists[3].Join([]string{g2gmemberlist.Address(nodes[1].ID())}); err == nil {
		t.Error("the evicted node joined again")
	}
}

// Four Serf agents run over the transport, and a query from any of them is answered by all, including itself.
func TestSerfQueryReachesEveryNode(t *testing.T) {
	t.Parallel()
	nodes := nodetest.Start(t, 4)
	var agents []*serf.Serf
	for _, n := range nodes {
		cfg, events := serf.DefaultConfig(), make(chan serf.Event, 64)
		cfg.NodeName, cfg.EventCh, cfg.LogOutput = n.Info().Name, events, io.Discard
		cfg.MemberlistConfig.Transport, cfg.MemberlistConfig.LogOutput = newTransport(t, n, "*"), io.Discard
		cfg.MemberlistConfig.RetransmitMult = 20 // or gossip would miss a node now and then
		agent, err := serf.Create(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { agent.Shutdown() })
		go answer(t, events)
		for _, earlier := range nodes[:len(agents)] {
			if _, err := agent.Join([]string{g2gmemberlist.Address(earlier.ID())}, false); err != nil {
				t.Fatal(err)
			}
		}
		agents = append(agents, agent)
	}
	for _, agent := range agents {
		await(t, "four members", func() bool { return agent.NumNodes() == len(nodes) })
	}
	for i, agent := range agents {
		query, err := agent.Query("who", nil, &serf.QueryParam{Timeout: timeout})
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for response := range query.ResponseCh() { // Serf removes duplicates
			names = append(names, response.From)
			if len(names) == len(nodes) {
				break
			}
		}
		if len(names) != len(nodes) {
			t.Fatalf("node-%d got answers only from %v", i, names)
		}
	}
}

// answer responds to every Serf query until the test ends.
func answer(t *testing.T, events <-chan serf.Event) {
	for {
		select {
		case event := <-events:
			if query, ok := event.(*serf.Query); ok {
				query.Respond([]byte("here"))
			}
		case <-t.Context().Done():
			return
		}
	}
}

// A transport accepts only the members in its allow list, and reports the real sender of a packet. A node can have a
// new transport after it has shut one down, but not two at once.
func TestTransportAuthenticatesAndRestarts(t *testing.T) {
	t.Parallel()
	nodes := nodetest.Start(t, 3)
	to := g2gmemberlist.Address(nodes[0].ID())
	largest := bytes.Repeat([]byte{7}, 65535)
	newTransport(t, nodes[0], "*").Shutdown() // frees the services
	receiver := newTransport(t, nodes[0], nodes[1].ID().String())
	sender, disallowed := newTransport(t, nodes[1], "*"), newTransport(t, nodes[2], "*")

	if _, err := disallowed.DialTimeout(to, timeout); !errors.Is(err, node.ErrRefused) {
		t.Errorf("a stream from a member that is not allowed: got %v, want ErrRefused", err)
	}
	disallowed.WriteTo([]byte("refused"), to)
	await(t, "the refused queue to be removed", func() bool { _, queues := disallowed.Queued(to); return queues == 0 })
	if _, err := sender.WriteTo(largest, to); err != nil {
		t.Fatal(err)
	}
	select {
	case p := <-receiver.PacketCh():
		if !bytes.Equal(p.Buf, largest) || p.From.String() != g2gmemberlist.Address(nodes[1].ID()) {
			t.Errorf("received %d bytes from %s, want 65535 from node-1", len(p.Buf), p.From)
		}
	case <-time.After(timeout):
		t.Fatal("no packet arrived")
	}

	if _, err := g2gmemberlist.NewTransport(nodes[0], node.Allow("*")); err == nil {
		t.Error("a node got a second transport")
	}
	// Malformed addresses are refused before any lookup. The last three have a wrong port or a wrong prefix.
	for _, address := range []string{"", "node-0", "127.0.0.1:7946", to + "0", "[fc" + to[len("[fd"):], to[:len(to)-1]} {
		if _, err := sender.DialTimeout(address, timeout); err == nil || errors.Is(err, node.ErrNoPeer) {
			t.Errorf("dial %q: got %v, want an error about the address", address, err)
		}
	}
}

// WriteTo limits the size of a packet, the packets queued for one peer and the number of queues. A full queue drops
// packets without an error.
func TestWriteToIsBounded(t *testing.T) {
	t.Parallel()
	nodes := nodetest.Start(t, 2)
	transport, to := newTransport(t, nodes[0], "*"), g2gmemberlist.Address(nodes[1].ID())
	if _, err := transport.WriteTo(make([]byte, 65536), to); err == nil {
		t.Error("an oversized packet was accepted")
	}

	transport.Occupy(to) // nothing empties this queue
	for range 2 * g2gmemberlist.MaxQueued {
		if _, err := transport.WriteTo([]byte("ping"), to); err != nil {
			t.Fatal(err)
		}
	}
	if packets, _ := transport.Queued(to); packets != g2gmemberlist.MaxQueued {
		t.Errorf("%d packets are queued, want %d", packets, g2gmemberlist.MaxQueued)
	}

	for i := range g2gmemberlist.MaxQueues - 1 {
		transport.Occupy(fmt.Sprint(i))
	}
	if _, err := transport.WriteTo(nil, g2gmemberlist.Address(nodes[0].ID())); err == nil {
		t.Error("a queue beyond the limit was created")
	}
	transport.Shutdown()
	if _, err := transport.WriteTo(nil, to); !errors.Is(err, net.ErrClosed) {
		t.Errorf("WriteTo after Shutdown: got %v, want net.ErrClosed", err)
	}
}
