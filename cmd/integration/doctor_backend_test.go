package integration

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// The test of g2g doctor replaces the node's finding about a TCP backend that has recovered unnoticed. Neither doctor nor
// why connects to a backend without health checks, or claims that it works.
func TestDoctorTestsTCPBackends(t *testing.T) {
	testenv.Medium(t)
	const checked, unchecked = "127.0.0.1:1", "127.0.0.1:2"
	var up atomic.Bool
	n := nodetest.Start(t, 1, func(_ int, cfg *node.Config, opt *node.Options) {
		cfg.Routes = []config.Rule{
			{Service: "db", Protocol: config.ProtocolTCP, Address: checked, Allow: node.Allow("*")},
			{Service: "transfer", Protocol: config.ProtocolTCP, Address: unchecked, Allow: node.Allow("*"), NoHealthCheck: true},
		}
		opt.NoAdmin = false
		opt.Dial = func(_ context.Context, address string) (net.Conn, error) {
			if address == unchecked {
				t.Error("the node connected to a backend without health checks")
			}
			if address != checked || !up.Load() {
				return nil, errors.New("connection refused")
			}
			conn, _ := net.Pipe()
			return conn, nil
		}
	})[0]
	dir := filepath.Dir(n.Info().Admin)
	if err := os.Chmod(dir, 0o700); err != nil {
		t.Fatal(err)
	}

	found, _ := runDoctor(t, dir)
	clitest.WantContains(t, found, "problem route the backend for db failed its test")
	clitest.WantContains(t, found, "for transfer is not tested")
	clitest.WantContains(t, run(t, "", nil, "why", "transfer", "--dir", dir).out, "not tested")

	up.Store(true)
	found, _ = runDoctor(t, dir)
	clitest.WantContains(t, found, "for db is accepting connections")
	if strings.Contains(found, "problem route") {
		t.Errorf("after the backend has recovered, doctor still reports it:\n%s", found)
	}
}
