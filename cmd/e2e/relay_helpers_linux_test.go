package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
)

// newUnreachableSite returns a node on loopback whose advertised address refuses connections.
func newUnreachableSite(t testing.TB, name string) *site {
	t.Helper()
	// While the test holds the port on 127.0.0.1, no wildcard listener can open it on 127.0.0.2.
	_, port, _ := net.SplitHostPort(listenLoopback(t).Addr().String())
	s := newSite(t, name)
	s.flags = append(s.flags, "--advertise", net.JoinHostPort("127.0.0.2", port))
	return s
}

// newNonRelaySite returns a reachable node on loopback that does not offer to relay.
func newNonRelaySite(t testing.TB, name string) *site {
	t.Helper()
	s := newSite(t, name)
	s.env = []string{"G2G_RELAY_OFFER=false"}
	return s
}

// pollUntil calls check until it returns nil. After the timeout, it fails the test with the last error.
func pollUntil(t testing.TB, timeout time.Duration, check func() error) {
	t.Helper()
	deadline, ticker := time.Now().Add(timeout), time.NewTicker(200*time.Millisecond)
	defer ticker.Stop()
	for err := check(); err != nil; err = check() {
		if time.Now().After(deadline) {
			t.Fatalf("after %s: %v", timeout, err)
		}
		<-ticker.C
	}
}

// decode runs a command with -o json and stores its output in v.
func (s *site) decode(v any, command string, args ...string) {
	s.t.Helper()
	out := s.run(command, append(args, "-o", "json")...)
	if err := json.Unmarshal([]byte(out), v); err != nil {
		s.t.Fatalf("%s: g2g %s: %v: %s", s.name, command, err, out)
	}
}

// A peerPath is the part of g2g peers that says how a peer is reached.
type peerPath struct {
	Name   string `json:"name"`
	Via    string `json:"via"`
	Relays []any  `json:"relays"`
}

// pathTo returns how s reaches a peer.
func (s *site) pathTo(peer *site) peerPath {
	s.t.Helper()
	var paths []peerPath
	s.decode(&paths, "peers")
	for _, p := range paths {
		if p.Name == peer.name {
			return p
		}
	}
	s.t.Fatalf("%s does not list %s", s.name, peer.name)
	return peerPath{}
}

// relayedBytes returns how many bytes the node has relayed since it started.
func (s *site) relayedBytes() int64 {
	s.t.Helper()
	var status struct {
		Relaying struct {
			Bytes int64 `json:"bytes"`
		} `json:"relaying"`
	}
	s.decode(&status, "status")
	return status.Relaying.Bytes
}

// events returns the recorded events of one kind.
func (s *site) events(kind string) (events []api.EventView) {
	s.t.Helper()
	s.ask(func(ctx context.Context, c *api.Client) error {
		return c.Events(ctx, 0, false, func(e api.EventView) error {
			if e.Kind == kind {
				events = append(events, e)
			}
			return nil
		})
	})
	return events
}

// awaitRelay returns once s has reported that it is reachable through the relay.
func (s *site) awaitRelay(relay *site) {
	s.t.Helper()
	awaitEvent(s, "relay", "now reachable through relay "+relay.name)
}

// checkNeverDead fails the test if any of the sites has ever marked one of them dead.
func checkNeverDead(t testing.TB, sites ...*site) {
	t.Helper()
	for _, observer := range sites {
		for _, e := range observer.events("dead") {
			for _, s := range sites {
				if e.Name == s.name {
					t.Errorf("%s marked %s dead at %s: %s", observer.name, s.name, e.Time, e.Detail)
				}
			}
		}
	}
}

// pingAll returns once each site has pinged every other.
func pingAll(sites ...*site) {
	for _, from := range sites {
		for _, to := range sites {
			if from != to {
				pollUntil(from.t, clitest.Timeout, func() error { return from.ping(to) })
			}
		}
	}
}

// ping sends one ping to a peer.
func (s *site) ping(peer *site) error {
	if out, err := s.command("g2g", "ping", "-c", "1", "--dir", s.dir, peer.name).CombinedOutput(); err != nil {
		return fmt.Errorf("%s cannot ping %s: %w: %s", s.name, peer.name, err, out)
	}
	return nil
}
