package serve

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
)

// The filter "query" answers under every name, and its from list applies to all of them.
func TestCatchAllQueryHandlerHonorsFrom(t *testing.T) {
	inWorld(t, func(w *world) {
		other, h := w.newHost("other").join(pki.Server), w.newHost("app")
		h.cfg.On = []config.Handler{on("any", "query")}
		h.cfg.On[0].Allow = config.AllowList{}
		h.cfg.On[0].From = []string{w.founder.ID().String()}
		h.execute = func(_ context.Context, p *program) error {
			_, err := fmt.Fprint(p.answer, p.getenv("SERF_QUERY_NAME"))
			return err
		}
		h.join(pki.Server)
		synctest.Sleep(15 * time.Second)
		// The handler answers with the name of the query, and only the founder is in its from list.
		for sender, want := range map[*machine]string{w.founder: "disk_free", other: "refused:"} {
			r, err := sender.Query(context.Background(), fanout.Query{Name: "disk_free"})
			if refused := sender == other; (err != nil) != refused || len(r.Answers) != 1 ||
				!strings.HasPrefix(string(r.Answers[0].Body)+r.Answers[0].Error, want) {
				t.Errorf("%s got %+v, %v; want %q", sender.cfg.Name, r.Answers, err, want)
			}
		}
	})
}

// The output of a failed program is valid UTF-8, and is cut at its start to fit the limit.
func TestFailureOutput(t *testing.T) {
	const limit = 36 // the last case is cut in the middle of an "é"
	for _, c := range []struct{ stdout, stderr, want string }{
		{"", "", ""},
		{"out", "bad \xff\n", "\nout\nbad \uFFFD"},
		{strings.Repeat("é", 100), "why?\n", "\n[earlier output omitted]\néé\nwhy?"},
	} {
		p := &program{stdout: tailBuffer{[]byte(c.stdout)}, output: tailBuffer{[]byte(c.stderr)}}
		if got := failureOutput(p, limit); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
