package inflight

import (
	"bytes"
	"log/slog"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// A million distinct methods within 100 s leave the memory, the statistics and the log bounded, even if the backend
// answers all of them. A caller can invent names, so a method gets a label only after a backend has answered it.
func TestDistinctMethodsAreBounded(t *testing.T) {
	calls := testenv.ByTier(50_000, 1_000_000, 1_000_000)
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		tracker := NewTracker(Config{Log: slog.New(slog.NewTextHandler(&log, nil))})
		rule := tracker.NewRule(Server, "a.B", allow.Of(config.Allow("*")))
		conn := tracker.Open(Member, func() {})
		failure := status.Error(codes.Internal, "")
		before := liveHeap()
		for i := range calls {
			method := "/a.B/M" + strconv.Itoa(i)
			call, err := rule.BeginMethod(t.Context(), conn, pki.Member{}, method, func(*status.Status) {})
			if err != nil {
				t.Fatal(err)
			}
			call.Attribute(ByBackend, true)
			_ = call.End(failure)
			tracker.LogUnmatched(Client, Failure{Service: method, Method: method, Code: codes.Unimplemented})
			if i%(calls/100) == 0 {
				time.Sleep(time.Second)
			}
		}
		if grown := liveHeap() - before; grown > 1<<20 {
			t.Errorf("the heap has grown by %d bytes, want at most 1 MiB", grown)
		}
		if got := len(*tracker.Stats()[0].Methods); got != MaxMethods+1 {
			t.Errorf("got %d series, want %d and one for the rest", got, MaxMethods)
		}
		if lines := strings.Count(log.String(), "\n"); lines != 22 {
			t.Errorf("got %d log lines, want 11 for the rule and 11 for the unmatched calls", lines)
		}
	})
}

// A caller can put line breaks or escape sequences in a method name, so the log percent-encodes them. Statistics count
// such a name as "other".
func TestPrintable(t *testing.T) {
	for name, want := range map[string]string{
		"/a.B/Get":                 "/a.B/Get",
		"/a\nlevel=ERROR \"x\"":    "/a%0Alevel%3DERROR%20%22x%22",
		"\x1b[2J\u009b\xff%\\":     "%1B[2J%C2%9B%FF%25%5C",
		strings.Repeat("x", 1<<20): strings.Repeat("x", MaxMethodName) + "...",
	} {
		if got := Printable(name); got != want {
			t.Errorf("Printable(%.30q) = %q, want %q", name, got, want)
		}
	}
}
