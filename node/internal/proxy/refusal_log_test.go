package proxy

import (
	"log/slog"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

func TestRefusalsExpire(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		l := &refusalLog{log: slog.New(slog.DiscardHandler)}
		l.note(refusedSize, "old")
		time.Sleep(refusalLife)
		l.note(refusedEncoding, "replaced")
		l.note(refusedEncoding, "new")
		if got := l.checks(); len(got) != 1 || got[0].Message != "new" {
			t.Errorf("got %+v, want only the latest refusal", got)
		}
	})
}
