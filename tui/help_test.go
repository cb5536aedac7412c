package tui

import (
	"slices"
	"strings"
	"testing"
)

// helpText returns all pages of the help as one line, without their borders.
func helpText(m *model) string {
	var pages []string
	for press(m, "?"); m.ui.helpPage > 0; press(m, "?") {
		pages = append(pages, m.View())
	}
	return strings.Join(strings.Fields(strings.ReplaceAll(strings.Join(pages, " "), "│", "")), " ")
}

// The help starts by explaining the panels, and no size cuts off any definition.
func TestHelpStartsWithThePanels(t *testing.T) {
	m := replayed(t, synthetic("well"), Size{80, 24})
	press(m, "?")
	wantOnScreen(t, m, "Help 1/", "similar round-trip time", "passes a query", "Staleness is the age", "Divergence says")

	for _, size := range sizes[:4] {
		help := helpText(replayed(t, synthetic("well"), size))
		for _, topic := range topics(overviewPage) {
			for _, d := range topic.terms {
				if !strings.Contains(help, d.name.text+" "+d.meaning) {
					t.Errorf("%v: the help lacks the definition of %s", size, d.name.text)
				}
			}
		}
	}
}

// The guide defines every column that is shown by default, and the glyph and word of every state.
func TestGuideCoversColumnsAndStates(t *testing.T) {
	var names []string
	for _, topic := range topics(overviewPage) {
		for _, d := range topic.terms {
			names = append(names, strings.Split(d.name.text, ", ")...)
		}
	}

	selfEvident := []string{"PEER", "RELEASE"}
	for kind, c := range columns {
		if !hiddenByDefault[kind] && !slices.Contains(names, c.title) && !slices.Contains(selfEvident, c.title) {
			t.Errorf("the guide does not define the column %s", c.title)
		}
	}
	for _, p := range peersInEveryState() {
		if m := markOf(p); !slices.Contains(names, m.glyph+" "+m.word) {
			t.Errorf("the guide does not define %s %s", m.glyph, m.word)
		}
	}
}

// Each key that needs --allow-actions is marked, whether or not actions are allowed.
func TestHelpMarksActions(t *testing.T) {
	for _, allowed := range []bool{false, true} {
		m := replayed(t, synthetic("well"), Size{80, 24})
		m.ui.keys = newKeys(allowed, nil)
		help := helpText(m)
		for _, b := range m.ui.keys.actions() {
			if !strings.Contains(help, b.Help().Desc+" *") || !strings.Contains(help, "* With --allow-actions") {
				t.Errorf("allowed=%t: %q is not marked in\n%s", allowed, b.Help().Desc, help)
			}
		}
	}
}

// The arrows turn the pages of the help, and stop at both ends.
func TestArrowsTurnHelpPages(t *testing.T) {
	m := replayed(t, synthetic("well"), Size{80, 24})
	press(m, "? up down")
	wantOnScreen(t, m, "Help 2/")
	press(m, strings.Repeat("down ", 20))
	wantOnScreen(t, m, "? or esc to close")
}
