package serve

import (
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/cmd/internal/local"
)

func TestReadyLine(t *testing.T) {
	i := local.NodeInfo{Name: "b", ID: clitest.FakeID(2), Admin: "/x/admin.sock"}
	if got, want := readyLine(i), "ready name=b id="+clitest.FakeID(2)+" gossip=- register=- admin=/x/admin.sock"; got != want {
		t.Errorf("readyLine = %q, want %q", got, want)
	}
	const gossip, register = "127.0.0.1:1", "[::]:2" // only printed
	i.Gossip, i.Register = gossip, register
	if got, want := readyLine(i), "ready name=b id="+clitest.FakeID(2)+" gossip=127.0.0.1:1 register=[::]:2 admin=/x/admin.sock"; got != want {
		t.Errorf("readyLine = %q, want %q", got, want)
	}
}
