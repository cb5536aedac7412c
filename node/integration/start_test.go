package integration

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

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/pki"
)

// Start founds a network, joins one or resumes its membership, depending on the data directory. It refuses options that
// are missing or contradict each other or the directory.
func TestStart(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		a, b := nw.newNode(0), nw.newNode(1)
		if err := a.startWith(ctx, node.Options{}); !errors.Is(err, node.ErrNoNetwork) || a.Node != nil {
			t.Errorf("Start in an empty data directory without options: got %v, want ErrNoNetwork", err)
		}
		if err := a.startWith(ctx, node.Options{Found: "x", Token: "y"}); !errors.Is(err, node.ErrInvalid) {
			t.Errorf("Start with both Found and Token: got %v, want ErrInvalid", err)
		}

		// An error or a panic in Setup fails Start.
		for wantText, setup := range map[string]func(*node.Node) error{
			"no set-up":                    func(*node.Node) error { return errors.New("no set-up") },
			"Options.Setup panicked: boom": func(*node.Node) error { panic("boom") },
		} {
			if err := a.startWith(ctx, node.Options{Found: "forest", Setup: setup}); err == nil || !strings.Contains(err.Error(), wantText) {
				t.Errorf("got %v, want %s", err, wantText)
			}
		}
		var fromSetup *node.Node
		if err := a.startWith(ctx, node.Options{Found: "forest", Setup: func(n *node.Node) error { fromSetup = n; return nil }}); err != nil || fromSetup != a.Node.Node {
			t.Fatalf("Start: got %v, want success with the node that Setup received", err)
		}
		token := a.newToken(node.NominateRequest{}).Reveal()
		if err := b.startWith(ctx, node.Options{Token: "g2gs1_nonsense"}); !errors.Is(err, node.ErrInvalid) {
			t.Errorf("Start with a malformed token: got %v, want ErrInvalid", err)
		}
		if err := b.startWith(ctx, node.Options{Token: token + "\n"}); err != nil { // as read from a file
			t.Fatal(err)
		}
		nw.waitForAlivePeers(10*time.Second, []*testNode{a, b}, 1)

		// A member resumes its membership, whatever the options say about joining or founding.
		for _, opt := range []node.Options{{}, {Token: token}, {Found: "forest"}} {
			if err := b.Close(); err != nil {
				t.Error(err)
			}
			if err := b.startWith(ctx, opt); err != nil {
				t.Fatalf("restart with %+v: %v", opt, err)
			}
			nw.waitForAlivePeers(10*time.Second, []*testNode{a, b}, 1)
		}
		other := nw.newNode(2)
		if err := other.startWith(ctx, node.Options{Found: "other"}); err != nil {
			t.Fatal(err)
		}
		foreign := other.newToken(node.NominateRequest{}).Reveal()
		if err := errors.Join(other.Close(), b.Close()); err != nil {
			t.Error(err)
		}
		if err := b.startWith(ctx, node.Options{Token: foreign}); !errors.Is(err, node.ErrHasNetwork) {
			t.Errorf("Start of a member with another network's token: got %v, want ErrHasNetwork", err)
		}
		if err := a.Close(); err != nil {
			t.Error(err)
		}
	})
}

// If no member is reachable, Start retries until one is, or until its context ends. It does not retry after a refusal.
func TestStartWaitsForTheAcceptor(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		a, b := nw.startFounder(), nw.newNode(1)
		token := a.newToken(node.NominateRequest{}).Reveal()
		a.stop()
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		var log bytes.Buffer
		opt := node.Options{Token: token, Log: slog.New(slog.NewJSONHandler(&log, nil))}
		if err := b.startWith(ctx, opt); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, node.ErrUnreachable) {
			t.Errorf("Start with no member running: got %v, want DeadlineExceeded and ErrUnreachable", err)
		}
		if !regexp.MustCompile(`"after":"[2-4](\.\d+)?s"`).MatchString(log.String()) {
			t.Errorf("the log does not give the time until the next attempt: %s", log.String())
		}

		// Without a deadline, Start succeeds when the acceptor returns a minute later.
		started := make(chan error, 1)
		go func() { started <- b.startWith(context.Background(), node.Options{Token: token}) }()
		nw.advance(time.Minute)
		a.start()
		if err := <-started; err != nil {
			t.Fatal(err)
		}
		c := nw.newNode(2)
		if err := c.startWith(context.Background(), node.Options{Token: token}); !errors.Is(err, node.ErrRefused) {
			t.Errorf("Start with a used token: got %v, want ErrRefused", err)
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
		a.stop()
	})
}

// The first call of a node that has just started waits until it has found a provider. If there is none, the call fails
// within seconds.
func TestFirstCallAfterAStart(t *testing.T) {
	runNetwork(t, 20*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder(withEcho)
		n := nw.newNode(1)
		opt := node.Options{Token: f.newToken(node.NominateRequest{}).Reveal()}
		for range 2 { // it joins, and then restarts
			if err := n.startWith(context.Background(), opt); err != nil {
				t.Fatal(err)
			}
			for target, want := range map[string]codes.Code{"g2g:///test.Echo": codes.OK, "g2g:///test.Other": codes.Unavailable} {
				conn, err := n.NewClientAllowing(target, node.Allow("*"))
				if err != nil {
					t.Fatal(err)
				}
				began := time.Now()
				err = callEchoContext(context.Background(), conn)
				if status.Code(err) != want || time.Since(began) > 6*time.Second {
					t.Errorf("%s: got %v after %s, want %s within 6s", target, err, time.Since(began), want)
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

// Close interrupts a Start that waits for an acceptor. A Found or Join that is canceled meanwhile has no effect.
func TestCloseInterruptsAWaitingStart(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		a, b := nw.startFounder(), nw.newNode(1)
		token := a.newToken(node.NominateRequest{}).Reveal()
		a.stop()
		opened := make(chan *host.Node, 1)
		started := make(chan error, 1)
		go func() {
			started <- b.startWith(context.Background(), node.Options{Token: token, Setup: func(public *node.Node) error {
				n := &host.Node{Node: public}
				if _, err := n.Join(context.Background(), pki.Token{}, "10.0.0.1:1"); !errors.Is(err, node.ErrInvalid) {
					t.Errorf("Join before the node runs: got %v, want ErrInvalid", err)
				}
				opened <- n
				return nil
			}})
		}()
		n := <-opened
		<-n.Ready()
		synctest.Wait() // until its first attempt to join has begun
		canceled, cancel := context.WithCancel(context.Background())
		cancel()
		if _, err := partsOf(n.Node).Enroller.Found(canceled, "late", nil); !errors.Is(err, context.Canceled) || n.Info().Member {
			t.Errorf("Found with a canceled context: got %v, want context.Canceled and no membership", err)
		}
		if _, err := n.Join(canceled, pki.Token{}, ""); !errors.Is(err, context.Canceled) {
			t.Errorf("Join with a canceled context: got %v, want context.Canceled", err)
		}
		if err := n.Close(); err != nil {
			t.Error(err)
		}
		if err := <-started; !errors.Is(err, node.ErrStopped) {
			t.Errorf("Start: got %v, want ErrStopped", err)
		}
	})
}
