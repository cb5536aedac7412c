package integration

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/queries"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/proto/adminpb"
)

var followRequest = testutil.Must(proto.Marshal(&adminpb.EventsRequest{Follow: true}))

// serveInspectors makes the running node answer as it would without Options.NoAdmin, which all test nodes have.
func (tn *testNode) serveInspectors() {
	tn.parts.Inspection.Answer = admin.ReadOnly(tn.parts.AdminConfig())
}

// inspect calls a method of a member, and passes each whole reply to take.
func (tn *testNode) inspect(ctx context.Context, peer, method string, request []byte, take func(reply []byte)) error {
	in := tn.parts.Inspection
	target, err := in.Target(ctx, peer)
	if err != nil {
		return err
	}

	var reply []byte
	return in.Call(ctx, target.ID, method, request, func(part transport.ReplyPart) error {
		reply = append(reply, part.Data...)
		if part.End {
			take(reply)
			reply = nil
		}
		return nil
	})
}

// expectShow checks the outcome of a call of Show. A call that fails must not bring a reply.
func (tn *testNode) expectShow(target *testNode, want codes.Code) {
	tn.nw.t.Helper()
	var s adminpb.Snapshot
	err := tn.inspect(context.Background(), target.name, "Show", nil, func(reply []byte) { testutil.NoError(tn.nw.t, proto.Unmarshal(reply, &s)) })
	served := s.GetSelf().GetName() == target.name
	if status.Code(err) != want || served != (want == codes.OK) {
		tn.nw.t.Errorf("%s inspects %s: got %v, served %t; want %s", tn.name, target.name, err, served, want)
	}
}

// follow reads a member's events in the background. It returns the number received so far, and the call's error.
func (tn *testNode) follow(peer string) (received *atomic.Int64, ended <-chan error) {
	received = new(atomic.Int64)
	done := make(chan error, 1)
	go func() {
		done <- tn.inspect(tn.nw.t.Context(), peer, "Events", followRequest, func([]byte) { received.Add(1) })
	}()
	tn.nw.waitFor(time.Second, "the stored events arrive", func() bool { return received.Load() > 0 })
	tn.nw.advance(time.Second)
	return received, done
}

// expectEnd waits for a call to fail with the given code.
func (nw *testNetwork) expectEnd(ended <-chan error, within time.Duration, want codes.Code) {
	nw.t.Helper()
	select {
	case err := <-ended:
		if status.Code(err) != want {
			nw.t.Errorf("the call ended with %v, want %s", err, want)
		}
	case <-time.After(within):
		nw.t.Fatalf("the call is still open after %s", within)
	}
}

// No member is served anything without the role, not even the founder. With it, also a client-mode member is.
func TestInspectionNeedsTheRole(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		var log logCapture
		t, founder := nw.t, nw.startFounder()
		target := nw.joinServer(1, founder, log.attach)
		client := nw.joinClient(2, founder)
		nw.settle()
		target.serveInspectors()
		founder.assignRoles(client.ID(), "g2g", "inspect")

		for _, tn := range []*testNode{founder, client} {
			for _, method := range []string{"Show", "Watch", "Events", "Why", "Services", "Leave"} {
				err := tn.inspect(t.Context(), target.name, method, nil, func([]byte) { t.Errorf("%s was served %s", tn.name, method) })
				if status.Code(err) != codes.PermissionDenied {
					t.Errorf("%s calls %s: got %v, want a refusal", tn.name, method, err)
				}
			}
		}
		if denials := target.eventDetails(gossip.KindDenied); len(denials) != 12 || !strings.Contains(denials[0], queries.InspectRole) {
			t.Errorf("got the denials %q, want 12 that name the role", denials)
		}

		// The command replaces the member's roles, so it must repeat them.
		want := "g2g roles set " + client.ID().String() + " g2g inspect " + queries.InspectRole
		if got := testutil.Must(client.parts.Inspection.Target(t.Context(), target.name)).RolesCommand; got != want {
			t.Errorf("got the command %q, want %q", got, want)
		}

		founder.assignRoles(client.ID(), queries.InspectRole)
		nw.settle()
		client.expectShow(target, codes.OK)
		founder.expectShow(target, codes.PermissionDenied)
		client.expectShow(founder, codes.FailedPrecondition) // Options.NoAdmin
		nw.settle()
		log.want(t, 1, "msg=inspected")
		log.want(t, 1, "msg=inspected", client.ID().String(), "method=Show")
	})
}

