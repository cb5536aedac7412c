// Package audit writes the audit trail to a node's log: what members have signed, and what they have
// used. It limits the rate, and must not decide about access.
package audit

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// Limits for one window. The first entry of each [Key] is always written, so noise hides only repeats.
const (
	Window     = time.Minute
	MaxPerKey  = 100
	MaxRepeats = 3000    // of all keys together
	maxKeys    = 1 << 14 // one more ends the window early
)

// A Key identifies the entries that repeat each other.
type Key struct {
	Action  string // the log message, a constant
	Peer    pki.ID // who acted; zero if not known
	Service string // chosen by this node, so that a member cannot invent keys
}

// Entries are written in batches, because waking the log's writer costs more than a line does.
const batchDelay, maxBatch = 100 * time.Millisecond, 128

type entry struct {
	Key
	at    time.Time
	name  string
	attrs []slog.Attr
}

type tally struct{ written, suppressed, received, sent int64 }

// A Trail is safe for concurrent use. A nil *Trail admits nothing.
type Trail struct {
	log     *slog.Logger
	closed  atomic.Bool
	writing sync.Mutex // keeps the batches in order

	mu      sync.Mutex
	names   map[pki.ID]string
	tallies map[Key]*tally // nil between windows
	batch   []entry
	repeats int
	timer   *time.Timer // ends the window
}

// New returns a trail that writes to log at level info.
func New(log *slog.Logger) *Trail { return &Trail{log: log, names: map[pki.ID]string{}} }

// SetName sets the name in a member's entries. Certificates have no names.
func (t *Trail) SetName(id pki.ID, name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	// If the map is full, forget an arbitrary name.
	for other := range t.names {
		if len(t.names) < maxKeys {
			break
		}
		delete(t.names, other)
	}
	t.names[id] = name
}

// NameOf returns the name that SetName has set, or "".
func (t *Trail) NameOf(id pki.ID) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.names[id]
}

// Admit reports whether an entry is within the limits, and otherwise counts it.
func (t *Trail) Admit(k Key) (ok bool) {
	t.update(k, func(n *tally) {
		first := n.written == 0
		mayRepeat := n.written < MaxPerKey && t.repeats < MaxRepeats
		ok = first || mayRepeat
		if !ok {
			n.suppressed++
			return
		}
		n.written++
		if !first {
			t.repeats++
		}
	})
	return ok
}

// AddBytes counts the traffic of a tunnel that Admit has suppressed.
func (t *Trail) AddBytes(k Key, received, sent int64) {
	t.update(k, func(n *tally) {
		n.received += received
		n.sent += sent
	})
}

// update applies change to the tally of k with the lock held, and starts a window if none is open. It does nothing if
// the trail is nil or the log omits level info.
func (t *Trail) update(k Key, change func(*tally)) {
	if t == nil || !t.log.Enabled(context.Background(), slog.LevelInfo) {
		return
	}
	t.mu.Lock()
	if t.tallies == nil {
		t.tallies = map[Key]*tally{}
		t.repeats = 0
		t.timer = time.AfterFunc(Window, t.endWindow)
	}
	if t.tallies[k] == nil {
		t.tallies[k] = new(tally)
	}
	change(t.tallies[k])
	full := len(t.tallies) > maxKeys
	t.mu.Unlock()
	if full {
		t.endWindow()
	}
}

// endWindow ends the window, and reports what was suppressed in it.
func (t *Trail) endWindow() {
	t.mu.Lock()
	ended := t.tallies
	t.tallies = nil
	if ended != nil {
		t.timer.Stop()
	}
	t.mu.Unlock()
	for k, n := range ended {
		if n.suppressed+n.received+n.sent > 0 {
			t.Write(Key{"audit entries suppressed", k.Peer, k.Service}, slog.String("entry", k.Action),
				slog.Int64("count", n.suppressed), slog.Int64("received", n.received), slog.Int64("sent", n.sent))
		}
	}
}

// Write queues an entry regardless of the limits. It blocks on the log only if the batch is full.
func (t *Trail) Write(k Key, attrs ...slog.Attr) {
	t.mu.Lock()
	t.batch = append(t.batch, entry{k, time.Now(), t.names[k.Peer], attrs})
	queued := len(t.batch)
	t.mu.Unlock()
	if queued >= maxBatch || t.closed.Load() {
		t.writeBatch()
	} else if queued == 1 {
		time.AfterFunc(batchDelay, t.writeBatch)
	}
}

// Close writes what is pending. Later entries are written at once.
func (t *Trail) Close() {
	t.closed.Store(true)
	t.endWindow()
	t.writeBatch()
}

// writeBatch passes the queued entries to the log's handler, which escapes their values.
func (t *Trail) writeBatch() {
	t.writing.Lock()
	defer t.writing.Unlock()
	t.mu.Lock()
	batch := t.batch
	t.batch = nil
	t.mu.Unlock()
	for _, e := range batch {
		r := slog.NewRecord(e.at, slog.LevelInfo, e.Action, 0)
		if !e.Peer.IsZero() {
			r.AddAttrs(slog.String("peer", e.Peer.String()), slog.String("name", e.name))
		}
		if e.Service != "" {
			r.AddAttrs(slog.String("service", e.Service))
		}
		r.AddAttrs(e.attrs...)
		_ = t.log.Handler().Handle(context.Background(), r) // there is nowhere to report a failure
	}
}
