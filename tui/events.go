package tui

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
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
			peer == "" && s.ui.page == eventsPage && !textMatches(e.GetName()+" "+e.GetKind()+" "+e.GetDetail(), e.GetRoles(), s.ui.filter.text):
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
	right := []word{{dim, count(len(events), "event")}}
	if peer == "" {
		right = append(right, eventFilters(s)...)
	}
	in := panel(a, framed, title, right)
	if len(events) == 0 {
		in.put(0, 0, dim, "none")
		return
	}
	scrolled := 0
	if peer == "" && s.ui.page == eventsPage {
		scrolled = min(s.ui.eventTop, max(0, len(events)-in.h))
	}
	for i, y := len(events)-1-scrolled, 0; i >= 0 && y < in.h; i-- {
		if in.w < 70 && in.h >= 6 {
			y += drawTallEvent(in.at(0, y, in.w, in.h-y), s, events[i], peer == "")
			continue
		}
		drawEvent(in, y, s, events[i], peer == "")
		y++
	}
}

// drawTallEvent draws an event for a narrow panel, with the detail on further lines. It returns the
// number of lines used.
func drawTallEvent(a area, s *scene, e *adminpb.Event, showName bool) int {
	// The first line shows a copy of the event without its detail.
	drawEvent(a, 0, s, &adminpb.Event{
		TimeMs: e.GetTimeMs(), Kind: e.GetKind(), Severity: e.GetSeverity(), Name: e.GetName(), Peer: e.GetPeer(),
	}, showName)
	const indent, maxLines = 9, 3
	lines := wrap(detailOf(e), a.w-indent)
	if len(lines) > maxLines {
		lines = append(lines[:maxLines-1], fit(lines[maxLines-1]+" "+lines[maxLines], a.w-indent))
	}
	for y, line := range lines {
		a.put(indent, y+1, plain, line)
	}
	return 1 + len(lines)
}

// eventFilters describes the active filters and the scroll position, for the border of the events panel.
func eventFilters(s *scene) (words []word) {
	if s.ui.hideInfo {
		words = append(words, word{plain, "  ▲✗ only"})
	}
	if s.ui.eventKind != "" {
		words = append(words, word{plain, "  " + s.ui.eventKind})
	}
	if s.ui.filter.text != "" && s.ui.page == eventsPage {
		words = append(words, word{plain, "  /" + s.ui.filter.text})
	}
	if s.ui.eventTop > 0 && s.ui.page == eventsPage {
		words = append(words, word{warn, fmt.Sprintf("  %d newer above", s.ui.eventTop)})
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
	a.put(x, y, st, fit(e.GetKind(), kindWidth))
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
