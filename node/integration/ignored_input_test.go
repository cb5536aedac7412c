package integration

import (
	"bytes"
	"context"
	"errors"
	"log"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/memnet"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// A defaultLog collects what the default logger prints.
type defaultLog struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *defaultLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

// expect checks that one line has been logged for each of texts since the last call, and that each text appears. Without
// texts, it checks that nothing has been logged.
func (l *defaultLog) expect(t *testing.T, texts ...string) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	got := l.text.String()
	l.text.Reset()
	if strings.Count(got, "\n") != len(texts) {
		t.Errorf("want %d warnings, got %q", len(texts), got)
	}
	for _, text := range texts {
		if !strings.Contains(got, text) {
			t.Errorf("no warning with %q in %q", text, got)
		}
	}
}

// If a program sets no logger, the default logger warns it of input that Start ignores, and of problems with the node's
// membership. The test replaces the default logger's output, so it does not run in parallel.
func TestStartWarnsWithoutALogger(t *testing.T) {
	var logged defaultLog
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	testutil.Bubble(t, func(t *testing.T) {
		nw := &testNetwork{t: t, net: memnet.New(func(netip.Addr, netip.Addr) time.Duration { return 40 * time.Millisecond })}
		ctx := context.Background()
		founder, member, outsider := nw.newNode(0), nw.newNode(1), nw.newNode(2)
		restart := func(tn *testNode, opt node.Options) {
			t.Helper()
			testutil.NoError(t, tn.Close())
			testutil.NoError(t, tn.startWith(ctx, opt))
		}

		// Options that agree with the node's membership cause no warning, but the name of another network does.
		testutil.NoError(t, founder.startWith(ctx, node.Options{Found: "forest"}))
		token := founder.newToken(node.NominateRequest{}).Reveal()
		testutil.NoError(t, member.startWith(ctx, node.Options{Token: token}))
		restart(member, node.Options{Token: token})
		restart(member, node.Options{Found: "forest"})
		testutil.NoError(t, member.Membership())
		logged.expect(t)
		restart(member, node.Options{Found: "meadow"})
		logged.expect(t, "ignoring Options.Found")

		// An evicted node warns of its eviction, and that it ignores a new token.
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, member}, 1)
		testutil.NoError(t, founder.Evict(ctx, member.ID(), "stolen"))
		nw.waitFor(10*time.Second, "the node knows of its eviction",
			func() bool { return errors.Is(member.Membership(), node.ErrRefused) })
		logged.expect(t, "stolen")
		restart(member, node.Options{Token: founder.newToken(node.NominateRequest{}).Reveal()})
		if err := member.Membership(); !errors.Is(err, node.ErrRefused) || !strings.Contains(err.Error(), "stolen") {
			t.Errorf("Membership right after the start of an evicted node: got %v, want ErrRefused with the reason", err)
		}
		logged.expect(t, "instead of using the token", "stolen")
		testutil.NoError(t, member.Close())
		if err := member.Membership(); !errors.Is(err, node.ErrStopped) {
			t.Errorf("Membership after Close: got %v, want ErrStopped", err)
		}

		// A node founds a second network of the same name, although its seed address leads to the first.
		outsider.start()
		if err := outsider.Membership(); !errors.Is(err, node.ErrNoNetwork) {
			t.Errorf("Membership before a join: got %v, want ErrNoNetwork", err)
		}
		outsider.cfg.Seeds = []string{founder.Info().Gossip}
		restart(outsider, node.Options{Found: "forest"})
		nw.advance(time.Minute)
		logged.expect(t, "a seed address leads to a node outside this network")

		// Start ignores the configuration file, and warns while the file's tags are missing from the program's settings.
		testutil.NoError(t, os.WriteFile(filepath.Join(founder.dir, store.ConfigFile), []byte("name = 'old'\ntags = ['a=b']\n"),
			0o600))
		restart(founder, node.Options{})
		logged.expect(t, "settings=[tags]")
		loaded, err := config.Load(founder.dir, func(string) string { return "" }, nil)
		testutil.NoError(t, err)
		founder.cfg.Tags = loaded.Config.Tags
		restart(founder, node.Options{})
		logged.expect(t)

		// No member is running when a node tries to join.
		token = founder.newToken(node.NominateRequest{}).Reveal()
		testutil.NoError(t, errors.Join(founder.Close(), outsider.Close()))
		short, cancel := context.WithTimeout(ctx, 400*time.Millisecond)
		defer cancel()
		if err := nw.newNode(3).startWith(short, node.Options{Token: token}); !errors.Is(err, node.ErrUnreachable) {
			t.Errorf("Start with no member running: got %v, want ErrUnreachable", err)
		}
		logged.expect(t, "cannot reach any member to join")
	})
}

