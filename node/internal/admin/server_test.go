package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// Show returns the node's snapshot over the socket.
func TestShow(t *testing.T) {
	p := newWorld(t).snapshot(t)
	client, _ := serve(t, &fakeNode{snapshot: p})
	got, err := client.Show(t.Context(), &adminpb.ShowRequest{})
	testutil.NoError(t, err)
	wantMessage(t, got, snapshotOf(p))
}

// Even the largest possible state fits in a response, with all 1536 peers that a view can hold.
func TestShowFull(t *testing.T) {
	client, _ := serve(t, &fakeNode{snapshot: newWorld(t).full(t)})
	got, err := client.Show(t.Context(), &adminpb.ShowRequest{})
	testutil.NoError(t, err)
	if len(got.GetPeers()) != 1536 {
		t.Errorf("got %d peers, want 1536", len(got.GetPeers()))
	}
}

// tokensOf lists both nominations in the node's snapshot: the server token and dan's client token.
func TestTokensOf(t *testing.T) {
	w := newWorld(t)
	p := w.snapshot(t)
	wantMessage(t, tokensOf(p, access.Audit{}), &adminpb.TokensResponse{Nominations: []*adminpb.Nomination{
		nominationOf(w.nomination(w.serverToken), namesOf(p)), nominationOf(w.nomination(w.danToken), namesOf(p)),
	}})
}

func TestTokensWithoutNetwork(t *testing.T) {
	client, _ := serve(t, &fakeNode{snapshot: newWorld(t).bare()})
	_, err := client.Tokens(t.Context(), &adminpb.TokensRequest{})
	wantStatus(t, err, codes.FailedPrecondition, "this node has not joined a network")
}

// joinResponse converts every field, and replaces invalid UTF-8.
func TestJoinResponse(t *testing.T) {
	w := newWorld(t)
	got, err := joinResponse(members.Joined{
		Network: w.genesis.Network(), Acceptor: w.bob.ID(), Nominator: w.ada.ID(), Mode: pki.Client, Depth: 2,
		Warning: "dial back: \xff", Observed: "10.0.0.9",
	}, nil)
	testutil.NoError(t, err)
	wantMessage(t, got, &adminpb.JoinResponse{
		Network: w.genesis.Network().String(), Acceptor: w.bob.ID().String(), Nominator: w.ada.ID().String(), Mode: "client", Depth: 2,
		Warning: "dial back: \uFFFD", ObservedAddress: "10.0.0.9",
	})
}

func TestLeave(t *testing.T) {
	node := &fakeNode{}
	client, _ := serve(t, node)
	_, err := client.Leave(t.Context(), &adminpb.LeaveRequest{})
	testutil.NoError(t, err)
	if !node.left {
		t.Error("the node's Leave was not called")
	}
}

// Without follow, Events sends the stored events that are young enough, and then ends the stream.
func TestEvents(t *testing.T) {
	w := newWorld(t)
	client, ring := serve(t, &fakeNode{})
	ring.Add(time.Now().Add(-time.Hour), gossip.Event{Kind: gossip.KindNominated, Severity: gossip.Info, Detail: "long ago"})
	now := time.Now()
	ring.Add(now, gossip.Event{Kind: gossip.KindDead, Severity: gossip.Warning, Peer: w.bob.ID(), Name: "node-b", Detail: "silent"})
	want := []*adminpb.Event{
		{Seq: 1, TimeMs: now.Add(-time.Hour).UnixMilli(), Kind: "nominated", Severity: "info", Detail: "long ago"},
		{Seq: 2, TimeMs: now.UnixMilli(), Kind: "dead", Severity: "warning", Peer: w.bob.ID().String(), Name: "node-b", Detail: "silent"},
	}
	for _, c := range []struct {
		since int64
		want  []*adminpb.Event
	}{
		{0, want},          // no limit on the age
		{60_000, want[1:]}, // omits the event that is an hour old
	} {
		stream, err := client.Events(t.Context(), &adminpb.EventsRequest{SinceMs: c.since})
		testutil.NoError(t, err)
		for _, e := range c.want {
			got, err := stream.Recv()
			testutil.NoError(t, err)
			if e.Seq == 2 { // only this event has the exact time that want expects
				wantMessage(t, got, e)
			}
			if got.GetSeq() != e.GetSeq() || got.GetDetail() != e.GetDetail() {
				t.Errorf("got %v, want %v", got, e)
			}
		}
		if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
			t.Errorf("the stream ended with %v, want io.EOF", err)
		}
	}
}

