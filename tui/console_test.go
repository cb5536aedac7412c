package tui

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	tea "github.com/charmbracelet/bubbletea"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// A fakeConsole records the changes that are applied.
type fakeConsole struct {
	preview  string
	applyErr error
	applied  []string
}

// plan returns a plan that records "VERB TARGET" when it is applied. The user confirms it by typing answer, or y if that
// is empty.
func (c *fakeConsole) plan(verb, target, answer string) (Plan, error) {
	return Plan{
		Command: "g2g " + verb, Preview: c.preview, Question: "Sure?", Answer: answer,
		Apply: func(context.Context) (string, error) {
			c.applied = append(c.applied, verb+" "+target)
			return "result of " + verb, c.applyErr
		},
	}, nil
}

func (c *fakeConsole) Why(context.Context, string) (Explanation, error) {
	return Explanation{Reasons: []string{c.preview}, Full: c.preview}, nil
}

func (c *fakeConsole) Evict(_ context.Context, id string) (Plan, error) {
	return c.plan("evict", id, "sure")
}

func (c *fakeConsole) Vouch(_ context.Context, peer string) (Plan, error) {
	return c.plan("vouch", peer, "")
}

func (c *fakeConsole) Forget(_ context.Context, id string) (Plan, error) {
	return c.plan("forget", id, "")
}

func (c *fakeConsole) RevokeToken(_ context.Context, id string) (Plan, error) {
	return c.plan("revoke", id, "")
}

func (c *fakeConsole) EditTags(_ context.Context, edits string) (Plan, error) {
	return c.plan("tags", edits, "")
}

func (c *fakeConsole) SetRoles(_ context.Context, change RoleChange) (Plan, error) {
	return c.plan("roles", fmt.Sprint(cmp.Or(change.Peer, "token "+change.Token), " ", change.Roles), "")
}

// withConsole returns a live 80x24 dashboard that allows actions and has the tokens "first" and "second".
func withConsole(t *testing.T) (*model, *fakeConsole) {
	t.Helper()
	m := liveModel(t, "well", Size{80, 24})
	c := &fakeConsole{preview: "the preview"}
	m.opt.Console = c
	m.ui.keys = newKeys(true, nil)
	m.ui.actions = true
	m.Update(tokensMsg{list: &adminpb.TokensResponse{Nominations: []*adminpb.Nomination{
		{TokenId: "first", Uses: 1, NotAfter: worldEnd.Unix() + 200}, {TokenId: "second", Uses: 1, NotAfter: worldEnd.Unix() + 100},
	}}})
	return m, c
}

// finish runs a command, and those that follow from it, and delivers their messages.
func finish(m *model, cmd tea.Cmd) {
	if cmd == nil {
		return
	}
	msg := cmd()
	if batch, ok := msg.(tea.BatchMsg); ok {
		for _, cmd := range batch {
			finish(m, cmd)
		}
		return
	}
	_, next := m.Update(msg)
	finish(m, next)
}

// typeAndFinish is like press, but completes the work that each key starts.
func typeAndFinish(m *model, keys string) {
	for k := range strings.FieldsSeq(keys) {
		_, cmd := m.Update(keyOf(k))
		finish(m, cmd)
	}
}

func wantOnScreen(t *testing.T, m *model, texts ...string) {
	t.Helper()
	screen := m.View()
	for _, text := range texts {
		if !strings.Contains(screen, text) {
			t.Errorf("no %q in\n%s", text, screen)
		}
	}
}

