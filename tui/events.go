package tui

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// keptEvents is the number of recent events that the dashboard keeps.
const keptEvents = 2000

// eventMark returns the glyph and style for an event, based on its severity and kind.
func eventMark(e *adminpb.Event) (glyph string, s style) {
	switch e.GetSeverity() {
	case "error":
		return "✗", bad
	case "warning":
		return "▲", warn
	}
	if e.GetKind() == "alive" || e.GetKind() == "reachable" {
		return "●", good
	}
	return "·", dim
}

// minor lists the event kinds that the overview omits, because the map already shows their effect
// or the operator caused them.
var minor = map[string]bool{"order": true, "regrouped": true, "nominated": true}

// visibleEvents returns the events that pass the filters, oldest first. If peer is set, it returns
// that peer's events instead.
func (s *scene) visibleEvents(peer string) []*adminpb.Event {
	var out []*adminpb.Event
	onOverview := s.ui.page == overviewPage && s.ui.zoom == noPanel
	for _, e := range s.events {
		switch {
		// Skip other peers' events in a peer's list, and the events that a filter hides in the general list.
		case peer != "" && e.GetPeer() != peer,
			peer == "" && onOverview && minor[e.GetKind()],
			s.ui.hideInfo && peer == "" && e.GetSeverity() == "info",
			s.ui.eventKind != "" && peer == "" && e.GetKind() != s.ui.eventKind,
			peer == "" && s.ui.page == eventsPage && !eventMatches(e, s.ui.filter.text):
		case peer == "" && onOverview && len(out) > 0 && e.GetKind() == "denied" &&
			out[len(out)-1].GetKind() == "denied" && out[len(out)-1].GetPeer() == e.GetPeer():
			// Keep only the latest of a peer's consecutive denials, or a client that retries would hide all other events.
			out[len(out)-1] = e
		default:
			out = append(out, e)
		}
	}
	return out
}

// eventMatches reports whether an event passes a filter, which may name its kind or the label of its kind.
func eventMatches(e *adminpb.Event, filter string) bool {
	text := strings.Join([]string{e.GetName(), kindLabel(e.GetKind()), e.GetKind(), e.GetDetail()}, " ")
	return textMatches(text, e.GetRoles(), filter)
}

// kindLabel returns what the dashboard calls a kind of event. Two kinds have names that do not say what happened.
func kindLabel(kind string) string {
	switch kind {
	case "differing":
		return "syncing"
	case "alike":
		return "sync end"
	}
	return kind
}

// kinds returns the distinct kinds of events, in order of first appearance.
func kinds(events []*adminpb.Event) []string {
	var out []string
	for _, e := range events {
		if !slices.Contains(out, e.GetKind()) {
			out = append(out, e.GetKind())
		}
	}
	return out
}

// drawEvents lists events, newest first. If peer is an ID, it lists only that peer's events.
func drawEvents(a area, s *scene, framed bool, title, peer string) {
	events := s.visibleEvents(peer)
	right := []word{{dim, health.Count(len(events), "event")}}
	if peer == "" {
		right = append(right, eventFilters(s, events)...)
	}
	in := panel(a, framed, title, right)
	if len(events) == 0 {
		in.put(0, 0, dim, "none")
		return
	}

	w := in.w
	tall := w < 70 && in.h >= 6

	// height returns the number of lines that an event takes.
	height := func(e *adminpb.Event) int {
		if tall {
			return 1 + len(detailLines(e, w))
		}
		return 1
	}

	// On the events page, start with the newest event from which the selected one is still visible.
	first, selected := len(events)-1, -1
	if peer == "" && s.ui.page == eventsPage {
		in = withCursorColumn(in)
		selected = s.selectedEvent(events)
		first = selected
		for used := height(events[first]); first+1 < len(events) && used+height(events[first+1]) <= in.h; first++ {
			used += height(events[first+1])
		}
	}

	for i, y := first, 0; i >= 0 && y < in.h; i-- {
		row := in.at(0, y, in.w, in.h-y)
		if selected >= 0 {
			row = in.at(margin, y, in.w, in.h-y)
		}
		if i == selected {
			in.put(0, y, bold, "▸")
		}
		if tall {
			drawTallEvent(row, s, events[i], peer == "")
		} else {
			drawEvent(row, 0, s, events[i], peer == "")
		}
		y += height(events[i])
	}
}

// drawTallEvent draws an event for a narrow panel, with the detail on further lines.
func drawTallEvent(a area, s *scene, e *adminpb.Event, showName bool) {
	// The first line shows a copy of the event without its detail.
	drawEvent(a, 0, s, &adminpb.Event{
		TimeMs: e.GetTimeMs(), Kind: e.GetKind(), Severity: e.GetSeverity(), Name: e.GetName(), Peer: e.GetPeer(),
	}, showName)
	for y, line := range detailLines(e, a.w) {
		a.put(detailIndent, y+1, plain, line)
	}
}

// detailIndent aligns the detail of a tall event with its glyph.
const detailIndent = 9

