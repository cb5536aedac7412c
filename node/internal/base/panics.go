package base

import (
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Neither a peer's input nor an application's callback may crash the process, and remote callers never learn a panic's value.

const (
	// logEvery limits how often a panic is logged per name, so that a peer cannot fill the log.
	logEvery = time.Minute
	// maxNames limits the names that are tracked. All further names share one rate limit.
	maxNames = 256
)

// A PanicError is a recovered panic. Its text is for the local program. Remote gRPC callers learn only
// where it happened.
type PanicError struct {
	In    string // what was called
	Value string // the panic's value
}

func (e *PanicError) Error() string { return e.In + " panicked: " + e.Value }

// GRPCStatus returns the status for remote callers, which omits the panic's value.
func (e *PanicError) GRPCStatus() *status.Status {
	return status.New(codes.Internal, e.In+": internal error")
}

// A Recoverer catches panics and logs them.
type Recoverer struct {
	// Log is the logger passed to NewRecoverer, wrapped to survive panics in its handler.
	Log *slog.Logger

	mu     sync.Mutex
	logged map[string]time.Time
}

// NewRecoverer returns a Recoverer that logs to log, which may be nil.
func NewRecoverer(log *slog.Logger) *Recoverer {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	r := &Recoverer{Log: log, logged: map[string]time.Time{}}
	if _, safe := log.Handler().(handler); !safe {
		r.Log = slog.New(handler{log.Handler(), r})
	}
	return r
}

// Catch recovers from a panic and stores an *PanicError in *err. It must be deferred directly, because
// it calls recover. in names what was called.
func (r *Recoverer) Catch(in string, err *error) {
	p := recover()
	if p == nil {
		return
	}
	caught := &PanicError{In: in, Value: fmt.Sprint(p)}
	*err = caught
	if r.shouldLog(in, time.Now()) {
		r.Log.Error("recovered from panic", "in", in, "panic", caught.Value, "stack", string(debug.Stack()))
	}
}

// shouldLog reports whether the rate limit allows logging a panic now.
func (r *Recoverer) shouldLog(in string, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.logged[in]; !known && len(r.logged) >= maxNames {
		in = ""
	}
	if last, known := r.logged[in]; known && now.Sub(last) < logEvery {
		return false
	}
	r.logged[in] = now
	return true
}
