package node

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Start does what the folder needs: it founds, joins, or comes back; and refuses what nobody asked for.
func TestStart(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		a, b := nw.newNode(0), nw.newNode(1)
		if err := a.startWith(ctx, Options{}); !errors.Is(err, ErrNoNetwork) || a.Node != nil {
			t.Errorf("an empty folder: %v", err)
		}
		if err := a.startWith(ctx, Options{Found: "x", Token: "y"}); !errors.Is(err, ErrInvalid) {
			t.Errorf("it founds and joins: %v", err)
		}
		for what, set := range map[string]func(*Node) error{
			"no set-up":                    func(*Node) error { return errors.New("no set-up") },
			"Options.Setup panicked: boom": func(*Node) error { panic("boom") },
		} {
			if err := a.startWith(ctx, Options{Found: "forest", Setup: set}); err == nil || !strings.Contains(err.Error(), what) {
				t.Errorf("got %v, want %s", err, what)
			}
		}
		var early *Node
		if err := a.startWith(ctx, Options{Found: "forest", Setup: func(n *Node) error { early = n; return nil }}); err != nil || early != a.Node {
			t.Fatal(err)
		}
		token := a.newToken(NominateRequest{}).Reveal()
		if err := b.startWith(ctx, Options{Token: "g2gs1_nonsense"}); !errors.Is(err, ErrInvalid) {
			t.Errorf("it joined with a token that is none: %v", err)
		}
		if err := b.startWith(ctx, Options{Token: token + "\n"}); err != nil { // as a file has it
			t.Fatal(err)
		}
		nw.waitForAlivePeers(10*time.Second, []*testNode{a, b}, 1)
		for _, opt := range []Options{{}, {Token: token}, {Found: "forest"}} {
			if err := b.Close(); err != nil {
				t.Error(err)
			}
			if err := b.startWith(ctx, opt); err != nil {
				t.Fatalf("it comes back with %+v: %v", opt, err)
			}
			nw.waitForAlivePeers(10*time.Second, []*testNode{a, b}, 1)
		}
		other := nw.newNode(2)
		if err := other.startWith(ctx, Options{Found: "other"}); err != nil {
			t.Fatal(err)
		}
		foreign := other.newToken(NominateRequest{}).Reveal()
		if err := errors.Join(other.Close(), b.Close()); err != nil {
			t.Error(err)
		}
		if err := b.startWith(ctx, Options{Token: foreign}); !errors.Is(err, ErrHasNetwork) {
			t.Errorf("a member with another network's token: %v", err)
		}
		if err := a.Close(); err != nil {
			t.Error(err)
		}
	})
}

// A node that reaches no member tries again until one is up, for as long as its context allows, and takes a refusal for an answer.
func TestStartWaitsForTheAcceptor(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		a, b := nw.startFounder(), nw.newNode(1)
		token := a.newToken(NominateRequest{}).Reveal()
		a.stop()
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		var log bytes.Buffer
		opt := Options{Token: token, Log: slog.New(slog.NewJSONHandler(&log, nil))}
		if err := b.startWith(ctx, opt); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, ErrUnreachable) {
			t.Errorf("with no member up: %v", err)
		}
		if !regexp.MustCompile(`"after":"[2-4](\.\d+)?s"`).MatchString(log.String()) {
			t.Errorf("it does not say when it tries again: %s", log.String())
		}
		started := make(chan error, 1)
		go func() { started <- b.startWith(context.Background(), Options{Token: token}) }()
		nw.advance(time.Minute)
		a.start()
		if err := <-started; err != nil {
			t.Fatal(err)
		}
		c := nw.newNode(2)
		if err := c.startWith(context.Background(), Options{Token: token}); !errors.Is(err, ErrRefused) {
			t.Errorf("with a token that was used: %v", err)
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
		a.stop()
	})
}

// The first call of a node that has just started waits until a peer is heard of that serves it; one that no peer serves fails within seconds.
func TestFirstCallAfterAStart(t *testing.T) {
	runNetwork(t, 20*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder(withEcho)
		n := nw.newNode(1)
		opt := Options{Token: f.newToken(NominateRequest{}).Reveal()}
		for range 2 { // it joins, and comes back
			if err := n.startWith(context.Background(), opt); err != nil {
				t.Fatal(err)
			}
			for target, want := range map[string]codes.Code{"g2g:///test.Echo": codes.OK, "g2g:///test.Other": codes.Unavailable} {
				conn, err := n.NewClient(target)
				if err != nil {
					t.Fatal(err)
				}
				began := time.Now()
				err = callEchoContext(context.Background(), conn)
				if status.Code(err) != want || time.Since(began) > 6*time.Second {
					t.Errorf("%s after %s: %v", target, time.Since(began), err)
				}
				if err := conn.Close(); err != nil {
					t.Error(err)
				}
			}
			if err := n.Close(); err != nil {
				t.Error(err)
			}
		}
		f.stop()
	})
}

// Close ends a start that waits for an acceptor, and a network that was asked for meanwhile is not founded once its asker was told that it is not.
func TestEndOfAStartThatWaits(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		a, b := nw.startFounder(), nw.newNode(1)
		token := a.newToken(NominateRequest{}).Reveal()
		a.stop()
		opened, started := make(chan *Node, 1), make(chan error, 1)
		go func() {
			started <- b.startWith(context.Background(), Options{Token: token, Setup: func(n *Node) error {
				if _, err := n.Join(context.Background(), Token{}, "10.0.0.1:1"); !errors.Is(err, ErrInvalid) {
					t.Errorf("Join before the node runs: %v", err)
				}
				opened <- n
				return nil
			}})
		}()
		n := <-opened
		<-n.Ready()
		synctest.Wait() // its first try is under way
		given, cancel := context.WithCancel(context.Background())
		cancel()
		if _, err := (adminBackend{n}).Found(given, "late"); !errors.Is(err, context.Canceled) || n.Info().Member {
			t.Errorf("Found for an asker that has gone: %v", err)
		}
		if _, err := n.Join(given, Token{}, ""); !errors.Is(err, context.Canceled) {
			t.Errorf("Join for an asker that has gone: %v", err)
		}
		if err := n.Close(); err != nil {
			t.Error(err)
		}
		if err := <-started; !errors.Is(err, ErrStopped) {
			t.Errorf("got %v", err)
		}
	})
}
