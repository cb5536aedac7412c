package tui

import (
	"fmt"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// addLongEvents adds events about a peer whose details are too long for any row. Each ends with its number.
func addLongEvents(m *model, from, to int) {
	for i := from; i < to; i++ {
		m.Update(eventsMsg{[]*adminpb.Event{{
			TimeMs: worldEnd.UnixMilli(), Kind: "alike", Severity: "info", Name: "syd-1", Peer: idOf("syd-1"),
			Detail: fmt.Sprintf("start-%d. %send-%d.", i, strings.Repeat("and so on, ", 30), i),
		}}})
	}
}

// At every size, the selected event is visible and stays selected while others arrive, and enter shows all of it.
func TestEnterShowsTheWholeEvent(t *testing.T) {
	for _, size := range sizes[:4] {
		m := replayed(t, synthetic("well"), size)
		addLongEvents(m, 0, 100)
		press(m, "3 "+strings.Repeat("down ", 60))
		addLongEvents(m, 100, 105)
		wantOnScreen(t, m, "▸", "start-39.", "sync end", "65 newer")
		if screen := m.View(); strings.Contains(screen, "end-39.") || strings.Contains(screen, "alike") {
			t.Errorf("%v: want a cut-off row with the label of its kind:\n%s", size, screen)
		}

		press(m, "enter")
		wantOnScreen(t, m, "start-39.", "end-39.", "kind    alike (info)")

		// Back at the top, the selection follows the newest event.
		press(m, "esc g")
		addLongEvents(m, 105, 106)
		press(m, "enter")
		wantOnScreen(t, m, "end-105.")
	}
}

func TestEnterShowsTheEventsOfAPeer(t *testing.T) {
	m := replayed(t, synthetic("well"), Size{80, 24})
	addLongEvents(m, 0, 2)
	m.ui.cursor = idOf("syd-1")
	press(m, "enter enter")
	wantOnScreen(t, m, "Events for syd-1", "end-1.", "end-0.")
}

// An event is found both by its kind and by the label that the dashboard shows for it.
func TestFilterMatchesKindAndLabel(t *testing.T) {
	for _, filter := range []string{"differing", "syncing"} {
		if !eventMatches(&adminpb.Event{Kind: "differing"}, filter) {
			t.Errorf("the filter %q does not match", filter)
		}
	}
}
