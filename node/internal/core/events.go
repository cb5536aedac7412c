package core

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/internal/audit"
	"github.com/g2g-net/g2g/node/internal/gossip"
)

// Others can cause refusals and handler failures as often as they like, which would push all other
// events out of the ring. Each such kind is limited to EventBurst events, and then to one per EventSpacing.
const (
	EventBurst   = 50
	EventSpacing = time.Minute
)

// An EventLog records events. It is safe for concurrent use.
type EventLog struct {
	Ring  *EventRing
	Trail *audit.Trail

	log      *slog.Logger
	limiters map[gossip.Kind]*limiter
	unproven *limiter // for refusals of clients without a token, so that they cannot hide the others
	counts   map[gossip.Kind]*atomic.Uint64
}

// A limiter admits some events, and counts those that it suppresses.
type limiter struct {
	*rate.Limiter
	suppressed atomic.Int64
}

func newLimiter() *limiter {
	return &limiter{Limiter: rate.NewLimiter(rate.Every(EventSpacing), EventBurst)}
}

// NewEventLog returns an empty event log that also writes to log.
func NewEventLog(log *slog.Logger) *EventLog {
	l := &EventLog{
		Ring: NewEventRing(), Trail: audit.New(log), log: log, unproven: newLimiter(), counts: map[gossip.Kind]*atomic.Uint64{},
		limiters: map[gossip.Kind]*limiter{
			gossip.KindRefused: newLimiter(), gossip.KindHandler: newLimiter(),
			gossip.KindDenied: newLimiter(), gossip.KindOverloaded: newLimiter(), gossip.KindRoles: newLimiter(),
		},
	}
	for _, kind := range gossip.Kinds() {
		l.counts[kind] = new(atomic.Uint64)
	}
	return l
}

// Count returns how many events of a kind have been emitted, including suppressed ones.
func (l *EventLog) Count(kind gossip.Kind) uint64 { return l.counts[kind].Load() }

// Emit records an event. The log entry also gets the key-value pairs in attrs.
func (l *EventLog) Emit(event gossip.Event, attrs ...any) {
	// An event about a signed record is only an audit entry. It is neither counted nor added to the ring.
	if r := event.Record; r != nil {
		if r.Trusted || l.Trail.Admit(audit.Key{Action: event.Detail, Peer: r.Signer, Service: r.Subject}) {
			l.log.Info(event.Detail, r.Attrs...)
		}
		return
	}

	if event.Name != "" {
		l.Trail.SetName(event.Peer, event.Name)
	}
	if n := l.counts[event.Kind]; n != nil {
		n.Add(1)
	}

	if !l.admit(&event) {
		if event.Kind == gossip.KindDenied {
			l.AuditDenial(event, attrs...)
		}
		return
	}
	l.Ring.Add(time.Now(), event)

	level := slog.LevelInfo
	switch event.Severity {
	case gossip.Warning:
		level = slog.LevelWarn
	case gossip.Error:
		level = slog.LevelError
	case gossip.Info:
	}

	args := []any{"detail", event.Detail}
	if !event.Peer.IsZero() {
		args = append(args, "peer", event.Peer.Short(), "name", event.Name)
	}
	l.log.Log(context.Background(), level, string(event.Kind), append(args, attrs...)...)
}

// AuditDenial passes a denial that gets no event to the audit trail, whose limits apply to each member,
// so that one member's denials cannot hide another's. The attributes are those of Emit.
func (l *EventLog) AuditDenial(event gossip.Event, attrs ...any) {
	k := audit.Key{Action: string(event.Kind), Peer: event.Peer}
	if len(attrs) == 2 && attrs[0] == "service" {
		k.Service = fmt.Sprint(attrs[1])
	}
	if l.Trail.Admit(k) {
		l.Trail.Write(k, slog.String("detail", event.Detail))
	}
}

// admit reports whether an event is within its rate limit. If so, it appends the number of events
// that were suppressed before it to the event's detail.
func (l *EventLog) admit(event *gossip.Event) bool {
	limit := l.limiters[event.Kind]
	switch {
	case limit == nil:
		return true
	case event.Kind == gossip.KindRefused && event.Unproven:
		limit = l.unproven
	}
	if !limit.Allow() {
		limit.suppressed.Add(1)
		return false
	}
	if n := limit.suppressed.Swap(0); n > 0 {
		event.Detail += fmt.Sprintf(" (%d similar events suppressed)", n)
	}
	return true
}
