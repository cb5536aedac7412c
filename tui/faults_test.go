package tui

import (
	"slices"
	"strings"
	"testing"

	tea "github.com/charmbracelet/bubbletea"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// The recordings in testdata/faults are named after a fault and the node that shows it. Each was made
// with g2g top --batch -n 2 --record on a network of four processes without samples: db provides
// redis to web1. In the relay recordings, web2 provides files to web1 through the relay gw.
func TestFourNodeFaults(t *testing.T) {
	var screens strings.Builder
	// summary must appear in the summary line, and below anywhere on the screen.
	for _, c := range []struct{ recording, summary, below string }{
		{"healthy-web1", "● 3 peers alive, none late or dead", "calls db"},
		{"denied-web2", "✗ redis: db denies this node", "on db, run g2g route allow redis"},
		{"denied-db", "▲ redis: this node denies web2", "if you trust web2, run g2g route allow redis"},
		{"backend-web1", "✗ redis: backend unhealthy on db", "on db, run g2g why --service redis"},
		{"backend-db", "✗ redis: backend unhealthy on this node", "connection refused"},
		{"role-web1", "✗ redis: db lacks the role cache", "0 of 1"},
		{"relay-gw", "▲ relay gw (this node) throttles traffic to web2", "raise relay.rate on this node"},
		{"relay-web2", "▲ relay gw throttles traffic to this node", "raise relay.rate on gw"},
		{"partition-web1", "possible partition: 2 of 3 silent (", "redis: db is unreachable"},
		{"partition-db", "PARTITION: 2 of 3 silent", "not responding"},
	} {
		m := replayed(t, openRecording(t, "faults/"+c.recording), Size{80, 24})
		wantOnScreen(t, m, c.below, "Latency groups", "Query order", "Signature staleness", "[1 Overview] 2 Peer  3 Events  4 Services  5 Tokens")
		screen := m.View()
		summaryRow := m.body().y - 2 // above the tab bar
		if !strings.Contains(line(screen, summaryRow), c.summary) || strings.Contains(strings.ToLower(screen), "data") {
			t.Errorf("%s: want %q in the summary, and nothing about data:\n%s", c.recording, c.summary, screen)
		}
		// Only a healthy network has a summary in the good color, and it has no warning symbols.
		m.renderer = colored(t)
		looksHealthy := strings.Contains(line(m.View(), summaryRow), m.renderer.open[bold|good])
		healthy := strings.HasPrefix(c.recording, "healthy")
		if looksHealthy != healthy || (healthy && strings.ContainsAny(screen, "✗▲◐")) {
			t.Errorf("%s: the summary is green: %t; want green, without warning symbols, only for a healthy network\n%s",
				c.recording, looksHealthy, screen)
		}
		screens.WriteString(c.recording + "\n" + screen + "\n\n")
	}
	golden(t, "faults/screens.txt", []byte(screens.String()))
}

// A provider counts as usable only if the forward's allow list admits it, and as in use only if it is usable too.
func TestProvidersAsTheForwardSeesThem(t *testing.T) {
	m := replayed(t, openRecording(t, "well"), Size{80, 24})
	// Of the three providers, node-2 is listed as in use but lacks the role, node-3 is idle, and node-4 is in use.
	changeSnapshot(m, func(s *adminpb.Snapshot) {
		s.Self.Forwards[0].Allow = []string{"role:greeter"}
		for _, p := range s.Peers {
			if p.Name != "node-2" {
				p.Roles = []string{"greeter"}
			}
			if p.Name != "node-3" {
				s.Self.Forwards[0].InUse = append(s.Self.Forwards[0].InUse, p.Id)
			}
		}
	})
	wantOnScreen(t, m, "2 of 3", "calls node-4")
	press(m, "4") // the services page
	for _, row := range []string{"node-4 ● healthy ◀ in use", "node-3 ● healthy -", "node-2 ▲ lacks the role greeter -"} {
		if !strings.Contains(strings.Join(strings.Fields(m.View()), " "), row) {
			t.Errorf("no %q in\n%s", row, m.View())
		}
	}
	press(m, "1 / node-2 enter 2") // the peer page of node-2
	wantOnScreen(t, m, "demo.Greeter (grpc, lacks the role greeter)")
}

// Whatever the state of staging, it is not why the forward for production fails, even if it has a forward of its own.
func TestStagingIsNotTheProblemOfProduction(t *testing.T) {
	member := func(env, state, backend string, roles ...string) *adminpb.Peer {
		return &adminpb.Peer{
			Id: env, Name: env, State: state, Roles: roles, Tags: map[string]string{"env": env},
			Offers: []*adminpb.Offer{{Service: "db", Health: backend}},
		}
	}
	forwards := []*adminpb.ProxyRule{{Service: "db?env=prod", Allow: []string{"role:db"}}, {Service: "db?env=staging", Allow: []string{"role:db"}}}
	for want, production := range map[string]*adminpb.Peer{
		"no usable provider":        member("prod", "left", "healthy", "db"),
		"backend unhealthy on prod": member("prod", "alive", "unhealthy", "db"),
		"prod lacks the role db":    member("prod", "alive", "healthy"),
	} {
		for _, staging := range []*adminpb.Peer{
			member("staging", "alive", "healthy", "db"), member("staging", "alive", "healthy"), member("staging", "alive", "unhealthy", "db"),
		} {
			for count := 1; count <= len(forwards); count++ {
				s := &adminpb.Snapshot{Self: &adminpb.Self{Forwards: forwards[:count]}, Peers: []*adminpb.Peer{staging, production}}
				svc := servicesOf(&snapshot{Snapshot: s})[0]
				if got := svc.problem(false); got != want {
					t.Errorf("with %d forwards and %v: got %q, want %q", count, staging, got, want)
				}
				if usable := svc.names(provider.usable); count == 1 && len(usable) > 0 {
					t.Errorf("got %q as usable, want none", usable)
				}
			}
		}
	}
}

// The three peers of a region that is cut off have an unknown divergence, and do not count as in sync.
func TestSilentPeersAreNotInSync(t *testing.T) {
	m := replayed(t, openRecording(t, "region-cut"), Size{160, 48})
	wantOnScreen(t, m, "unknown  -     node-3, node-7, node-11", "data in sync with 8 of 11")
}

// The peer page (2) shows only the failure threshold that applies now, and not the direct threshold as well.
func TestPeerPageShowsOneThreshold(t *testing.T) {
	m := replayed(t, openRecording(t, "well"), Size{80, 24})
	press(m, "2")
	wantOnScreen(t, m, "┃5.9s threshold")
	if n := strings.Count(m.View(), "threshold"); n != 1 || strings.Contains(m.View(), "2.0s direct") {
		t.Errorf("the page has several thresholds:\n%s", m.View())
	}
}

// A click on a tab opens its page.
func TestClickOnATab(t *testing.T) {
	m := liveModel(t, "well", Size{60, 16})
	// Go backward, because the overview is already open. The tab bar is on line 2.
	for _, p := range slices.Backward([]page{overviewPage, peerPage, eventsPage, servicesPage, tokensPage}) {
		x := strings.Index(line(m.View(), 2), tabs[p])
		m.Update(tea.MouseMsg{X: x, Y: 2, Button: tea.MouseButtonLeft, Action: tea.MouseActionPress})
		if m.ui.page != p {
			t.Errorf("a click on %s opens page %d, want %d", tabs[p], m.ui.page, p)
		}
	}
}

// A command is shown in full or not at all, because a truncated one can mean something else: g2g roles set removes the roles that
// it omits.
func TestFieldsNeverCutACommand(t *testing.T) {
	fields := []field{textField("error", plain, "denied"), textField("fix", plain, "run g2g roles set web-1 first second third fourth last")}
	for height := 1; height < 6; height++ {
		c := newCanvas(30, height)
		drawFields(c.area(), fields)
		var text strings.Builder
		for _, cell := range c.cells {
			text.WriteRune(cell.r)
		}
		// "g2g" and "last" are the first and last words of the command.
		if strings.Contains(text.String(), "g2g") != strings.Contains(text.String(), "last") {
			t.Errorf("height %d: the command is truncated: %s", height, text.String())
		}
	}
}

// The summary line agrees with the rows of clients, and does not mention certificates that renew in time.
func TestSummaryOfAHealthyNetwork(t *testing.T) {
	m := replayed(t, openRecording(t, "well"), Size{120, 36})
	changeSnapshot(m, func(s *adminpb.Snapshot) {
		s.Peers[0].Mode = "client"
		s.Peers[0].State = "dead"
	})
	summary := line(m.View(), m.body().y-2)
	if !strings.Contains(summary, "● 10 peers alive, 1 client dead") || strings.Contains(summary, "cert") {
		t.Errorf("got the summary %q, want one that counts the dead client and names no certificate", summary)
	}

	changeSnapshot(m, func(s *adminpb.Snapshot) {
		const hour = 3600
		now := s.TimeMs / 1000
		s.Peers[1].Name = "slow"
		s.Peers[1].Leaf = &adminpb.Leaf{NotBefore: now - 20*hour, NotAfter: now + 4*hour}
	})
	wantOnScreen(t, m, "cert renewal overdue: slow")
}
