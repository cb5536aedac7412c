//go:build unix

package restart

import (
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// An heir is a program that has inherited items.
type heir struct {
	Program
	items []sockets.HandoverItem
}

func (h heir) Inherited() []sockets.HandoverItem { return h.items }

func accepts(address net.Addr) bool {
	conn, err := net.Dial(address.Network(), address.String())
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

// Inherit closes a listener at once if the settings no longer have it, so that another can bind its address.
func TestInheritKeepsOnlyConfiguredListeners(t *testing.T) {
	const anyPort = "127.0.0.1:0"
	dir := testenv.ShortTempDir(t)
	keptPath, removedPath := filepath.Join(dir, "kept"), filepath.Join(dir, "removed")
	var cfg config.Config
	cfg.Gossip.Listen = anyPort
	cfg.Forwards = []config.Rule{{Service: "kept", Address: anyPort, Allow: config.Allow("*")}, {Service: "kept", Address: "unix:" + keptPath, Allow: config.Allow("*")}}

	var previous sockets.Handover
	addresses, wanted := map[string]net.Addr{}, map[string]bool{}
	keep := func(address, purpose string, want bool) {
		key, l := sockets.ListenerKey(address, purpose), testutil.Must(sockets.ListenForward(address, net.Listen))
		addresses[key], wanted[key] = l.Addr(), want
		previous.KeepListener(key, l)
	}
	keep(anyPort, "gossip", true)
	keep(anyPort, "register", false)
	keep(anyPort, "kept", true)
	keep(anyPort, "removed", false)
	keep("unix:"+keptPath, "kept", true)
	keep("unix:"+removedPath, "removed", false)
	admin, _, err := sockets.ListenAdmin(dir)
	testutil.NoError(t, err)
	addresses[sockets.AdminKey], wanted[sockets.AdminKey] = admin.Addr(), true
	previous.KeepListener(sockets.AdminKey, admin)

	unknown := testutil.Must(os.Open(dir))
	items := append(previous.TakeKept(), sockets.HandoverItem{Name: "from a later release", File: unknown})
	in := Inherit(heir{items: items}, dir, cfg)
	for key, want := range wanted {
		l := in.Sockets.TakeListener(key)
		if inherited := l != nil; inherited != want {
			t.Errorf("%s: got inherited = %t, want %t", key, inherited, want)
		}
		if l != nil {
			if !accepts(addresses[key]) {
				t.Errorf("%s accepts no connection", key)
			}
			_ = l.Close()
		}
	}

	// No duplicate keeps a socket open.
	for _, item := range items {
		if item.File.Close() == nil {
			t.Errorf("the file of %s %s was left open", item.Name, item.Data)
		}
	}
	if left := testutil.Must(os.ReadDir(dir)); len(left) > 0 {
		t.Errorf("got the files %v after all listeners were closed, want none", left)
	}
}
