package tui

import (
	"context"
	"strings"
	"time"

	tea "github.com/charmbracelet/bubbletea"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// A Console gives the dashboard the g2g commands that explain peers and change the network. Each
// method that returns a Plan only previews its change. Methods may be called concurrently.
type Console interface {
	Why(ctx context.Context, id string) (Explanation, error)
	Evict(ctx context.Context, id string) (Plan, error)
	Vouch(ctx context.Context, peer string) (Plan, error) // takes a name, an ID or an ID prefix
	Forget(ctx context.Context, id string) (Plan, error)
	RevokeToken(ctx context.Context, id string) (Plan, error)
	EditTags(ctx context.Context, edits string) (Plan, error) // takes "KEY=VALUE, -KEY"
	SetRoles(ctx context.Context, change RoleChange) (Plan, error)
}

// A RoleChange replaces the roles of either a peer or the members of a token. Without any roles, it
// also removes the right to grant roles.
type RoleChange struct {
	Peer, Token string // IDs
	Roles       []string
}

// An Explanation is the output of g2g why.
type Explanation struct {
	Reasons []string // a sentence each on the peer's state, latency group and query position
	Full    string
}

// A Plan is a change that awaits confirmation. Its target is fixed.
type Plan struct {
	Command  string // the equivalent g2g command
	Preview  string
	Question string
	Answer   string // the text that confirms the change; empty if pressing y does

	// Apply makes the change and describes what it did, even if it fails partway. It is nil if there
	// is nothing to change.
	Apply func(context.Context) (string, error)
}

type (
	// planMsg delivers the preview that a dialog is waiting for.
	planMsg struct {
		to   *dialog
		plan Plan
		err  error
	}
	// resultMsg delivers the final text of a dialog.
	resultMsg struct {
		to   *dialog
		text string
		err  error
	}
)

// consoleTime limits a call to the Console, which may have to search the whole network.
const consoleTime = 2 * time.Minute

// inBackground returns a command that calls f with a deadline.
func inBackground(ctx context.Context, timeout time.Duration, f func(context.Context) tea.Msg) tea.Cmd {
	return func() tea.Msg {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return f(ctx)
	}
}

// preview opens a dialog, and returns a command that fills it with the plan for a target.
func (m *model) preview(title, target string, makePlan func(context.Context, string) (Plan, error)) tea.Cmd {
	d := &dialog{title: title, phase: loading}
	m.ui.dialog = d
	return inBackground(m.ctx, consoleTime, func(ctx context.Context) tea.Msg {
		p, err := makePlan(ctx, target)
		return planMsg{d, p, err}
	})
}

// confirm shows a plan and asks whether to apply it.
func (m *model) confirm(msg planMsg) {
	d, plan := msg.to, msg.plan
	if m.ui.dialog != d { // the user canceled while it was loading
		return
	}
	if msg.err != nil || plan.Apply == nil {
		d.finish(plan.Preview, msg.err)
		return
	}

	d.phase = confirming
	d.text = plan.Preview
	d.command = plan.Command

	p := newPrompt(plan.Question, "")
	p.yesNo = plan.Answer == ""
	p.cancel = (*model).cancelDialog
	p.done = func(m *model, typed string) tea.Cmd {
		if !p.yesNo && strings.TrimSpace(typed) != plan.Answer {
			m.ui.dialog = nil
			m.fail("nothing was changed: the confirmation does not match " + plan.Answer)
			return nil
		}

		d.phase = applying
		return inBackground(m.ctx, consoleTime, func(ctx context.Context) tea.Msg {
			text, err := plan.Apply(ctx)
			return resultMsg{d, text, err}
		})
	}
	m.ui.prompt = p
}

func (m *model) cancelDialog() {
	m.ui.dialog = nil
	m.note("canceled; nothing was changed")
}

// cancelIfReplaced withdraws an unanswered question when another node appears in the data directory.
func (m *model) cancelIfReplaced(nodeID string) {
	replaced := m.nodeID != "" && m.nodeID != nodeID
	m.nodeID = nodeID
	loadingPlan := m.ui.dialog != nil && m.ui.dialog.phase == loading
	pending := m.ui.prompt != nil || loadingPlan
	if replaced && pending {
		m.ui.dialog, m.ui.prompt = nil, nil
		m.fail("canceled: another node now uses this data directory")
	}
}

// target returns the peer that a change would apply to, or nil. The events view shows no selection.
func (m *model) target() *adminpb.Peer {
	if m.ui.page == eventsPage {
		return nil
	}
	return m.selected()
}

// onPeer previews a change to the selected peer.
func (m *model) onPeer(verb string, makePlan func(context.Context, string) (Plan, error)) tea.Cmd {
	p := m.target()
	if p == nil {
		m.fail(noPeerSelected)
		return nil
	}
	return m.preview(verb+" "+name(p), p.GetId(), makePlan)
}

// vouch reinstates the selected peer if it is evicted. Otherwise it asks for a name, because an
// evicted peer does not stay in the list.
func (m *model) vouch() tea.Cmd {
	if m.target().GetState() == "evicted" {
		return m.onPeer("Vouch for", m.opt.Console.Vouch)
	}
	p := newPrompt("Vouch for which evicted peer? Name or ID: ", "")
	p.done = func(m *model, typed string) tea.Cmd {
		typed = strings.TrimSpace(typed)
		if typed == "" {
			return nil
		}
		return m.preview("Vouch for "+typed, typed, m.opt.Console.Vouch)
	}
	m.ui.prompt = p
	return nil
}

func (m *model) revokeToken() tea.Cmd {
	t := m.selectedToken()
	if t == nil || m.ui.page != tokensPage {
		m.fail("no token is selected; press 5 to list the tokens")
		return nil
	}
	return m.preview("Revoke token "+t.GetTokenId(), t.GetTokenId(), m.opt.Console.RevokeToken)
}

// editTags asks for changes to the tags of the local node. No node can change another node's tags.
func (m *model) editTags() {
	if m.snap == nil {
		m.fail("not connected to the node")
		return
	}
	title := "Edit the tags of this node, " + m.snap.GetSelf().GetName()
	m.edit(title, tagsText(m.snap.GetSelf().GetTags()), newPrompt("Changes: ", ""), m.opt.Console.EditTags)
}

// edit shows instructions in a dialog and opens the prompt p. It previews the plan for what the user then types.
func (m *model) edit(title, instructions string, p *prompt, makePlan func(context.Context, string) (Plan, error)) {
	m.ui.dialog = &dialog{title: title, phase: confirming, text: instructions}
	p.cancel = (*model).cancelDialog
	p.done = func(m *model, typed string) tea.Cmd { return m.preview(title, typed, makePlan) }
	m.ui.prompt = p
}

// tagsText returns the instructions for editing tags, followed by the current tags.
func tagsText(tags []*adminpb.Tag) string {
	var b strings.Builder
	b.WriteString("Type KEY=VALUE to set a tag, or -KEY to remove one. Separate changes with commas.\n\nCurrent tags:")
	for _, t := range tags {
		b.WriteString("\n  " + t.GetKey() + "=" + t.GetValue())
		if t.GetOrigin() == "config" {
			b.WriteString("  (from the configuration)")
		}
	}
	if len(tags) == 0 {
		b.WriteString(" none")
	}
	return b.String()
}