// Closing the ring ends the Events and Watch streams without an error, after the last event has been delivered.
func TestStreamsEndWithTheRing(t *testing.T) {
	client, ring := serve(t, &fakeNode{snapshot: newWorld(t).bare()})
	events, err := client.Events(t.Context(), &adminpb.EventsRequest{Follow: true})
	testutil.NoError(t, err)
	watch, err := client.Watch(t.Context(), &adminpb.WatchRequest{})
	testutil.NoError(t, err)
	// Receive a message on each stream, to be sure that both are running.
	_, err = watch.Recv()
	testutil.NoError(t, err)
	ring.Add(noon, eventWith("first"))
	got, err := events.Recv()
	testutil.NoError(t, err)
	if got.GetDetail() != "first" {
		t.Errorf("got %v, want the event \"first\"", got)
	}
	ring.Add(noon, eventWith("last"))
	ring.Close()
	ring.Close() // a second call is harmless
	got, err = events.Recv()
	testutil.NoError(t, err)
	if got.GetDetail() != "last" {
		t.Errorf("got %v, want the event \"last\"", got)
	}
	if _, err := events.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("Events ended with %v, want io.EOF", err)
	}
	if _, err := watch.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("Watch ended with %v, want io.EOF", err)
	}
}

// Watch sends a snapshot at once, and another one after the node's state has changed.
func TestWatch(t *testing.T) {
	node := &fakeNode{snapshot: newWorld(t).bare()}
	client, _ := serve(t, node)
	stream, err := client.Watch(t.Context(), &adminpb.WatchRequest{})
	testutil.NoError(t, err)
	_, err = stream.Recv()
	testutil.NoError(t, err)
	node.mu.Lock()
	node.snapshot.Name = "renamed"
	node.mu.Unlock()
	node.turn.Add(1) // signals the change
	got, err := stream.Recv()
	testutil.NoError(t, err)
	if got.GetSelf().GetName() != "renamed" {
		t.Errorf("got %v, want the name \"renamed\"", got)
	}
}

// calls returns functions that make the main RPCs with valid requests, by method name.
func calls(ctx context.Context, client adminpb.AdminClient, token pki.Token) map[string]func() error {
	return map[string]func() error{
		"Show": func() error { _, err := client.Show(ctx, &adminpb.ShowRequest{}); return err },
		"Watch": func() error {
			stream, err := client.Watch(ctx, &adminpb.WatchRequest{})
			if err == nil {
				_, err = stream.Recv()
			}
			return err
		},
		"Nominate": func() error { _, err := client.Nominate(ctx, &adminpb.NominateRequest{}); return err },
		"Tokens":   func() error { _, err := client.Tokens(ctx, &adminpb.TokensRequest{}); return err },
		"RevokeToken": func() error {
			_, err := client.RevokeToken(ctx, &adminpb.RevokeTokenRequest{TokenId: "0a"})
			return err
		},
		"Join":   func() error { _, err := client.Join(ctx, &adminpb.JoinRequest{Token: token.Reveal()}); return err },
		"Found":  func() error { _, err := client.Found(ctx, &adminpb.FoundRequest{}); return err },
		"Reload": func() error { _, err := client.Reload(ctx, &adminpb.ReloadRequest{}); return err },
		"Leave":  func() error { _, err := client.Leave(ctx, &adminpb.LeaveRequest{}); return err },
	}
}

