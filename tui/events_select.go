package tui

import (
	"cmp"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
)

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
