// Package panics recovers from panics in code that a node calls and converts them to errors, so
// that neither a peer's input nor an application callback can crash the process.
package panics

import (
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// logEvery is how often a panic is logged at most for one name, so that a peer that can cause one cannot fill the log with it.
	logEvery = time.Minute
	// maxNames bounds the names that are remembered. What comes beyond them is limited together.
	maxNames = 256
)

// An Error stands for a panic that was caught. Its text is for the program whose code it was; gRPC tells callers only where it was.
type Error struct {
	In    string // what was called
	Value string // that it panicked with
}

func (e *Error) Error() string { return e.In + " panicked: " + e.Value }

// GRPCStatus is what a caller elsewhere learns.
func (e *Error) GRPCStatus() *status.Status {
	return status.New(codes.Internal, e.In+": internal error")
}

// A Recoverer catches panics and logs them.
type Recoverer struct {
	// Log is the one that New was given, and survives panics of its handler.
	Log *slog.Logger

	mu   sync.Mutex
	told map[string]time.Time
}

// New makes one that logs to a log; nil for none.
func New(log *slog.Logger) *Recoverer {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	r := &Recoverer{Log: log, told: map[string]time.Time{}}
	if _, safe := log.Handler().(handler); !safe {
		r.Log = slog.New(handler{log.Handler(), r})
	}
	return r
}

// Catch makes an *Error of a panic. It must be deferred directly, as recover must. In names what was called.
func (r *Recoverer) Catch(in string, err *error) {
	p := recover()
	if p == nil {
		return
	}
	caught := &Error{In: in, Value: fmt.Sprint(p)}
	*err = caught
	if r.tells(in, time.Now()) {
		r.Log.Error("recovered from panic", "in", in, "panic", caught.Value, "stack", string(debug.Stack()))
	}
}

// tells says whether a panic is logged now.
func (r *Recoverer) tells(in string, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.told[in]; !known && len(r.told) >= maxNames {
		in = ""
	}
	if last, known := r.told[in]; known && now.Sub(last) < logEvery {
		return false
	}
	r.told[in] = now
	return true
}