// Each RPC maps a node's wrapped error to the same status code, and keeps the error's text.
func TestErrorCodes(t *testing.T) {
	token := newWorld(t).serverToken
	for _, c := range []struct {
		err  error
		want codes.Code
	}{
		{core.ErrNoNetwork, codes.FailedPrecondition},
		{core.ErrHasNetwork, codes.FailedPrecondition},
		{core.ErrRefused, codes.PermissionDenied},
		{core.ErrUnreachable, codes.Unavailable},
		{core.ErrInvalid, codes.InvalidArgument},
		{core.ErrBusy, codes.ResourceExhausted},
		{fanout.ErrQuery, codes.InvalidArgument},
		{fanout.ErrBusy, codes.ResourceExhausted},
		{records.ErrNoToken, codes.NotFound},
		{context.Canceled, codes.Canceled},
		{context.DeadlineExceeded, codes.DeadlineExceeded},
		{errors.New("anything else"), codes.Unknown},
		// The code of a call that the node made itself is not passed on.
		{status.Error(codes.Unavailable, "of another call"), codes.Unknown},
		// If several errors match, the order of statusCodes decides.
		{fmt.Errorf("%w: %w", core.ErrUnreachable, context.DeadlineExceeded), codes.Unavailable},
		{errors.Join(core.ErrUnreachable, core.ErrRefused), codes.PermissionDenied},
	} {
		t.Run(strings.ReplaceAll(c.err.Error(), "\n", " and "), func(t *testing.T) {
			err := fmt.Errorf("do it: %w", c.err)
			client, _ := serve(t, &fakeNode{err: err})
			all := calls(t.Context(), client, token)
			for _, name := range []string{"Show", "Watch", "Tokens", "Reload", "Leave"} { // those that the fake node answers
				t.Run(name, func(t *testing.T) { wantStatus(t, all[name](), c.want, err.Error()) })
			}
		})
	}
}

// The server refuses invalid and oversized requests itself. A Nominate or Join call that reached the fake node would panic.
func TestInvalidRequestsDoNotReachTheNode(t *testing.T) {
	client, _ := serve(t, &fakeNode{})
	_, err := client.Nominate(t.Context(), &adminpb.NominateRequest{Uses: 10_001})
	wantStatus(t, err, codes.InvalidArgument, "nominate: invalid number of uses 10001: must be between 1 and 10000")
	_, err = client.Join(t.Context(), &adminpb.JoinRequest{Token: "x"})
	wantStatus(t, err, codes.InvalidArgument, `join: parse token: not a g2g token: expected a prefix such as "g2gs1_" or "g2gc1_"`)
	stream, err := client.Events(t.Context(), &adminpb.EventsRequest{SinceMs: -5})
	testutil.NoError(t, err)
	_, err = stream.Recv()
	wantStatus(t, err, codes.InvalidArgument, "events: since_ms must not be negative, got -5")
	_, err = client.RevokeToken(t.Context(), &adminpb.RevokeTokenRequest{})
	wantStatus(t, err, codes.InvalidArgument, "revoke: a token ID is required")
	_, err = client.Join(t.Context(), &adminpb.JoinRequest{Token: strings.Repeat("x", MaxMessage)})
	if status.Code(err) != codes.ResourceExhausted {
		t.Errorf("oversized message: got %v, want ResourceExhausted", err)
	}
}

// The node panics in every call. The same server keeps answering, and does not reveal the panic's value.
func TestPanicFailsOnlyItsCall(t *testing.T) {
	client, _ := serve(t, &fakeNode{panics: true})
	for name, call := range calls(t.Context(), client, newWorld(t).serverToken) {
		t.Run(name, func(t *testing.T) {
			wantStatus(t, call(), codes.Internal, "internal error; see the node's log for details")
		})
	}
}

// Counters lists the fake node's two counters in order. The second one is for a single gRPC method.
func TestCounters(t *testing.T) {
	client, _ := serve(t, &fakeNode{snapshot: newWorld(t).snapshot(t)})
	got, err := client.Counters(t.Context(), &adminpb.CountersRequest{})
	testutil.NoError(t, err)
	if c := got.GetCounters(); len(c) != 2 || c[1].GetName() != "asked" || c[1].GetMethod() != "/g2g.v1.Gossip/Ping" || c[1].GetValue() != 5 {
		t.Errorf("got counters %v, want the node's two", c)
	}
}

// An empty service name is valid, so the error names the peer as the cause.
func TestCheckServiceRefusesAPeer(t *testing.T) {
	client, _ := serve(t, &fakeNode{})
	_, err := client.CheckService(t.Context(), &adminpb.FindRequest{Peer: "node-b"})
	wantStatus(t, err, codes.InvalidArgument, "check service: a peer cannot be specified")
}
