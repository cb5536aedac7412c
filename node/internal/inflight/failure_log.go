package inflight

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/pki"
)

// A Party is who ended a call, as far as this node can tell.
type Party string

// The parties, in the order in which a call meets them.
const (
	ByClient   Party = "client" // it canceled the call, or its deadline passed
	ByForward  Party = "forward"
	ByNetwork  Party = "network"
	ByRoute    Party = "route"    // the provider's node, also for a Go service
	ByBackend  Party = "backend"  // or the handler of a Go service
	ByProvider Party = "provider" // the route or the backend, which a forward cannot always distinguish
)

// party returns the party that a node is on this side.
func (s Side) party() Party { return [...]Party{ByRoute, ByForward}[s] }

// A Failure describes a call that did not end with OK. It has no message, because that of a backend may hold secrets.
type Failure struct {
	Service  string
	Method   string // empty for a tunnel, and OtherMethods within a whole connection, whose calls have no duration
	Peer     pki.ID // the caller of a route, or the provider that a forward tried last; may be zero
	Code     codes.Code
	Duration time.Duration
	By       Party
}

// logEvery is how often a failureLog writes one status code at level info.
const logEvery = 10 * time.Second

// A failureLog limits the log lines about the failed calls of one rule. The zero value is ready for use, and is safe
// for concurrent use.
//
// The limit is per status code, not per method, because callers can invent the names of methods.
type failureLog struct {
	mu     sync.Mutex
	byCode [StatusCodes]struct {
		written    time.Time
		suppressed int
	}
}

// admit reports whether a failure gets a line at level info and, if so, how many with its code got none since the last.
func (l *failureLog) admit(now time.Time, code codes.Code) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	state := &l.byCode[code]
	if now.Sub(state.written) < logEvery {
		state.suppressed++
		return 0, false
	}
	suppressed = state.suppressed
	state.written, state.suppressed = now, 0
	return suppressed, true
}

// LogUnmatched logs a call that is refused before it reaches a rule. All such calls of one side share a limit.
func (t *Tracker) LogUnmatched(side Side, f Failure) {
	f.By = side.party()
	t.logFailure(&t.unmatched[side], f)
}

// logFailure logs a failed call at level info if l allows that, and otherwise at level debug. The caller must not hold
// the tracker's lock.
func (t *Tracker) logFailure(l *failureLog, f Failure) {
	code := KnownCode(f.Code)
	suppressed, admitted := l.admit(time.Now(), code)
	level := slog.LevelDebug
	if admitted {
		level = slog.LevelInfo
	}
	ctx := context.Background()
	if !t.config.Log.Enabled(ctx, level) {
		return
	}

	attrs := []slog.Attr{slog.String("service", Printable(f.Service))}
	if f.Method != "" {
		attrs = append(attrs, slog.String("method", Printable(f.Method)))
	}
	if !f.Peer.IsZero() {
		attrs = append(attrs, slog.String("peer", f.Peer.Short()), slog.String("name", t.config.NameOf(f.Peer)))
	}
	attrs = append(attrs, slog.String("code", code.String()))
	if f.Method != OtherMethods {
		attrs = append(attrs, slog.Duration("duration", f.Duration.Round(time.Microsecond)))
	}
	attrs = append(attrs, slog.String("by", string(f.By)))
	if suppressed > 0 {
		attrs = append(attrs, slog.Int("suppressed", suppressed))
	}

	t.config.Log.LogAttrs(ctx, level, "call failed", attrs...)
}

// Printable returns the start of a name that a caller has chosen, with percent-encoding for every byte that could start
// another line or field, or an escape sequence. An embedding program's log handler might not quote those.
func Printable(name string) string {
	var b strings.Builder
	for i := range len(name) {
		if b.Len() >= MaxMethodName {
			return b.String() + "..."
		}
		if c := name[i]; c <= ' ' || c > '~' || strings.IndexByte(`"\%=`, c) >= 0 {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// Truncate returns valid UTF-8 with at most about n bytes of text.
func Truncate(text string, n int) string {
	if len(text) > n {
		text = text[:n] + "..."
	}
	return strings.ToValidUTF8(text, "")
}
