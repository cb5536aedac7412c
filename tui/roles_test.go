package tui

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// withRoles returns a dashboard in which ams-2 holds the roles db and backup, and ams-3 holds web through the standing
// token "first". ams-4 is an impostor: it claims db in a tag and that token in its admission, but holds no role.
func withRoles(t *testing.T) (*model, *fakeConsole) {
	t.Helper()
	m, console := withConsole(t)
	changeSnapshot(m, func(s *adminpb.Snapshot) {
		s.Self.Roles = []string{"admin"}
		s.Self.MayGrant = []string{"*"}
		s.Self.RolesState = "synchronized"
		peer := func(name string) *adminpb.Peer {
			return s.Peers[slices.IndexFunc(s.Peers, func(p *adminpb.Peer) bool { return p.GetName() == name })]
		}
		db, pod, impostor := peer("ams-2"), peer("ams-3"), peer("ams-4")
		postgres := &adminpb.Offer{Service: "postgres", Protocol: "tcp", Health: "healthy"}
		db.Roles, db.Offers = []string{"backup", "db"}, []*adminpb.Offer{postgres}
		pod.Roles = []string{"web"}
		pod.Chain[0].TokenId = "first"
		pod.Chain[1].TokenId = "7374616e64696e01" // begins with standingMark
		impostor.Tags, impostor.Chain[0].TokenId = map[string]string{"role": "db"}, "first"
		impostor.Offers = []*adminpb.Offer{postgres, {Service: "db", Protocol: "tcp", Health: "healthy"}}
	})
	m.Update(tokensMsg{list: &adminpb.TokensResponse{Nominations: []*adminpb.Nomination{
		{TokenId: "first", Label: "pods", Mode: "client", Standing: true, Used: 1, NotAfter: worldEnd.Unix() + 9000, Roles: []string{"web"}},
		{TokenId: "second", Label: "web", Mode: "server", Uses: 1, NotAfter: worldEnd.Unix() + 100, MayGrant: []string{"db", "web"}},
	}}})
	m.Update(eventsMsg{[]*adminpb.Event{
		{TimeMs: worldEnd.UnixMilli(), Kind: "late", Name: "ams-2", Detail: "of the holder", Roles: []string{"db"}},
		{TimeMs: worldEnd.UnixMilli(), Kind: "tags", Name: "ams-4", Detail: "claims role:db"},
	}})
	return m, console
}

// With roles in use, the overview, the peer, services and tokens pages and the roles dialog (o) match their golden file.
func TestScreensWithRoles(t *testing.T) {
	var b strings.Builder
	for _, size := range sizes[1:4] {
		m, _ := withRoles(t)
		m.w, m.h = size.Width, size.Height
		for _, keys := range []string{"1", "2", "4 down", "5", "down", "1 down o"} {
			press(m, keys)
			b.WriteString("after " + keys + "\n" + m.View() + "\n\n")
		}
	}
	golden(t, "roles.txt", []byte(b.String()))
}

// On the events (3), services (4) and tokens (5) pages, the filter role:NAME matches granted roles, and not the same word
// in an event's text, a service's name or a token's label. It ignores case and accepts patterns, but not a part of a name.
func TestRoleTermMatchesOnlyRoles(t *testing.T) {
	for _, c := range []struct{ keys, want, unwanted string }{
		{"3 / role:db", "of the holder", "claims"},
		{"3 / !role:db", "claims", "of the holder"},
		{"4 / role:db", "▸postgres", "\n db "},
		{"5 / role:WEB", "▸first", "second"},
		{"5 / role:w*", "▸first", "second"},
		{"5 / role:we", "no tokens match", "first"},
	} {
		m, _ := withRoles(t)
		m.opt.ParseFilter = func(string) (Match, error) { return nil, errors.ErrUnsupported } // only for peers
		typeAndFinish(m, c.keys)
		wantOnScreen(t, m, c.want)
		if strings.Contains(m.View(), c.unwanted) {
			t.Errorf("%s shows %q:\n%s", c.keys, c.unwanted, m.View())
		}
	}
}

// The roles dialog (o) changes the selected peer or token. For ams-3, which joined with a standing token, it changes the
// token. For ams-4, which only claims that token, it changes the peer.
func TestRolesAreSetOnTheRightSubject(t *testing.T) {
	// The keys in open lead to a dialog that contains shown. The user then types edit, and the console receives want.
	for _, c := range []struct{ open, shown, edit, want string }{
		{"/ ams-2 enter o", "Roles: backup db █", "web,x", "roles " + idOf("ams-2") + " [backup db web x]"},
		{"/ ams-2 enter enter o", "Current roles: backup, db", strings.Repeat("backspace ", 10), "roles " + idOf("ams-2") + " []"},
		{"/ ams-3 enter o", "ALL members", "db", "roles token first [web db]"},
		{"/ ams-4 enter o", "Set the roles of ams-4", "db", "roles " + idOf("ams-4") + " [db]"},
		{"5 o", "token first (pods)", "", "roles token first [web]"},
	} {
		m, console := withRoles(t)
		typeAndFinish(m, c.open)
		wantOnScreen(t, m, c.shown)
		typeAndFinish(m, c.edit+" enter")
		wantOnScreen(t, m, "the preview", "Sure?")
		if len(console.applied) > 0 {
			t.Fatalf("%s: applied before the confirmation", c.open)
		}
		typeAndFinish(m, "y")
		if !slices.Equal(console.applied, []string{c.want}) {
			t.Errorf("%s: applied %q, want %q", c.open, console.applied, c.want)
		}
	}
}

// Without a selection, without --allow-actions or in a recording, the dashboard explains why roles are
// unavailable and opens no dialog.
func TestRolesCannotAlwaysBeSet(t *testing.T) {
	for _, c := range []struct {
		keys, want string
		prepare    func(*model)
	}{
		{"3 o", "no peer or token is selected", func(*model) {}},
		{"4 o", "no peer or token is selected", func(*model) {}},
		{"o", "run g2g top --allow-actions", func(m *model) { m.ui.keys = newKeys(false, nil) }},
		{"o", "a recording is read-only", func(m *model) { m.ui.keys, m.link.replay = newKeys(false, nil), true }},
	} {
		m, _ := withRoles(t)
		c.prepare(m)
		typeAndFinish(m, c.keys)
		wantOnScreen(t, m, c.want)
		if m.ui.dialog != nil {
			t.Errorf("%s: a dialog is open", c.want)
		}
	}
}

// The node's own roles are shown only once roles are in use. The right to grant all roles is no sign of that, but the
// right to grant a named role is.
func TestOwnRolesAppearOnceRolesAreInUse(t *testing.T) {
	m, _ := withConsole(t)
	changeSnapshot(m, func(s *adminpb.Snapshot) { s.Self.MayGrant, s.Self.RolesState = []string{"*"}, "synchronizing" })
	if screen := m.View(); strings.Contains(screen, "holds") || strings.Contains(screen, "ROLES") {
		t.Errorf("a network without roles shows them:\n%s", screen)
	}
	changeSnapshot(m, func(s *adminpb.Snapshot) { s.Self.MayGrant = []string{"db"} })
	wantOnScreen(t, m, "this node  holds no roles and may grant db (synchronizing)")
	// A long list of roles is truncated, so that the rest of the text stays visible.
	changeSnapshot(m, func(s *adminpb.Snapshot) { s.Self.Roles = slices.Repeat([]string{"long-role"}, 16) })
	wantOnScreen(t, m, "… and may grant db", "(synchronizing)")
}
