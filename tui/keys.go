package tui

import (
	"fmt"
	"slices"
	"strings"

	"github.com/charmbracelet/bubbles/key"
	tea "github.com/charmbracelet/bubbletea"
)

// A keyMap holds all key bindings. The help page and the footer are generated from it.
type keyMap struct {
	Up, Down, PageUp, PageDown, First, Last key.Binding
	Open, Back, Previous, Next              key.Binding

	Pages                           []key.Binding // in the order of the tabs
	Why, Pause, Now, Earlier, Later key.Binding
	Viewpoint                       key.Binding

	Filter, Sort, Reverse, Columns, Zoom, In, Out key.Binding
	Serious, Kind                                 key.Binding

	Export, Save, Copy, Mouse, Suspend, Help, Quit key.Binding

	Ping, Rotate, Nominate, Evict, Vouch, Forget, Revoke, Tags, Roles key.Binding

	Controls []key.Binding // of a demo
}

// bind returns a binding for keys, which the help shows as label followed by description.
func bind(label, description string, keys ...string) key.Binding {
	return key.NewBinding(key.WithKeys(keys...), key.WithHelp(label, description))
}

// newKeys returns the key map. Keys that act on the node are disabled unless actions is true.
func newKeys(actions bool, controls []Control) keyMap {
	k := keyMap{
		Up: bind("↑ k", "up", "up", "k"), Down: bind("↓ j", "down", "down", "j"),
		PageUp: bind("pgup", "page up", "pgup", "ctrl+b"), PageDown: bind("pgdn", "page down", "pgdown", "ctrl+f"),
		First: bind("g", "first row", "g", "home"), Last: bind("G", "last row", "G", "end"),
		Open: bind("enter", "peer or event", "enter", "l", "right"), Back: bind("esc", "back", "esc", "h", "left"),
		Previous: bind("[", "previous peer", "["), Next: bind("]", "next peer", "]"),

		Why: bind("w", "explain peer", "w"), Pause: bind("space", "pause", " "), Now: bind("r", "reconnect now", "r"),

		Viewpoint: bind("@", "inspect peer", "@"),

		Earlier: bind("<", "rewind", "<"), Later: bind(">", "skip forward", ">"),

		Filter: bind("/", "filter", "/"), Sort: bind("s", "sort", "s"), Reverse: bind("S", "reverse sort", "S"),
		Columns: bind("c", "choose columns", "c"), Zoom: bind("z", "maximize a panel", "z"),
		In: bind("+", "zoom charts in", "+", "="), Out: bind("-", "zoom charts out", "-"),
		Serious: bind("v", "hide info events", "v"), Kind: bind("t", "cycle event kinds", "t"),

		Export: bind("E", "export for replay", "E"), Save: bind("ctrl+s", "save as text", "ctrl+s"),
		Copy: bind("y", "copy peer ID", "y"), Mouse: bind("m", "toggle mouse", "m"),
		Suspend: bind("ctrl+z", "suspend", "ctrl+z"), Help: bind("?", "help", "?"), Quit: bind("q", "quit", "q", "ctrl+c"),

		Ping: bind("p", "ping peer", "p"), Rotate: bind("R", "rotate own cert", "R"),
		Nominate: bind("N", "issue a token", "N"), Evict: bind("e", "evict peer", "e"), Vouch: bind("V", "vouch for peer", "V"),
		Forget: bind("F", "forget peer", "F"), Revoke: bind("D", "revoke token", "D"), Tags: bind("T", "edit own tags", "T"),
		Roles: bind("o", "set roles", "o"),
	}
	for _, label := range tabs {
		// A tab's label is its key, a space and its name, as in "1 Overview".
		k.Pages = append(k.Pages, bind(label[:1], strings.ToLower(label[2:]), label[:1]))
	}
	for _, b := range k.actions() {
		b.SetEnabled(actions)
	}
	for _, c := range controls {
		k.Controls = append(k.Controls, bind(c.Key, c.Help, c.Key))
	}
	return k
}

// actions returns the keys that require --allow-actions.
func (k *keyMap) actions() []*key.Binding {
	return []*key.Binding{&k.Ping, &k.Evict, &k.Vouch, &k.Forget, &k.Revoke, &k.Roles, &k.Tags, &k.Rotate, &k.Nominate}
}

// disabled reports whether a key belongs to an action that is not allowed.
func (k keyMap) disabled(pressed tea.KeyMsg) bool {
	return slices.ContainsFunc(k.actions(), func(b *key.Binding) bool {
		return !b.Enabled() && slices.Contains(b.Keys(), pressed.String())
	})
}

// checkConflicts returns an error if a key is bound twice, which a demo's controls can cause.
func (k keyMap) checkConflicts() error {
	taken := map[string]string{}
	for _, g := range k.groups() {
		for _, b := range g.keys {
			for _, pressed := range b.Keys() {
				if other, isTaken := taken[pressed]; isTaken {
					return fmt.Errorf("key %s is bound to both %q and %q", pressed, other, b.Help().Desc)
				}
				taken[pressed] = b.Help().Desc
			}
		}
	}
	return nil
}