// Start gives up on a join that cannot succeed, and otherwise ends with the last real cause.
func TestStartExplainsAFailedJoin(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes, joiner := nw.startServers(2), nw.newNode(2)
		// fails checks that Start fails with wantErr and wantText. With a limit of an hour, Start must give up by itself.
		// With a shorter one, it must keep trying until the deadline.
		fails := func(limit time.Duration, token pki.Token, at string, wantErr error, wantText string) error {
			t.Helper()
			ctx, cancel := context.WithTimeout(context.Background(), limit)
			defer cancel()
			err := joiner.startWith(ctx, node.Options{Token: token.Reveal(), At: at, Log: slog.New(slog.DiscardHandler)})
			wantDeadline := limit < time.Hour
			if !errors.Is(err, wantErr) || !strings.Contains(err.Error(), wantText) ||
				errors.Is(err, context.DeadlineExceeded) != wantDeadline {
				t.Errorf("got %v, want %v with %q", err, wantErr, wantText)
			}
			return err
		}
		token, ofEvicted := nodes[0].newToken(node.NominateRequest{Life: time.Minute}), nodes[1].newToken(node.NominateRequest{})
		fails(time.Hour, token, nodes[0].Info().Gossip, node.ErrUnreachable, "this is a gossip port")
		nw.advance(5 * time.Second)
		testutil.NoError(t, nodes[0].Evict(context.Background(), nodes[1].ID(), "stolen"))
		fails(time.Hour, ofEvicted, nodes[0].Info().Register, node.ErrRefused, "issuer is no longer a member")
		stopAll(nodes)

		// Dials fail for 100 ms and then hang. The error must name the earlier failure, not only the deadline.
		dial, hangAt := joiner.dial, time.Now().Add(100*time.Millisecond)
		joiner.dial = func(ctx context.Context, address string) (net.Conn, error) {
			if time.Now().Before(hangAt) {
				return nil, errors.New("the cable is unplugged")
			}
			<-ctx.Done()
			return nil, ctx.Err()
		}
		fails(1200*time.Millisecond, token, "", node.ErrUnreachable, "the cable is unplugged")
		if err := fails(500*time.Millisecond, token, "", node.ErrUnreachable, token.Addresses[0]); errors.Is(err, node.ErrRefused) {
			t.Errorf("an address that does not respond: got %v, which must not be ErrRefused", err)
		}
		joiner.dial = dial
		fails(time.Hour, token, "", node.ErrRefused, "the token expired")
	})
}

// If the registration port is bound to another host than the gossip port, tokens name the registration host, so a join
// works. The node does not offer that port to relayed members.
func TestJoinWithPortsOnDifferentHosts(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder(func(tn *testNode) {
			second := nw.net.Host("10.9.9.9")
			tn.cfg.Register.Listen = "10.9.9.9:0"
			tn.bind = func(address string) (net.Listener, error) {
				if address == tn.cfg.Register.Listen {
					return second.Listen(address)
				}
				return tn.host.Listen(address)
			}
		})
		nodes := []*testNode{founder, nw.joinServer(1, founder)}
		nw.waitForAlivePeers(10*time.Second, nodes, 1)
		if port := founder.parts.Relays.RegisterPort; port != 0 {
			t.Errorf("relayed members would name port %d at the gossip host", port)
		}
		stopAll(nodes)
	})
}
