package tui

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/charmbracelet/bubbles/key"
	tea "github.com/charmbracelet/bubbletea"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// A Control binds a key to an action on the selected node of a demo. Brief is the label in the
// footer, and Help is the description on the help screen. Do performs the action, and Command
// returns the equivalent g2g command.
type Control struct {
	Key, Brief, Help string
	Command          func(node string) string
	Do               func(ctx context.Context, node string) error
}

// A call is an action on the node, with the equivalent g2g command.
type call struct {
	command string
	do      func(ctx context.Context, node adminpb.AdminClient) (string, error)
	secret  bool // the result is a token, which must be shown in full
}

// doneMsg is the result of a call.
type doneMsg struct {
	command, text string
	err           error
	secret        bool
}

const (
	// actionTimeout limits an action.
	actionTimeout = 15 * time.Second
	// pings is how many round trips a ping measures.
	pings = 3
)

// newCaller returns a function that turns a call into a command. Each command uses its own
// connection and has a deadline.
func newCaller(ctx context.Context, dial Dial) func(call) tea.Cmd {
	return func(c call) tea.Cmd {
		return inBackground(ctx, actionTimeout, func(ctx context.Context) tea.Msg {
			conn, err := dial(ctx)
			if err != nil {
				return doneMsg{c.command, "", err, c.secret}
			}
			defer conn.Close()
			text, err := c.do(ctx, conn)
			return doneMsg{c.command, text, err, c.secret}
		})
	}
}

// showFailure reports a failed call in the footer. If the text is too long for the footer, it opens a
// dialog instead, unless that would replace another dialog or a prompt.
func (m *model) showFailure(d doneMsg) {
	text := d.command + ": " + errorText(d.err)
	if width(text) < m.w || m.ui.dialog != nil || m.ui.prompt != nil {
		m.fail(text)
		return
	}
	m.ui.note = ""
	m.ui.dialog = &dialog{title: "Action failed", command: d.command}
	m.ui.dialog.finish("", d.err)
}

// done shows the result of a call: a new token in a dialog, and other results in the footer.
func (m *model) done(d doneMsg) {
	if d.secret {
		// Close the placeholder that ask opened while waiting for the token.
		m.ui.dialog = nil
	}
	if d.err != nil {
		m.showFailure(d)
		return
	}
	if d.secret {
		m.ui.note = ""
		m.ui.dialog = &dialog{
			title: "New token", text: "This token is shown only once. Pass it to g2g join.", secret: d.text, command: d.command, phase: finished,
		}
		return
	}
	if d.text == "" {
		m.note("done: " + d.command)
		return
	}
	m.note(d.text + "   = " + d.command)
}

// withDir adds the watched node's data directory to a command.
func (m *model) withDir(command string) string {
	if m.opt.Dir == "" {
		return command
	}
	return command + " --dir " + m.opt.Dir
}

// pressAction handles the keys that write a file or act on a node.
func (m *model) pressAction(k tea.KeyMsg) tea.Cmd {
	keys := m.ui.keys
	switch {
	case key.Matches(k, keys.Export):
		m.save(".jsonl", func(w io.Writer) error { return export(w, &m.scene) })
	case key.Matches(k, keys.Save):
		m.save(".txt", func(w io.Writer) error {
			// Draw a copy of the scene without colors.
			s := m.scene
			s.renderer = &renderer{ascii: m.renderer.ascii}
			_, err := io.WriteString(w, view(&s)+"\n")
			return err
		})
	case key.Matches(k, keys.Copy):
		return m.copyID()
	case key.Matches(k, keys.Mouse):
		m.mouse = !m.mouse
		if m.mouse {
			m.note("mouse on: click or scroll to select, press m to turn off")
			return tea.EnableMouseCellMotion
		}
		m.note("mouse off")
		return tea.DisableMouse
	case key.Matches(k, keys.Why):
		return m.openWhy()
	case slices.Contains(keys.Viewpoint.Keys(), k.String()): // if it is disabled, the footer says why
		return m.toggleViewpoint()
	case key.Matches(k, keys.Ping):
		return m.ping()
	case key.Matches(k, keys.Rotate):
		m.ask("Rotate this node's certificate?", call{command: m.withDir("g2g cert rotate"), do: rotate})
	case key.Matches(k, keys.Nominate):
		m.ask("Issue a single-use server-mode token, valid for 30m?", call{command: m.withDir("g2g nominate"), do: nominate, secret: true})
	case key.Matches(k, keys.Evict):
		return m.onPeer("Evict", m.opt.Console.Evict)
	case key.Matches(k, keys.Vouch):
		return m.vouch()
	case key.Matches(k, keys.Forget):
		return m.onPeer("Forget", m.opt.Console.Forget)
	case key.Matches(k, keys.Revoke):
		return m.revokeToken()
	case key.Matches(k, keys.Tags):
		m.editTags()
	case key.Matches(k, keys.Roles):
		m.editRoles()
	case keys.disabled(k) && m.link.replay:
		m.fail("a recording is read-only")
	case keys.disabled(k) && m.link.on != nil:
		m.fail("another member can only be viewed; press @ to return to " + m.link.on.From)
	case keys.disabled(k):
		m.fail("read-only; run g2g top --allow-actions to use this key")
	}

	for i, b := range keys.Controls {
		if key.Matches(k, b) {
			return m.control(m.opt.Controls[i])
		}
	}
	return nil
}