// A keyGroup is a part of the help page.
type keyGroup struct {
	title string
	keys  []key.Binding
	mark  string // follows each key's description, because the group can continue in another column
}

// groups returns all keys, grouped as on the help page.
func (k keyMap) groups() []keyGroup {
	var actions []key.Binding
	for _, b := range k.actions() {
		actions = append(actions, *b)
	}
	groups := []keyGroup{
		{title: "Navigation", keys: []key.Binding{k.Up, k.Down, k.PageUp, k.PageDown, k.First, k.Last, k.Open, k.Back, k.Previous, k.Next}},
		{title: "Views", keys: append(slices.Clip(k.Pages), k.Why, k.Viewpoint, k.Filter, k.Sort, k.Reverse, k.Columns, k.Zoom, k.In, k.Out, k.Serious, k.Kind)},
		{title: "General", keys: []key.Binding{k.Pause, k.Earlier, k.Later, k.Now, k.Export, k.Save, k.Copy, k.Mouse, k.Suspend, k.Help, k.Quit}},
		{title: "* With --allow-actions", keys: actions, mark: " *"},
	}
	if len(k.Controls) > 0 {
		groups = append(groups, keyGroup{title: "Demo (acts on the selected node)", keys: k.Controls})
	}
	return groups
}

// leadingControls is how many demo controls precede the other keys in the footer. More would not
// fit on a small screen.
const leadingControls = 6

// shortHelp returns the keys for the footer, the most useful first.
func (k keyMap) shortHelp(s *scene) []key.Binding {
	move, detail := bind("↑↓", "select", "up"), bind("enter", "details", "enter")
	relabel := func(b key.Binding, text string) key.Binding {
		b.SetHelp(b.Help().Key, text)
		return b
	}
	roles := relabel(k.Roles, "roles")
	onPeer := []key.Binding{relabel(k.Ping, "ping"), relabel(k.Evict, "evict"), roles, relabel(k.Vouch, "vouch"), relabel(k.Forget, "forget")}

	inspect := relabel(k.Viewpoint, "inspect")
	inspect.SetEnabled(inspect.Enabled() && s.link.on == nil)

	var out []key.Binding
	switch {
	case s.ui.helpPage > 0:
		return []key.Binding{bind("←→", "turn pages", "right"), relabel(k.Back, "close"), k.Quit}
	case s.ui.choosing:
		return []key.Binding{k.Back, k.Quit}
	case s.ui.page == peerPage:
		out = slices.Concat([]key.Binding{k.Back, bind("[ ]", "prev/next", "["), relabel(k.Why, "why"), relabel(k.Open, "events"), inspect}, onPeer)
	case s.ui.page == eventsPage:
		out = append(out, k.Back, move, relabel(k.Open, "full text"), bind("t", "kind", "t"), bind("v", "severity", "v"), k.Filter)
	case s.ui.page == servicesPage:
		out = append(out, k.Back, move, k.Filter)
	case s.ui.page == tokensPage:
		out = append(out, k.Back, move, k.Filter, relabel(k.Revoke, "revoke"), relabel(k.Nominate, "issue"), roles)
	case len(s.ui.briefs) > 0: // the overview of a demo
		out = append(out, relabel(move, "pick"))
		for i, b := range k.Controls {
			if i == leadingControls {
				out = append(out, detail, k.Filter)
			}
			if i == leadingControls-1 { // a small screen has space for only one of the two
				out = append(out, inspect)
			}
			out = append(out, relabel(b, s.ui.briefs[i]))
		}
	default:
		out = slices.Concat([]key.Binding{detail, k.Filter, inspect}, onPeer, []key.Binding{relabel(k.Tags, "tags"), k.Sort, relabel(k.Columns, "columns")})
	}

	if s.link.on != nil {
		out = slices.Insert(out, 0, relabel(k.Viewpoint, "back to "+fit(s.link.on.From, 16)))
	}
	if s.ui.pausedAt.IsZero() {
		out = append(out, k.Pause)
	} else {
		out = slices.Insert(out, 0, relabel(k.Pause, "resume"))
	}
	return append(slices.DeleteFunc(out, func(b key.Binding) bool { return !b.Enabled() }), k.Help, k.Quit)
}

// drawKeys draws as many keys as fit, and an ellipsis for the others. It always draws the last two, which
// are normally help and quit.
func drawKeys(a area, keys []key.Binding) {
	widthOf := func(b key.Binding) int { return width(b.Help().Key) + 1 + width(b.Help().Desc) }
	const between = 2
	x := 1
	firstFixed := len(keys) - 2
	truncated := false
	for i, b := range keys {
		avail := a.w - 1
		if i < firstFixed {
			avail -= width(" … ") + widthOf(keys[firstFixed]) + between + widthOf(keys[firstFixed+1])
		}
		if i < firstFixed && (truncated || x+widthOf(b) > avail) {
			if !truncated {
				x = a.put(x-1, 0, dim, "…") + 1
			}
			truncated = true
			continue
		}
		x = a.put(x, 0, bold, b.Help().Key)
		x = a.put(x+1, 0, dim, b.Help().Desc) + between
	}
}
