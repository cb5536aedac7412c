package config

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// When an allow list of several lines is edited, the entries that stay keep their lines and comments.
func TestAllowListKeepsItsComments(t *testing.T) {
	// In the cases, A, B and C stand for node IDs, and @ for a time after an ID.
	expand := strings.NewReplacer("A", pki.ID{1}.String(), "B", pki.ID{2}.String(), "C", pki.ID{3}.String(), "@", "@2026-01-02T15:04:05Z").Replace
	const table = "[[on]]\nevent = ['dead']\nrun = ['//a']\n" // this path is absolute on Windows too
	// list is the statement before the edit, entries is the new allow list, and want is the statement afterward.
	for _, c := range []struct{ list, entries, want string }{
		{"allow = [ # who\n\t# staff\n\t'A', # ann\n\n\t'B' # bob [x]\n] # end\n", "B C",
			"allow = [ # who\n\t# staff\n\n\t\"B\", # bob [x]\n\t\"C\",\n] # end\n"},
		{"from = ['A', # ann\n  'B']\n", "A@ B C", "allow = [\"A@\", # ann\n  \"B\",\n  \"C\",\n  ]\n"},
		{"allow = [\n  'A', 'B' # both\n  ,'*',\n]\n", "B", "allow = [\n  \"B\", # both\n]\n"},
		{"allow = [\n  'A', # ann\n]\n", "", "allow = [\n]\n"},
	} {
		h := Handler{Event: []string{"dead"}, Run: []string{"//a"}, Timeout: handlerTimeout, Allow: Allow(strings.Fields(expand(c.entries))...)}
		e, err := EditHandler(0, &h)
		if err != nil {
			t.Fatal(err)
		}
		got, loaded, err := e.Apply([]byte(table+expand(c.list)), "f")
		if err != nil || string(got) != table+expand(c.want) || !reflect.DeepEqual(loaded.Config.On, []Handler{h}) {
			t.Errorf("%q: got %q, %v; want %q", c.list, got, err, table+expand(c.want))
		}
	}
}

// SetTables restores handlers and forwards from their entries, even if their values contain the separators of the text
// form. It refuses all other settings but routes.
func TestSetTablesReadsEntries(t *testing.T) {
	short := Handler{Event: []string{"user:a.B"}, Run: []string{"/a,b{"}, Timeout: handlerTimeout}
	long := Handler{Event: []string{"dead", "left"}, Run: []string{"/a", `\"},{"event":`, "},dead=/x"}, Timeout: time.Minute, Allow: Allow()}
	want := Config{
		On:       []Handler{short, long, long, short, short},
		Forwards: []Rule{{Service: "a?b=c&d=e", Address: "127.0.0.1:1", Allow: Allow("*", "x@1:2+3")}, {Service: "b", Address: "[::1]:2"}},
	}
	var got Config
	for _, e := range (Loaded{Config: want}).Entries() {
		if err := got.SetTables(e.Key, e.Value); (err == nil) != (e.Key == "on" || e.Key == "route" || e.Key == "forward") {
			t.Errorf("SetTables(%s) returned %v, want success only for on, route and forward", e.Key, err)
		}
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
