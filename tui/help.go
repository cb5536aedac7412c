package tui

import (
	"fmt"
	"slices"

	"github.com/charmbracelet/bubbles/key"
	tea "github.com/charmbracelet/bubbletea"
)

// helpKeyWidth is the width of the keys in a column of the help.
const helpKeyWidth = 7

// A helpPage is one screen of the help.
type helpPage struct {
	title   string
	columns []helpColumn
	spacing int // from the start of one column to the next
}

// A helpColumn holds lines of the help.
type helpColumn [][]word

// helpPages returns the guide, followed by the keys.
func helpPages(s *scene) []helpPage {
	body := s.body()
	w, h := body.w-4, max(2, body.h-2) // inside the card
	return append(guidePages(s, w, h), keyPages(s, w, h)...)
}

// keyPages flows the key map into columns of height h, and those into pages of width w.
func keyPages(s *scene, w, h int) (pages []helpPage) {
	columns := []helpColumn{nil}
	last := 0

	// add appends a line, in a new column if fewer than the needed lines are free. No column starts with a gap.
	add := func(needed int, line ...word) {
		if len(columns[last])+needed > h {
			columns = append(columns, nil)
			last++
		}
		if len(columns[last]) > 0 || len(line) > 0 {
			columns[last] = append(columns[last], line)
		}
	}

	for _, g := range s.ui.keys.groups() {
		// The gap and the title of a group stay in one column with its first key.
		add(3)
		add(2, word{bold, g.title})
		for _, b := range g.keys {
			add(1, helpLine(b, g.mark)...)
		}
	}

	// A page takes as many columns as fit at the width of its widest.
	for len(columns) > 0 {
		n := 1
		for n < len(columns) && (n+1)*columnWidth(columns[:n+1]) <= w {
			n++
		}
		pages = append(pages, helpPage{"keys", columns[:n], min(w/n, columnWidth(columns[:n])+8)})
		columns = columns[n:]
	}
	return pages
}

// columnWidth returns the width that the widest of the columns needs, including a gap.
func columnWidth(columns []helpColumn) (w int) {
	for _, line := range slices.Concat(columns...) {
		w = max(w, wordsWidth(line)+1)
	}
	return w
}

func helpLine(b key.Binding, mark string) []word {
	st := plain
	if !b.Enabled() {
		st = dim
	}
	return []word{{st | bold, pad(b.Help().Key, helpKeyWidth)}, {st, b.Help().Desc + mark}}
}

// drawHelp covers the body with a page of the help.
func drawHelp(a area, s *scene) {
	pages := helpPages(s)
	number := min(s.ui.helpPage, len(pages))
	page := pages[number-1]
	right := "? or esc to close"
	if number < len(pages) {
		right = "? for next page"
	}

	in := card(a, a.w, a.h, fmt.Sprintf("Help %d/%d: %s", number, len(pages), page.title), right)
	for i, column := range page.columns {
		for y, line := range column {
			in.words(i*page.spacing, y, line)
		}
	}
}

// turnHelpPage handles the keys that turn the pages of the open help, and reports whether k is one of them.
func (m *model) turnHelpPage(k tea.KeyMsg) bool {
	keys := m.ui.keys
	last := len(helpPages(&m.scene))
	switch {
	case k.Type == tea.KeyRight, key.Matches(k, keys.Down, keys.PageDown):
		m.ui.helpPage = min(m.ui.helpPage+1, last)
	case k.Type == tea.KeyLeft, key.Matches(k, keys.Up, keys.PageUp):
		m.ui.helpPage = max(min(m.ui.helpPage, last)-1, 1)
	default:
		return false
	}
	return true
}

// card clears and frames a centered rectangle, and returns its inside.
func card(a area, w, h int, title, right string) area {
	w, h = min(w, a.w), min(h, a.h)
	out := a.at((a.w-w)/2, (a.h-h)/2, w, h)
	out.clear()
	return frame(out, title, []word{{dim, right}})
}

// drawChooser lists the table's columns so that the user can toggle them.
func drawChooser(a area, s *scene) {
	in := card(a, 66, min(a.h, int(columnKinds)+2), "Columns", "space to toggle, esc to close")
	top := scroll(0, s.ui.choice, in.h, int(columnKinds))
	for y := range in.h {
		k := top + y
		if k >= int(columnKinds) {
			return
		}
		box := "[x] "
		if s.ui.hidden[k] {
			box = "[ ] "
		}
		st := plain
		if k == s.ui.choice {
			in.put(0, y, bold, "▸")
			st = bold
		}
		x := in.put(2, y, st, box+pad(columns[k].title, 10))
		in.put(x+1, y, dim, fit(columns[k].help, in.w-x-1))
	}
}