// An action applies to the target that its preview showed, even if that peer or token disappears before the confirmation.
func TestActionKeepsItsTargetWhenRowsChange(t *testing.T) {
	peer := idOf("syd-1")
	// open holds the keys that select a target and open the preview, and confirm those that confirm it.
	for _, c := range []struct{ open, confirm, want string }{
		{"/ syd-1 enter esc e", "sure enter", "evict " + peer},
		{"/ syd-1 enter esc F", "y", "forget " + peer},
		{"5 down D", "y", "revoke second"},
		{"V ams-2 enter", "y", "vouch ams-2"},
		{"T a=b enter", "y", "tags a=b"},
	} {
		m, console := withConsole(t)
		typeAndFinish(m, c.open)
		wantOnScreen(t, m, "the preview", "Sure?", "Equivalent command: g2g ")

		// Remove the selected peer and replace the tokens, and then try to move the cursor.
		next := proto.Clone(m.snap.Snapshot).(*adminpb.Snapshot)
		next.Peers = slices.DeleteFunc(next.Peers, func(p *adminpb.Peer) bool { return p.GetId() == peer })
		m.Update(snapshotMsg{next})
		m.Update(tokensMsg{list: &adminpb.TokensResponse{Nominations: []*adminpb.Nomination{{TokenId: "third", Uses: 1}}}})
		typeAndFinish(m, "down up")
		if len(console.applied) > 0 {
			t.Fatalf("%s: applied before the confirmation", c.open)
		}
		typeAndFinish(m, c.confirm)
		if !slices.Equal(console.applied, []string{c.want}) {
			t.Errorf("%s: applied %q, want %q", c.open, console.applied, c.want)
		}
	}
}

// Any input but the expected answer closes the dialog without applying the change.
func TestOnlyTheAnswerConfirms(t *testing.T) {
	// Evicting (e) expects "sure" and enter. Forgetting (F), revoking (D) and editing tags (T) expect a lowercase y.
	for _, keys := range []string{"e enter", "e y enter", "e sure esc", "F enter", "F n", "F Y", "F esc", "5 D enter", "T a=b esc y"} {
		m, console := withConsole(t)
		m.opt.Out = &strings.Builder{} // outside a prompt, y writes to the clipboard
		typeAndFinish(m, keys)
		if len(console.applied) > 0 || m.ui.dialog != nil {
			t.Errorf("%s: applied %q, and the dialog is %+v", keys, console.applied, m.ui.dialog)
		}
	}
}

// y does not confirm forgetting a peer (F) unless the preview is on the screen.
func TestUnseenPreviewCannotBeConfirmed(t *testing.T) {
	m, console := withConsole(t)
	_, loadPreview := m.Update(keyOf("F"))
	typeAndFinish(m, "y") // before the preview arrives
	finish(m, loadPreview)
	m.Update(tea.WindowSizeMsg{Width: 40, Height: 10})
	typeAndFinish(m, "y") // while the terminal is too small to show it
	m.Update(tea.WindowSizeMsg{Width: 80, Height: 24})
	wantOnScreen(t, m, "Sure?")

	// A preview that arrives after the user has canceled opens no prompt.
	typeAndFinish(m, "esc")
	_, loadPreview = m.Update(keyOf("F"))
	typeAndFinish(m, "esc")
	finish(m, loadPreview) // after the user canceled
	if len(console.applied) > 0 || m.ui.prompt != nil {
		t.Errorf("applied %q, and the prompt is %+v", console.applied, m.ui.prompt)
	}
}

// If a change fails partway, the dialog shows both the error and what was done.
func TestPartialFailureShowsErrorAndResult(t *testing.T) {
	m, console := withConsole(t)
	console.applyErr = errors.New("2 members did not answer")
	typeAndFinish(m, "F y") // forget the selected peer, and confirm
	wantOnScreen(t, m, "error: 2 members did not answer", "result of forget")
}

// A preview that is longer than the screen scrolls, and the question stays visible.
func TestLongPreviewScrolls(t *testing.T) {
	m, console := withConsole(t)
	console.preview = strings.Repeat("a member\n", 50) + "the last member"
	typeAndFinish(m, "F")
	wantOnScreen(t, m, "lines 1-19 of 53") // 51 lines of preview, an empty line and the command
	typeAndFinish(m, "pgdown pgdown")
	wantOnScreen(t, m, "the last member", "Sure?")
}

// A new token that is wider than the screen is wrapped, not truncated.
func TestNewTokenIsShownInFull(t *testing.T) {
	m, _ := withConsole(t)
	token := "g2gt1_" + strings.Repeat("abcdefghij", 40)
	m.Update(doneMsg{command: "g2g nominate", text: token, secret: true})
	if got := strings.Join(strings.Fields(m.View()), ""); !strings.Contains(got, token) {
		t.Errorf("the token is incomplete:\n%s", m.View())
	}
}

