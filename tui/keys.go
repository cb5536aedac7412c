package tui

import (
	"fmt"

	"github.com/charmbracelet/bubbles/key"
)

// A keyMap is every key that does something. The help page and the foot of the screen are made from it.
type keyMap struct {
	Up, Down, PageUp, PageDown, First, Last key.Binding
	Open, Back, Previous, Next              key.Binding

	Overview, Peer, Events, Pause, Now, Earlier, Later key.Binding

	Filter, Sort, Reverse, Columns, Zoom, In, Out key.Binding
	Serious, Kind                                 key.Binding

	Export, Save, Copy, Mouse, Help, Quit key.Binding

	Ping, Rotate, Nominate key.Binding

	Controls []key.Binding // of a demo
}

func bind(help, text string, keys ...string) key.Binding {
	return key.NewBinding(key.WithKeys(keys...), key.WithHelp(help, text))
}

// newKeys is the key map; what acts on the node is off unless it is allowed.
func newKeys(actions bool, controls []Control) keyMap {
	k := keyMap{
		Up: bind("↑ k", "up", "up", "k"), Down: bind("↓ j", "down", "down", "j"),
		PageUp: bind("pgup", "page up", "pgup", "ctrl+b"), PageDown: bind("pgdn", "page down", "pgdown", "ctrl+f"),
		First: bind("g", "first row", "g", "home"), Last: bind("G", "last row", "G", "end"),
		Open: bind("enter", "open peer details", "enter", "l", "right"), Back: bind("esc", "back", "esc", "h", "left"),
		Previous: bind("[", "previous peer", "["), Next: bind("]", "next peer", "]"),

		Overview: bind("1", "overview", "1"), Peer: bind("2", "peer details", "2"), Events: bind("3", "events", "3"),
		Pause: bind("space", "pause", " "), Now: bind("r", "reconnect now", "r"),

		Earlier: bind("<", "rewind", "<"), Later: bind(">", "skip forward", ">"),

		Filter: bind("/", "filter", "/"), Sort: bind("s", "sort", "s"), Reverse: bind("S", "reverse sort", "S"),
		Columns: bind("c", "choose columns", "c"), Zoom: bind("z", "maximize a panel", "z"),
		In: bind("+", "zoom charts in", "+", "="), Out: bind("-", "zoom charts out", "-"),
		Serious: bind("v", "hide info events", "v"), Kind: bind("t", "cycle event kinds", "t"),

		Export: bind("E", "export for replay", "E"), Save: bind("ctrl+s", "save as text", "ctrl+s"),
		Copy: bind("y", "copy peer ID", "y"), Mouse: bind("m", "toggle mouse", "m"), Help: bind("?", "help", "?"), Quit: bind("q", "quit", "q", "ctrl+c"),

		Ping: bind("p", "ping peer", "p"), Rotate: bind("R", "rotate own cert", "R"),
		Nominate: bind("N", "issue a token", "N"),
	}
	for _, b := range []*key.Binding{&k.Ping, &k.Rotate, &k.Nominate} {
		b.SetEnabled(actions)
	}
	for _, c := range controls {
		k.Controls = append(k.Controls, bind(c.Key, c.Help, c.Key))
	}
	return k
}

// clash says which key of a control does something else already.
func (k keyMap) clash() error {
	taken := map[string]string{}
	for _, g := range k.groups() {
		for _, b := range g.keys {
			for _, pressed := range b.Keys() {
				if other, is := taken[pressed]; is {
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
}

func (k keyMap) groups() []keyGroup {
	act := "Actions (require --allow-actions)"
	if k.Ping.Enabled() {
		act = "Actions"
	}
	groups := []keyGroup{
		{"Navigation", []key.Binding{k.Up, k.Down, k.PageUp, k.PageDown, k.First, k.Last, k.Open, k.Back, k.Previous, k.Next}},
		{"Views", []key.Binding{k.Overview, k.Peer, k.Events, k.Filter, k.Sort, k.Reverse, k.Columns, k.Zoom, k.In, k.Out, k.Serious, k.Kind}},
		{"General", []key.Binding{k.Pause, k.Earlier, k.Later, k.Now, k.Export, k.Save, k.Copy, k.Mouse, k.Help, k.Quit}},
		{act, []key.Binding{k.Ping, k.Rotate, k.Nominate}},
	}
	if len(k.Controls) > 0 {
		groups = append(groups, keyGroup{"Demo (acts on the selected node)", k.Controls})
	}
	return groups
}

// inFoot is how many controls come before the other keys in the foot: more has no room on a small screen.
const inFoot = 6

// shortHelp is what the foot of the screen says of them.
func (k keyMap) shortHelp(s *scene) []key.Binding {
	move := bind("↑↓", "peer", "up")
	views := bind("1-3", "view", "1")
	detail := bind("enter", "details", "enter")
	var out []key.Binding
	switch {
	case s.ui.help > 0, s.ui.choosing:
		return []key.Binding{k.Back, k.Quit}
	case s.ui.page == peerPage:
		out = append(out, k.Back, bind("[ ]", "prev/next peer", "["), bind("+ -", "zoom", "+"))
	case s.ui.page == eventsPage:
		out = append(out, k.Back, bind("t", "kind", "t"), bind("v", "severity", "v"), k.Filter)
	case len(s.ui.briefs) > 0:
		out = append(out, move)
		for i, b := range k.Controls {
			if i == inFoot {
				out = append(out, detail, k.Filter)
			}
			out = append(out, bind(b.Help().Key, s.ui.briefs[i], b.Keys()...))
		}
		out = append(out, k.Sort)
	default:
		out = append(out, move, detail, views, k.Sort, k.Filter)
	}
	if !s.ui.paused.IsZero() {
		out = append(out, bind("space", "resume", " "))
	} else {
		out = append(out, k.Pause)
	}
	if k.Ping.Enabled() {
		out = append(out, bind("p", "ping", "p"), bind("R", "rotate", "R"), bind("N", "nominate", "N"))
	}
	return append(out, k.Help, k.Quit)
}

// drawKeys writes as many keys as there is room for. The last two always have room: help, which shows all others, and quit.
func drawKeys(a area, keys []key.Binding) {
	wide := func(b key.Binding) int { return width(b.Help().Key) + 1 + width(b.Help().Desc) }
	const between = 2
	x, last := 1, len(keys)-2
	cut := false
	for i, b := range keys {
		room := a.w - 1
		if i < last {
			room -= 2*between + wide(keys[last]) + wide(keys[last+1]) + 2 // for what says that there are more
		}
		if i < last && (cut || x+wide(b) > room) {
			if !cut {
				x = a.put(x-1, 0, dim, "…") + 1
			}
			cut = true
			continue
		}
		x = a.put(x, 0, bold, b.Help().Key)
		x = a.put(x+1, 0, dim, b.Help().Desc) + between
	}
}