// A topic is a part of the help that explains terms on the screen.
type topic struct {
	title string
	terms []definition
}

// A definition gives the meaning of a title, column or symbol, which has the style that the screen shows it in.
type definition struct {
	name    word
	meaning string
}

var panelsTopic = topic{"panels", []definition{
	{word{bold, "Peers"}, "The other nodes of the network, as the node in the title bar sees them. The second line sums up what is wrong."},
	{word{bold, "Latency groups"}, "Peers with a similar round-trip time (RTT) from this node, one group per line. A is the nearest. " +
		"Groups are provisional until the measurements have settled."},
	{word{bold, "Query order"}, "A query asks all members at once, unlike a call to a service. This node passes a query to its peers " +
		"along the line, which alternates between far and near groups, so that all regions get it early. " +
		"+2 means two more peers later in the order. Failed peers are skipped, and each group is shuffled from time to time."},
	{word{bold, "Staleness"}, "A working node publishes its data signature about once a second, as a heartbeat. Staleness is the age of the latest one. " +
		"Past a threshold learned from healthy peers, a peer is late and then dead, even if it still responds."},
	{word{bold, "Divergence"}, "Nodes copy each other's data, such as samples for training. Divergence says how far apart their data are, " +
		"from 0 for none. ↓ means converging, → steady, and ↑ diverging."},
}}

var columnsTopic = topic{"columns of the peer table", []definition{
	{word{bold, "STATE"}, "See the next page. Peers in trouble come first, and then the farthest ones."},
	{word{bold, "ROLES"}, "Rights granted to the peer, which services can require."},
	{word{bold, "TAGS"}, "Labels that the peer has given itself."},
	{word{bold, "GROUP, RTT"}, "Its latency group, and the estimated round-trip time to it. ~ means that the connection goes through a relay."},
	{word{bold, "HEARTBEATS"}, "The last minute, with now on the right. ▮ means that heartbeats arrived, · that they did not, and a blank that nothing is known. " +
		"Short gaps are normal while an idle network gossips slowly."},
	{word{bold, "AGE"}, "Its staleness: the time since its latest heartbeat."},
	{word{bold, "THRESHOLD"}, "A bar that grows with the age, toward the gossip threshold at ┃. For a dead peer, the reason instead."},
	{word{bold, "DATA"}, "Its data are the same as this node's, are syncing, or differ without progress. off means that it does not copy data, and - that this is unknown."},
	{word{bold, "CERT, cert"}, "The time until a TLS certificate expires. Nodes renew their own, and ! means that this is overdue. The second line names the one that expires next."},
}}

var statesTopic = topic{"states and thresholds", []definition{
	{word{good, "● alive"}, "Its heartbeats arrive in time."},
	{word{warn, "◐ no link"}, "Alive, but this node cannot connect to it."},
	{word{warn, "▲ late"}, "Its latest heartbeat is older than a threshold. It is dead as soon as probes confirm that."},
	{word{bad, "✗ stalled"}, "Dead: it responds, but its heartbeats have stopped, as in a process that hangs."},
	{word{bad, "✗ silent"}, "Dead: it does not respond."},
	{word{bad, "✗ held"}, "Running again, but held dead for a while after three failures within a minute."},
	{word{dim, "○ left"}, "It shut down gracefully."},
	{word{bad, "⊘ evicted"}, "Its membership was revoked."},
	{word{bold, "Threshold"}, "Each peer has two failure thresholds, which follow its pace. Most heartbeats arrive by gossip, " +
		"which delays them, so the gossip threshold in the table is high. When a peer itself reports the age of its heartbeat " +
		"in a call, the lower direct threshold applies. A stalled peer usually exceeds that one first."},
}}

var symbolsTopic = topic{"symbols and events", []definition{
	{word{bold, "▸"}, "The selected row. Enter shows its details."},
	{word{bold, "▾ ▴"}, "The sort order, and its reverse."},
	{word{bold, "…"}, "There is more than fits into the terminal."},
	{word{good, "● live 1s"}, "The screen is current, and refreshes every second."},
	{word{bold, "Events"}, "What this node has seen, newest first: ✗ errors, ▲ warnings, ● recoveries and · other news. Enter shows the whole text."},
	{word{bold, "nominated"}, "This node has issued a token."},
	{word{bold, "admitted"}, "A node has joined with a token."},
	{word{bold, "syncing"}, "This node fetches data that it lacks, until sync end."},
}}