// A member presents its grant, so it need not wait until gossip has brought that to the target.
func TestInspectionWorksAtOnceAfterAGrant(t *testing.T) {
	runNetwork(t, 50*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(8)
		nw.settle()
		for _, tn := range nodes[1:] {
			tn.serveInspectors()
			nodes[0].expectShow(tn, codes.PermissionDenied) // opens the connection
		}

		grant := node.Grant{Peer: nodes[0].ID(), Roles: roleSet(queries.InspectRole)}
		testutil.NoError(nw.t, nodes[0].SetRoles(context.Background(), grant))
		for _, tn := range nodes[1:] {
			go nodes[0].expectShow(tn, codes.OK)
		}
		nw.settle()
	})
}

// An open stream ends within 2 s of the loss of the role, also if the member has nothing to send.
func TestInspectionEndsWithTheRole(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(3)
		founder, inspector, target := nodes[0], nodes[1], nodes[2]
		target.serveInspectors()
		founder.assignRoles(inspector.ID(), queries.InspectRole)

		// Show never returns here, so the stream carries only keepalives.
		events := target.parts.Inspection.Answer
		target.parts.Inspection.Answer = func(ctx context.Context, method string, request []byte, send func([]byte) error) error {
			if method == "Show" {
				<-ctx.Done()
			}
			return events(ctx, method, request, send)
		}
		idle := make(chan error, 1)
		go func() { idle <- inspector.inspect(nw.t.Context(), target.name, "Show", nil, func([]byte) {}) }()

		received, ended := inspector.follow(target.name)
		nw.advance(time.Minute)
		before := received.Load()
		testutil.NoError(nw.t, founder.SetRoles(context.Background(), node.Grant{Peer: inspector.ID()}))
		nw.expectEnd(ended, time.Second, codes.PermissionDenied)
		nw.expectEnd(idle, time.Second+100*time.Millisecond, codes.PermissionDenied)
		if got := received.Load(); got != before {
			nw.t.Errorf("%d events arrived after the role was removed", got-before)
		}

		founder.assignRoles(inspector.ID(), queries.InspectRole)
		_, ended = inspector.follow(target.name)
		founder.evictAndWait(inspector, target)
		select {
		case <-ended:
		case <-time.After(2 * time.Second):
			nw.t.Error("an evicted member still follows the events")
		}
	})
}

// A member that was stopped while the role was removed must not serve its former holder, which still presents the grant.
func TestInspectionWaitsForMissedGrants(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(3)
		founder, inspector, target := nodes[0], nodes[1], nodes[2]
		founder.assignRoles(inspector.ID(), queries.InspectRole)
		nw.settle()

		target.stop()
		founder.assignRoles(inspector.ID())
		target.start()
		target.serveInspectors()

		caller := inspector.parts.Self.AsCaller()
		err := target.parts.Inspection.Serve(nw.t.Context(), caller, "Show", nil, func(transport.ReplyPart) error { return errors.New("served") })
		if status.Code(err) != codes.PermissionDenied {
			nw.t.Errorf("got %v, want a refusal", err)
		}
	})
}

// Inspectors that stop reading hold a limited number of streams, each with at most two replies, and only for half a minute.
// Gossip continues meanwhile.
func TestStalledInspectorIsBounded(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		const perCaller, total, replySize = 16, 32, 256 << 10
		t, nodes := nw.t, nw.startServers(4)
		target := nodes[3]
		for _, tn := range nodes[:3] {
			nodes[0].assignRoles(tn.ID(), queries.InspectRole)
		}

		var open, produced atomic.Int64
		reply := make([]byte, replySize)
		target.parts.Inspection.Answer = func(_ context.Context, _ string, _ []byte, send func([]byte) error) error {
			open.Add(1)
			defer open.Add(-1)
			for {
				produced.Add(1)
				if err := send(reply); err != nil {
					return err
				}
			}
		}

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var refused atomic.Int64
		stall := func(tn *testNode, streams int) {
			for range streams {
				go func() {
					err := tn.parts.Inspection.Call(ctx, target.ID(), "Watch", nil, func(transport.ReplyPart) error {
						<-ctx.Done()
						return ctx.Err()
					})
					if status.Code(err) == codes.ResourceExhausted {
						refused.Add(1)
					}
				}()
			}
			nw.advance(time.Second)
		}
		expect := func(when string, wantOpen, wantRefused int64) {
			t.Helper()
			if open.Load() != wantOpen || refused.Load() != wantRefused {
				t.Errorf("%s: %d streams are open and %d were refused, want %d and %d", when, open.Load(), refused.Load(), wantOpen, wantRefused)
			}
		}

		stall(nodes[0], perCaller+3)
		expect("one caller", perCaller, 3)
		stall(nodes[1], perCaller)
		stall(nodes[2], 2)
		expect("three callers", total, 5)

		nw.advance(15 * time.Second)
		stalledAt := produced.Load()
		nw.advance(10 * time.Second)
		if got := produced.Load(); got != stalledAt {
			t.Errorf("the member produced %d more replies for streams that nobody reads", got-stalledAt)
		}

		nw.advance(30 * time.Second)
		expect("after a minute", 0, 5)
		for _, tn := range nodes {
			if late := tn.eventDetails(gossip.KindLate); len(late) > 0 {
				t.Errorf("%s: %q", tn.name, late)
			}
		}
	})
}

