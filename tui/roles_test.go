package tui

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// withRoles returns a dashboard in which ams-2 holds db and backup, and ams-3 holds web through a
// standing token. ams-4 only claims db in a tag, and that token in its link.
func withRoles(t *testing.T) (*model, *fakeConsole) {
	t.Helper()
	m, console := withConsole(t)
	changeSnapshot(m, func(s *adminpb.Snapshot) {
		s.Self.Roles, s.Self.MayGrant, s.Self.RolesState, s.Self.HasRules = []string{"admin"}, []string{"*"}, "synchronized", true
		peer := func(name string) *adminpb.Peer {
			return s.Peers[slices.IndexFunc(s.Peers, func(p *adminpb.Peer) bool { return p.GetName() == name })]
		}
		db, pod, impostor := peer("ams-2"), peer("ams-3"), peer("ams-4")
		postgres := &adminpb.Offer{Service: "postgres", Protocol: "tcp", Health: "healthy"}
		db.Roles, db.Offers = []string{"backup", "db"}, []*adminpb.Offer{postgres}
		pod.Roles, pod.Chain[0].TokenId, pod.Chain[1].TokenId = []string{"web"}, "first", "7374616e64696e01"
		impostor.Tags, impostor.Chain[0].TokenId = map[string]string{"role": "db"}, "first"
		impostor.Offers = []*adminpb.Offer{postgres, {Service: "db", Protocol: "tcp", Health: "healthy"}}
	})
	m.Update(tokensMsg{list: &adminpb.TokensResponse{Nominations: []*adminpb.Nomination{
		{TokenId: "first", Label: "pods", Mode: "client", Standing: true, Used: 1, NotAfter: start.Unix() + 9000, Roles: []string{"web"}},
		{TokenId: "second", Label: "web", Mode: "server", Uses: 1, NotAfter: start.Unix() + 100, MayGrant: []string{"db", "web"}},
	}}})
	m.Update(eventsMsg{[]*adminpb.Event{
		{TimeMs: start.UnixMilli(), Kind: "late", Name: "ams-2", Detail: "of the holder", Roles: []string{"db"}},
		{TimeMs: start.UnixMilli(), Kind: "tags", Name: "ams-4", Detail: "claims role:db"},
	}})
	return m, console
}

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

func TestRoleTermMatchesOnlyRoles(t *testing.T) {
	for _, c := range []struct{ keys, want, not string }{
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
		if wantOnScreen(t, m, c.want); strings.Contains(m.View(), c.not) {
			t.Errorf("%s shows %q:\n%s", c.keys, c.not, m.View())
		}
	}
}

func TestRolesAreSetOnTheRightSubject(t *testing.T) {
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
		if wantOnScreen(t, m, "the preview", "Sure?"); len(console.applied) > 0 {
			t.Fatalf("%s: applied before the confirmation", c.open)
		}
		if typeAndFinish(m, "y"); !slices.Equal(console.applied, []string{c.want}) {
			t.Errorf("%s: applied %q, want %q", c.open, console.applied, c.want)
		}
	}
}

func TestRolesCannotAlwaysBeSet(t *testing.T) {
	for _, c := range []struct {
		keys, want string
		prepare    func(*model)
	}{
		{"3 o", "no peer or token is selected", func(*model) {}},
		{"4 o", "no peer or token is selected", func(*model) {}},
		{"o", "too old for roles", func(m *model) { m.snap.Self.RolesState = "" }},
		{"/ role: enter", "too old to report roles", func(m *model) {
			m.snap.Self.RolesState = ""
			m.opt.ParseFilter = func(string) (Match, error) { return func(*adminpb.Peer) bool { return false }, nil }
		}},
		{"o", "run g2g top --allow-actions", func(m *model) { m.ui.keys = newKeys(false, nil) }},
		{"o", "a recording is read-only", func(m *model) { m.ui.keys, m.link.replay = newKeys(false, nil), true }},
	} {
		m, _ := withRoles(t)
		c.prepare(m)
		typeAndFinish(m, c.keys)
		if wantOnScreen(t, m, c.want); m.ui.dialog != nil {
			t.Errorf("%s: a dialog is open", c.want)
		}
	}
}

func TestOwnRolesAppearOnceRolesAreInUse(t *testing.T) {
	m, _ := withConsole(t)
	changeSnapshot(m, func(s *adminpb.Snapshot) { s.Self.MayGrant, s.Self.RolesState = []string{"*"}, "synchronizing" })
	if screen := m.View(); strings.Contains(screen, "holds") || strings.Contains(screen, "ROLES") {
		t.Errorf("a network without roles shows them:\n%s", screen)
	}
	changeSnapshot(m, func(s *adminpb.Snapshot) { s.Self.MayGrant = []string{"db"} })
	wantOnScreen(t, m, "this node  holds no roles and may grant db (synchronizing)")
	changeSnapshot(m, func(s *adminpb.Snapshot) { s.Self.Roles = slices.Repeat([]string{"long-role"}, 16) })
	wantOnScreen(t, m, "… and may grant db", "(synchronizing)")
}