// detailLines wraps the detail of a tall event for a panel of width w, and cuts it after a few lines.
func detailLines(e *adminpb.Event, w int) []string {
	const maxLines = 3
	lines := wrap(detailOf(e), w-detailIndent)
	if len(lines) > maxLines {
		lines = append(lines[:maxLines-1], fit(lines[maxLines-1]+" "+lines[maxLines], w-detailIndent))
	}
	return lines
}

// eventFilters describes the active filters and the position of the selection, for the border of the events panel.
func eventFilters(s *scene, events []*adminpb.Event) (words []word) {
	if s.ui.hideInfo {
		words = append(words, word{plain, "  ▲✗ only"})
	}
	if s.ui.eventKind != "" {
		words = append(words, word{plain, "  " + kindLabel(s.ui.eventKind)})
	}
	if s.ui.filter.text != "" && s.ui.page == eventsPage {
		words = append(words, word{plain, "  /" + s.ui.filter.text})
	}
	if newer := len(events) - 1 - s.selectedEvent(events); newer > 0 && s.ui.page == eventsPage {
		words = append(words, word{plain, fmt.Sprintf("  %d newer than ▸", newer)})
	}
	return words
}

// drawEvent draws an event on line y: its time, glyph and kind, the peer's name if showName is set, and its detail.
func drawEvent(a area, y int, s *scene, e *adminpb.Event, showName bool) {
	glyph, st := eventMark(e)
	x := a.put(0, y, dim, s.clock(e.GetTimeMs(), "15:04:05")) + 1
	x = a.put(x, y, st|bold, glyph) + 1
	kindWidth := 11
	if a.w < 70 && showName {
		kindWidth = 8
	}
	a.put(x, y, st, fit(kindLabel(e.GetKind()), kindWidth))
	x += kindWidth + 1
	if showName {
		who := cmp.Or(e.GetName(), s.snap.named(e.GetPeer())) // a node's name is not yet known when it is admitted
		nameWidth := min(max(8, a.w/10), 14)
		a.put(x, y, bold, fit(who, nameWidth))
		x += nameWidth + 1
	}
	a.put(x, y, plain, fit(detailOf(e), a.w-x))
}

// detailOf returns the detail of an event. If the detail begins with the peer's ID, which would fill the
// line, the peer's name replaces that ID.
func detailOf(e *adminpb.Event) string {
	if rest, ok := strings.CutPrefix(e.GetDetail(), e.GetPeer()+" "); ok {
		return cmp.Or(e.GetName(), short(e.GetPeer())) + " " + rest
	}
	return e.GetDetail()
}

// trimEvents trims events to the newest keptEvents once there are twice as many.
func trimEvents(events []*adminpb.Event) []*adminpb.Event {
	if len(events) < 2*keptEvents {
		return events
	}
	return append([]*adminpb.Event(nil), events[len(events)-keptEvents:]...)
}

// selectedEvent returns the index of the selected event in events, which are oldest first. That is the newest one unless
// the user has selected another that is still listed. It returns -1 if there are none.
func (s *scene) selectedEvent(events []*adminpb.Event) int {
	if i := slices.Index(events, s.ui.event); i >= 0 {
		return i
	}
	return len(events) - 1
}

// moveEvent moves the selection toward older events. On the newest one, it follows those that arrive.
func (m *model) moveEvent(by int) {
	events := m.visibleEvents("")
	at := max(0, m.selectedEvent(events)-by)
	m.ui.event = nil
	if at < len(events)-1 {
		m.ui.event = events[at]
	}
}

// openEvent shows the whole text of the selected event.
func (m *model) openEvent() {
	events := m.visibleEvents("")
	if i := m.selectedEvent(events); i >= 0 {
		m.ui.dialog = &dialog{title: "Event", text: m.eventText(events[i]), phase: finished}
	}
}

// openPeerEvents shows the whole text of the selected peer's events, newest first.
func (m *model) openPeerEvents() {
	p := m.selected()
	if p == nil {
		return
	}
	var texts []string
	for _, e := range slices.Backward(m.visibleEvents(p.GetId())) {
		texts = append(texts, m.eventText(e))
	}
	m.ui.dialog = &dialog{title: "Events for " + name(p), text: cmp.Or(strings.Join(texts, "\n\n"), "none"), phase: finished}
}

// eventText returns an event as rows of a label and a value. It has the kind that commands and handlers use.
func (s *scene) eventText(e *adminpb.Event) string {
	rows := []string{
		"time    " + s.clock(e.GetTimeMs(), "2006-01-02 15:04:05"),
		"kind    " + e.GetKind() + " (" + e.GetSeverity() + ")",
	}
	if who := cmp.Or(e.GetName(), s.snap.named(e.GetPeer())); who != "" {
		rows = append(rows, "peer    "+who)
	}
	// A line break in the detail, which may come from a peer, must not start a row that looks like one of these.
	detail := strings.ReplaceAll(e.GetDetail(), "\n", " ")
	return strings.Join(append(rows, "detail  "+detail), "\n")
}