// save creates a file in the working directory, named after the dashboard's clock, and fills it by calling
// write. It reports the outcome in the footer.
func (m *model) save(ext string, write func(io.Writer) error) {
	if m.snap == nil {
		m.fail("nothing to save yet")
		return
	}
	path := "g2g-top-" + m.now.UTC().Format("20060102T150405") + ext
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err == nil {
		err = errors.Join(write(f), f.Close())
	}
	if err != nil {
		m.fail(err.Error())
		return
	}
	text := "saved to " + path
	if ext == ".jsonl" {
		text += "   to view: g2g top --replay " + path
	}
	m.note(text)
}

const noPeerSelected = "no peer is selected"

// selected returns the peer that the screen shows as selected, or nil.
func (m *model) selected() *adminpb.Peer {
	if m.snap == nil || m.ui.page.isList() {
		return nil
	}
	p := m.snap.byID[m.ui.cursor]
	if p == nil {
		return nil
	}
	if m.ui.page == overviewPage && !m.ui.filter.matches(p) {
		return nil
	}
	return p
}

// copyID puts the ID of the selected peer or token into the clipboard.
func (m *model) copyID() tea.Cmd {
	id := m.selected().GetId()
	if m.ui.page == tokensPage {
		id = m.selectedToken().GetTokenId()
	}
	if id == "" {
		m.fail(noPeerSelected)
		return nil
	}
	m.note("copied: " + id)
	return m.copyText(id)
}

// ping starts to ping the selected peer in the background.
func (m *model) ping() tea.Cmd {
	p := m.selected()
	if p == nil {
		m.fail(noPeerSelected)
		return nil
	}
	c := call{command: m.withDir(fmt.Sprintf("g2g ping %s -c %d", m.snap.argument(p), pings))}
	c.do = func(ctx context.Context, node adminpb.AdminClient) (string, error) { return ping(ctx, node, p) }
	m.note("pinging " + name(p) + " …")
	return m.call(c)
}

// ping has the node ping a peer, and returns a sentence with the round-trip times.
func ping(ctx context.Context, node adminpb.AdminClient, p *adminpb.Peer) (string, error) {
	stream, err := node.Ping(ctx, &adminpb.PingRequest{Peer: p.GetId(), Count: pings})
	if err != nil {
		return "", err
	}
	var trips []string
	for {
		trip, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return name(p) + " replied in " + strings.Join(trips, ", "), nil
		case err != nil:
			return "", err
		case trip.GetError() != "":
			return "", errors.New(trip.GetError())
		}
		trips = append(trips, latency(float64(trip.GetRttUs())/1000))
	}
}

// ask makes a call once the user has confirmed it with y.
func (m *model) ask(question string, c call) {
	p := newPrompt(question, "")
	p.yesNo = true
	p.command = c.command
	p.done = func(m *model, _ string) tea.Cmd {
		m.note("waiting for the node …")
		if c.secret { // no other dialog may open before the token arrives
			m.ui.dialog = &dialog{title: "New token", phase: applying}
		}
		return m.call(c)
	}
	m.ui.prompt = p
}

func rotate(ctx context.Context, node adminpb.AdminClient) (string, error) {
	r, err := node.Rotate(ctx, &adminpb.RotateRequest{})
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("certificate rotated to epoch %d", r.GetLeaf().GetEpoch()), nil
}

func nominate(ctx context.Context, node adminpb.AdminClient) (string, error) {
	r, err := node.Nominate(ctx, &adminpb.NominateRequest{Mode: "server", TtlS: 1800, Uses: 1})
	if err != nil {
		return "", err
	}
	return r.GetToken(), nil
}

// control acts on the selected node of a demo.
func (m *model) control(c Control) tea.Cmd {
	p := m.selected()
	if p == nil {
		m.fail("no node is selected")
		return nil
	}
	who := name(p)
	m.note(c.Command(who) + " …")
	return inBackground(m.ctx, actionTimeout, func(ctx context.Context) tea.Msg { return doneMsg{command: c.Command(who), err: c.Do(ctx, who)} })
}