// A reply of the largest size crosses a relay whole, and not faster than its rate allows.
func TestInspectionThroughARelay(t *testing.T) {
	runNATNetwork(t, natNetwork{}, 2, 2, func(n *natNetwork) {
		inspector, target := n.edges[0], n.edges[1]
		n.public[0].assignRoles(inspector.ID(), queries.InspectRole)
		want := bytes.Repeat([]byte("0123456789abcdef"), admin.MaxMessage/16)
		target.parts.Inspection.Answer = func(_ context.Context, _ string, _ []byte, send func([]byte) error) error {
			return errors.Join(send(want), send(nil))
		}

		var replies [][]byte
		began := time.Now()
		testutil.NoError(n.t, inspector.inspect(n.t.Context(), target.name, "Watch", nil, func(reply []byte) { replies = append(replies, reply) }))
		if len(replies) != 2 || !bytes.Equal(replies[0], want) || len(replies[1]) != 0 {
			n.t.Errorf("got %d replies, want one of %d bytes and an empty one", len(replies), len(want))
		}
		if took := time.Since(began); took < 12*time.Second {
			n.t.Errorf("4 MiB took %s of virtual time, want at least 12s", took)
		}
	})
}

// A stream does not delay the stop of its relay, and is not disturbed by that of the member's other relay.
func TestInspectionLeavesAStoppingRelay(t *testing.T) {
	runNATNetwork(t, natNetwork{}, 3, 2, func(n *natNetwork) {
		inspector, target := n.edges[0], n.edges[1]
		n.public[0].assignRoles(inspector.ID(), queries.InspectRole)
		target.serveInspectors()
		n.advance(3 * time.Minute) // the connections that the grant needed close
		_, ended := inspector.follow(target.name)

		carriesStream := func(relay *testNode) bool { return slices.Contains(relay.parts.Relays.Hub.Stats().Called, target.ID()) }
		isOtherRelay := func(relay *testNode) bool {
			return slices.Contains(relay.parts.Relays.Hub.Stats().Edges, target.ID()) && !carriesStream(relay)
		}
		n.public[slices.IndexFunc(n.public, isOtherRelay)].stop()
		n.advance(30 * time.Second) // the member takes the third as its relay
		if len(ended) > 0 {
			n.t.Fatalf("the stop of the other relay ended the stream: %v", <-ended)
		}

		began := time.Now()
		running := lists.Filter(n.public, func(relay *testNode) bool { return relay.Node != nil })
		running[slices.IndexFunc(running, carriesStream)].stop()
		if took := time.Since(began); took > 10*time.Second {
			n.t.Errorf("the relay took %s of virtual time to stop, want at most 10s", took)
		}
		n.expectEnd(ended, time.Second, codes.Unavailable)
		inspector.expectShow(target, codes.OK)
	})
}

// A stream ends when its member stops, and does not delay that. The first call after the member's return succeeds.
func TestInspectionAcrossARestart(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		inspector, target := nodes[0], nodes[1]
		inspector.assignRoles(inspector.ID(), queries.InspectRole)
		target.cfg.Gossip.Listen = target.Info().Gossip
		target.serveInspectors()

		_, ended := inspector.follow(target.name)
		began := time.Now()
		target.stop()
		nw.expectEnd(ended, time.Second, codes.Unavailable)
		if took := time.Since(began); took > 2*time.Second {
			nw.t.Errorf("the member took %s to stop", took)
		}
		if err := inspector.inspect(nw.t.Context(), target.name, "Show", nil, nil); !errors.Is(err, node.ErrUnreachable) {
			nw.t.Errorf("a member that has stopped: got %v, want it unreachable", err)
		}

		for range 2 {
			target.start()
			target.serveInspectors()
			nw.waitForAlivePeers(rejoinTimeout, nodes, 1)
			inspector.expectShow(target, codes.OK)

			// Failed dials make gRPC back off.
			target.kill()
			for range 30 {
				inspector.expectShow(target, codes.Unavailable)
				nw.advance(time.Second)
			}
		}
	})
}
