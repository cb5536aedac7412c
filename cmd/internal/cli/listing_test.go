package cli

import (
	"testing"
)

func TestShorten(t *testing.T) {
	for _, c := range []struct {
		list  string
		limit int
		want  string
	}{
		{"alpha,bravo,charlie", 19, "alpha,bravo,charlie"},
		{"alpha,bravo,charlie", 18, "alpha,bravo,+1"},
		{"alpha,bravo,charlie", 0, "alpha,+2"},
		{"[2001:db8::1]:7401", 4, "[2001:db8::1]:7401"},
		{"alpha,b", 4, "alpha,b"},
	} {
		if got := shorten(c.list, c.limit); got != c.want {
			t.Errorf("shorten(%q, %d) = %q, want %q", c.list, c.limit, got, c.want)
		}
	}
}

// A sentence is wrapped on a terminal, but not in a file, which has width 0. A note with a command to copy is never
// wrapped, and control characters in notes are escaped.
func TestOnlyATerminalWrapsSentences(t *testing.T) {
	const long = "the backend of the route did not accept a connection within two seconds, so it gets no calls"
	const command = "if the backend of the route has moved to another port on this host, run g2g route add redis --replace"
	cell := func(text string) func(int) string { return func(int) string { return text } }
	l := Listing[int]{
		Columns: []Column[int]{{Title: "CHECK", Cell: cell("route")}, {Title: "FINDING", Text: true, Cell: cell(long)}},
		Notes:   []Column[int]{{Title: "hint", Cell: cell(command)}, {Title: "from", Cell: cell("a\x1bc")}},
	}
	for width, finding := range map[int]string{
		0:          long,
		TableWidth: "the backend of the route did not accept a connection within two seconds,\n       so it gets no calls",
	} {
		want := "CHECK  FINDING\nroute  " + finding + "\n  hint: " + command + "\n  from: a\\x1bc\n"
		if got := l.table([]int{0}, false, width); got != want {
			t.Errorf("width %d:\n%s\nwant:\n%s", width, got, want)
		}
	}
}