var peerTopic = topic{"details of a peer", []definition{
	{word{bold, "link"}, "How this node reaches it. A node gossips with up to 16 active peers, and connects to others on demand."},
	{word{bold, "cert"}, "The bar shows how much of its certificate's lifetime has passed. Each renewal raises the epoch."},
	{word{bold, "mode"}, "A member in server mode accepts connections. One in client mode only makes calls."},
	{word{bold, "depth"}, "The number of admissions in its chain, which leads back to the founder key."},
	{word{bold, "Staleness"}, "The age of its heartbeat. The mean and the standard deviation (sd) are of all healthy nodes, and set the gossip threshold."},
	{word{bold, "@ inspect"}, "Shows the network as the peer sees it. This node needs the role g2g.inspect for that."},
	{word{bold, "vouch"}, "To undo the eviction of a member."},
}}

var servicesTopic = topic{"services", []definition{
	{word{bold, "Services"}, "What members offer to each other, over gRPC, HTTP or TCP."},
	{word{bold, "PROVIDERS"}, "How many of the members that offer a service this node can use. The status is up if all, degraded if some, and down if none."},
	{word{bold, "CALLS"}, "Calls that this node has made or served since it started."},
	{word{bold, "ERRORS"}, "How many of them had an error. For a provider or method, all but cancellations count."},
	{word{bold, "FAILED"}, "Errors that steer calls to other providers, such as timeouts."},
	{word{bold, "SHARE"}, "A provider's part of the recent calls."},
	{word{bold, "RESPONSE"}, "Its mean response time, including the RTT."},
	{word{bold, "forward"}, "A local port that passes calls to the service."},
	{word{bold, "CODES"}, "The status codes of a method's errors."},
	{word{bold, "THIS NODE"}, "Whether this node provides the service, forwards local calls to it, or calls a provider right now."},
	{word{bad, "✗ errors"}, "Most calls fail."},
	{word{warn, "▲ errors"}, "Most calls fail, but only on some providers."},
	{word{good, "○ draining"}, "This node takes no new calls."},
	{word{bad, "✗ unhealthy"}, "The provider's backend is down, or it is draining."},
	{word{bold, "Roles"}, "The roles that this node holds, and those that it may grant."},
}}

var tokensTopic = topic{"tokens", []definition{
	{word{bold, "Tokens"}, "Invitations to join the network. Revoking one prevents further joins."},
	{word{bold, "TOKEN"}, "Its ID, which is no secret."},
	{word{bold, "MODE"}, "Whether it admits nodes in server mode, or only in client mode."},
	{word{bold, "USED"}, "How many nodes have joined with it, and how many may."},
	{word{bold, "EXPIRES"}, "When it expires, or - if it is no longer usable."},
	{word{bold, "ISSUER"}, "The member that issued it."},
	{word{bold, "LABEL"}, "The issuer's note on its purpose."},
	{word{bold, "this node"}, "The roles of the node in the title bar, not those of the token."},
}}

// topics returns the parts of the guide. It starts with the one about the current page.
func topics(current page) []*topic {
	all := []*topic{&panelsTopic, &columnsTopic, &statesTopic, &symbolsTopic, &peerTopic, &servicesTopic, &tokensTopic}
	byPage := map[page]*topic{peerPage: &peerTopic, eventsPage: &symbolsTopic, servicesPage: &servicesTopic, tokensPage: &tokensTopic}
	if i := slices.Index(all, byPage[current]); i > 0 {
		return slices.Concat(all[i:i+1], all[:i], all[i+1:])
	}
	return all
}

// guidePages lays out the topics on pages of w by h cells. Each topic starts a page, and a definition is never split.
func guidePages(s *scene, w, h int) (pages []helpPage) {
	const maxWidth = 110 // longer lines are hard to read
	for _, t := range topics(s.ui.page) {
		indent := 0
		for _, d := range t.terms {
			indent = max(indent, width(d.name.text)+2)
		}

		var column helpColumn
		for _, d := range t.terms {
			lines := d.lines(indent, min(w, maxWidth))
			if len(column) > 0 && len(column)+len(lines) > h {
				pages = append(pages, helpPage{title: t.title, columns: []helpColumn{column}})
				column = nil
			}
			column = append(column, lines...)
		}
		pages = append(pages, helpPage{title: t.title, columns: []helpColumn{column}})
	}
	return pages
}

// lines wraps a definition to width w, with its meaning at the given indentation.
func (t definition) lines(indent, w int) (lines helpColumn) {
	label := word{t.name.style | bold, pad(t.name.text, indent)}
	for _, line := range wrap(t.meaning, w-indent) {
		lines = append(lines, []word{label, {plain, line}})
		label.text = pad("", indent) // only the first line has the name
	}
	return lines
}