// Evict (e) and forget (F) refuse to act on a peer that the screen does not show as selected.
func TestHiddenPeerIsNotATarget(t *testing.T) {
	m, _ := withConsole(t)
	// The peer is hidden first by a filter, then by the events page, and then by the services page.
	for _, keys := range []string{"/ nobody enter e", "esc 3 e", "4 F"} {
		typeAndFinish(m, keys)
		wantOnScreen(t, m, noPeerSelected)
	}
}

// changeSnapshot delivers a changed copy of the current snapshot.
func changeSnapshot(m *model, change func(*adminpb.Snapshot)) {
	next := proto.Clone(m.snap.Snapshot).(*adminpb.Snapshot)
	change(next)
	m.Update(snapshotMsg{next})
}

// If a snapshot from another node arrives while a question is open, the question is withdrawn and y no longer confirms it.
func TestPromptIsCanceledWhenTheNodeIsReplaced(t *testing.T) {
	// The keys edit the tags, forget a peer and rotate the certificate.
	for _, keys := range []string{"T a=b enter", "F", "R"} {
		m, console := withConsole(t)
		m.opt.Out = &strings.Builder{} // outside a prompt, y writes to the clipboard
		m.call = func(call) tea.Cmd { t.Errorf("%s: the node was called", keys); return nil }
		typeAndFinish(m, keys)
		changeSnapshot(m, func(s *adminpb.Snapshot) { s.Self.Id = idOf("another") })
		wantOnScreen(t, m, "canceled: another node")
		typeAndFinish(m, "y")
		if len(console.applied) > 0 {
			t.Errorf("%s: applied %q", keys, console.applied)
		}
	}
}

// An error is shown even if the failed command alone is wider than the footer.
func TestLongErrorIsShownInFull(t *testing.T) {
	m, _ := withConsole(t)
	m.Update(doneMsg{command: "g2g ping ams-2 --dir " + strings.Repeat("/long", 20), err: errors.New("connection refused")})
	wantOnScreen(t, m, "error: connection refused")
}

// If peers share a name, the equivalent command that the why dialog (w) shows uses the peer's ID.
func TestCommandNamesAnAmbiguousPeerByID(t *testing.T) {
	m, _ := withConsole(t)
	changeSnapshot(m, func(s *adminpb.Snapshot) {
		for _, p := range s.GetPeers() {
			p.Name = "twin"
		}
	})
	typeAndFinish(m, "w")
	wantOnScreen(t, m, m.selected().GetId())
}

// Tokens have no history, so the tokens page lists them only while the screen is not rewound.
func TestRewoundScreenHasNoTokens(t *testing.T) {
	m, _ := withConsole(t)
	changeSnapshot(m, func(s *adminpb.Snapshot) { s.TimeMs += 10_000 })
	typeAndFinish(m, "5 <") // open the tokens page, and rewind
	wantOnScreen(t, m, "tokens have no history")
	typeAndFinish(m, "space")    // resume
	wantOnScreen(t, m, "second") // the ID of a token
}

// The services page (4) shows a service as excluded if its providers are healthy but this node's forward may use none of
// them.
func TestForwardThatExcludesEveryProviderIsNotUp(t *testing.T) {
	m := replayed(t, openRecording(t, "well"), Size{80, 24})
	typeAndFinish(m, "4")
	wantOnScreen(t, m, "● up")
	changeSnapshot(m, func(s *adminpb.Snapshot) { s.Self.Forwards[0].Providers = 0 })
	wantOnScreen(t, m, "demo.Greeter: no usable provider", "✗ excluded", "allow list")
}

// If a provider denies this node's forward, the services page (4) shows the cause, the fix and the number of denied calls.
func TestDeniedForwardIsNotUp(t *testing.T) {
	m := replayed(t, openRecording(t, "well"), Size{100, 30})
	typeAndFinish(m, "4")
	changeSnapshot(m, func(s *adminpb.Snapshot) {
		s.Self.Forwards[0].Checks = []*adminpb.PathCheck{{Cause: "denied", ProviderName: "db", Message: "not in the list"}}
		s.Self.ServiceStats = []*adminpb.ServiceStats{{Service: "demo.Greeter", Side: "client", Refused: 30}}
	})
	wantOnScreen(t, m, "demo.Greeter: db denies this node", "✗ denied", "denied (db): not in the list", "g2g route allow", "30 denied")
}
