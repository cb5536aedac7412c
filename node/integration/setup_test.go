package integration

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/monitor"
)

// Tags can be set and removed in Options.Setup, before the node runs, and peers see the result.
func TestTagsSetInSetupReachPeers(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		a := nw.startFounder()
		b := nw.newNode(1)
		defer a.stop()
		testutil.NoError(t, b.startWith(ctx, node.Options{Token: a.newToken(node.NominateRequest{}).Reveal(), Setup: func(n *node.Node) error {
			if err := n.SetTags(ctx, map[string]string{"a=b": "c"}); !errors.Is(err, node.ErrInvalid) {
				t.Errorf("invalid tag: got %v, want ErrInvalid", err)
			}
			return errors.Join(n.SetTags(ctx, map[string]string{"zone": "eu", "draft": "yes"}), n.RemoveTags(ctx, "draft"))
		}}))
		defer b.Close()
		nw.waitFor(10*time.Second, "the peer sees the tags", func() bool {
			peers, err := a.Peers(ctx)
			return err == nil && len(peers) == 1 && maps.Equal(peers[0].Tags, map[string]string{"zone": "eu"})
		})
	})
}

// No method blocks when Options.Setup calls it, and an ErrNoNetwork says that the node is not running yet. The event loop
// starts after Setup returns, so a method that waited for the loop would hang Start.
func TestNoMethodBlocksInSetup(t *testing.T) {
	calls := map[string]func(context.Context, *testNode) error{
		"AllPeers":  func(ctx context.Context, n *testNode) error { _, err := n.AllPeers(ctx, nil); return err },
		"Broadcast": func(ctx context.Context, n *testNode) error { return n.Broadcast(ctx, "hello", nil) },
		"Evict":     func(ctx context.Context, n *testNode) error { return n.Evict(ctx, node.ID{1}, "") },
		"Vouch":     func(ctx context.Context, n *testNode) error { return n.Vouch(ctx, node.ID{1}) },
		"SetTags":   func(ctx context.Context, n *testNode) error { return n.SetTags(ctx, map[string]string{"a": "b"}) },
	}
	maps.Copy(calls, stoppableMethods)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		a := nw.newNode(0)
		a.cfg.Signature.Source = config.SourceApplication
		testutil.NoError(t, a.startWith(context.Background(), node.Options{Found: "test", Setup: func(n *node.Node) error {
			a.adopt(n)
			for name, call := range calls {
				ctx, cancel := context.WithTimeout(context.Background(), time.Second)
				err := call(ctx, a)
				if ctx.Err() != nil {
					t.Errorf("%s blocked: %v", name, err)
				}
				if errors.Is(err, node.ErrNoNetwork) && !strings.Contains(err.Error(), "not running yet") {
					t.Errorf("%s does not name the cause: %v", name, err)
				}
				cancel()
			}
			return nil
		}}))
		testutil.NoError(t, a.Close())
	})
}

// Start fails instead of ignoring the program's items, or a restriction in g2g.toml.
func TestStartIgnoresNoRestriction(t *testing.T) {
	dir, cfg, opt := t.TempDir(), node.DefaultConfig(), node.Options{Found: "test", NoAdmin: true}
	cfg.Gossip.Listen, cfg.Register.Listen = "127.0.0.1:0", "127.0.0.1:0"
	withItems := opt
	withItems.Items = struct{ node.Items }{}
	if _, err := node.Start(t.Context(), dir, cfg, withItems); !errors.Is(err, node.ErrInvalid) {
		t.Errorf("items with the default source: got %v, want ErrInvalid", err)
	}

	testutil.NoError(t, os.WriteFile(filepath.Join(dir, config.FileName), []byte("data.rate = '0'\n"), 0o600))
	if _, err := node.Start(t.Context(), dir, cfg, opt); !errors.Is(err, node.ErrInvalid) || !strings.Contains(err.Error(), "data.rate") {
		t.Errorf("an ignored data.rate: got %v, want ErrInvalid that names it", err)
	}
	loaded := testutil.Must(config.Load(dir, func(string) string { return "" }, nil))
	loaded.Config.Gossip, loaded.Config.Register = cfg.Gossip, cfg.Register
	testutil.NoError(t, testutil.Must(node.Start(t.Context(), dir, loaded.Config, opt)).Close())
}

// A node warns about Monitor.Listen exactly when it has no effect.
func TestIgnoredSettingsAreLogged(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		for i, c := range []struct {
			name, listen           string
			monitored, wantWarning bool
		}{
			{name: "monitor address", listen: "127.0.0.1:0", wantWarning: true},
			{name: "monitor address with a handler", listen: "127.0.0.1:0", monitored: true},
			{name: "defaults"},
		} {
			var log strings.Builder
			tn := nw.newNode(i)
			tn.cfg.Monitor.Listen = c.listen
			testutil.NoError(t, tn.startWith(nw.t.Context(), node.Options{Found: "test", Log: slog.New(slog.NewTextHandler(&log, nil))}))
			if c.monitored {
				monitor.Collector(tn.Node.Node)
			}
			nw.advance(time.Minute)
			tn.stop()

			if got := log.String(); strings.Contains(got, "ignoring") != c.wantWarning {
				t.Errorf("%s: logged %q, want a warning: %t", c.name, got, c.wantWarning)
			}
		}
	})
}
