package patience

import (
	"time"

	"github.com/g2g-net/g2g/pki"
)

const (
	// overtake is how much later than the last byte a gossip call must begin, so that its answer shows that
	// a connection is stuck and not merely slow.
	overtake = 2 * time.Second

	// settle is how long an alternative must have worked if there was none before. After an outage, all providers
	// return within this time, and the first to return must not end the connections to the others.
	settle = 5 * time.Second
)

// An Owner is the caller that connections to one peer are opened for. It must be comparable, and its methods
// must not block.
type Owner interface {
	// Service returns the name of the service that it calls, or "" if it may call any.
	Service() string

	// Alternative returns another allowed, healthy provider that could take its calls, or zero.
	Alternative() pki.ID

	// Redial makes its new calls to the peer use a new connection. Open calls stay on the old one.
	Redial()
}

// A Path is what gossip knows about the way to the other end of a connection.
type Path struct {
	Left     bool      // the peer has announced that it is stopping
	Doubted  bool      // it is unreachable or dead, or the relay of the connection is dead
	Awaited  bool      // it has been doubted for less than Limit
	DiedAt   time.Time // when it or that relay was declared dead; zero unless one of them is
	GoneAt   time.Time // when it left, exited or stalled; zero unless it has
	Vanished bool      // it is dead, and nothing arrives from it
	Refuses  bool      // it has vanished, and its host refuses connections
	Detour   bool      // only the relay is dead, and the peer has another
	Removed  bool      // this node has recently lost its membership or a role, which a silent peer cannot know
	Evicted  bool      // this node has lost its membership
	Deaf     bool      // this node has lost its own link, or was paused
}

// Facts describe one connection of a patient caller at one moment.
type Facts struct {
	Path
	LastRead time.Time // when the connection last showed that it works
	LastCall time.Time // when its latest call began
	Busy     bool      // it has open calls
	Answered time.Time // when the latest gossip call began that the peer has answered

	Alternative bool // see Owner.Alternative
	Resumable   bool // it can continue on another socket, so a [Session] limits its silence
	Sole        bool // its owner has no other connection to the peer
}

// An Action is what to do about a connection.
type Action struct {
	End     bool // close it, which fails its calls
	Redial  bool // see Owner.Redial
	Restart bool // its calls are stuck, so those that can should start over
	Probe   bool // call the peer on the gossip connection
}

// A Watch follows the silence of one connection. The zero value is ready to use.
type Watch struct {
	silence  silence
	alone    time.Time // when its peer was last doubted while there was no alternative
	replaced bool
}

// A silence holds what has happened since the last byte. A zero time means that it has not happened.
type silence struct {
	began  time.Time
	called time.Time // a call began
	pinged time.Time // gRPC sent a ping
	outage time.Time // gossip had trouble too
	deaf   time.Time // the latest time when that trouble was this node's own
	over   time.Time // that trouble ended, and has not come back
}

// Next returns what to do now. Call it about once a second, and after each verdict.
func (w *Watch) Next(now time.Time, f Facts) (a Action) {
	w.observe(now, f)
	if w.ends(now, f) {
		return Action{End: true}
	}
	stuckSince, certain := w.stuckSince(now, f)
	stuck := !stuckSince.IsZero() && f.Answered.After(stuckSince)
	a.Restart = stuck && certain
	a.Redial = !w.replaced && (stuck || f.Vanished)
	w.replaced = w.replaced || a.Redial
	// Probe a doubted peer to learn when it returns. Probe any other to learn whether the connection is stuck.
	if f.Doubted {
		a.Probe = f.Awaited && (f.Busy || !w.replaced)
	} else {
		a.Probe = !stuckSince.IsZero() && !stuck
	}
	return a
}

// observe updates the record of the current silence from the facts. A read from the connection starts a new silence.
func (w *Watch) observe(now time.Time, f Facts) {
	s := &w.silence
	if !f.LastRead.Equal(s.began) {
		*s = silence{began: f.LastRead}
	}
	if s.called.IsZero() && f.LastCall.After(s.began) {
		s.called = f.LastCall
	}

	pingDue := s.began.Add(Ping)
	busyWhenDue := f.Busy && now.After(pingDue)
	if s.pinged.IsZero() && (busyWhenDue || f.LastCall.After(pingDue)) {
		s.pinged = latest(pingDue, f.LastCall) // the ping of an idle connection counts from its next call
	}

	if s.outage.IsZero() && (f.Doubted || f.Deaf) {
		s.outage = now
	}
	if f.Deaf {
		s.deaf = now
	}
	if f.Doubted || f.Deaf {
		s.over = time.Time{}
	} else if s.over.IsZero() && !s.outage.IsZero() && f.Answered.After(s.outage) {
		s.over = now
	}

	if f.Doubted && !f.Alternative {
		w.alone = now
	}
}

// ends reports whether waiting any longer would only harm the connection's calls.
func (w *Watch) ends(now time.Time, f Facts) bool {
	s := &w.silence
	otherProvider := f.Alternative && now.Sub(w.alone) >= settle
	canGoElsewhere := otherProvider || (f.Detour && !f.Resumable) // a resumable connection takes the detour itself
	failsOver := canGoElsewhere && f.DiedAt.After(s.began)        // a connection that has worked since the verdict stays
	lostAccess := f.Removed && !f.DiedAt.IsZero()
	if lostAccess || failsOver {
		return true
	}

	if !f.Resumable && s.outlasted(now) {
		return true
	}

	// In all other cases, the connection stays until a ping has gone unanswered for PingTimeout.
	if s.pinged.IsZero() || now.Sub(s.pinged) < PingTimeout {
		return false
	}

	switch {
	case f.Left:
		return true
	case f.Doubted && canGoElsewhere && now.Sub(s.deaf) >= settle:
		return true
	case s.outage.IsZero() && f.Answered.After(s.pinged):
		return !f.Resumable || otherProvider // only this connection is broken
	}
	return false
}

// stuckSince returns a time if the connection may be stuck, and zero otherwise. It counts as stuck if the peer
// answers a gossip call that began after that time. Unless certain is set, the backend may just be slow.
//
// New calls leave a stuck connection. After an outage, TCP may not retransmit for as long again, while a new
// connection works at once.
func (w *Watch) stuckSince(now time.Time, f Facts) (since time.Time, certain bool) {
	switch s := &w.silence; {
	case !s.outage.IsZero():
		return latest(s.outage, s.began.Add(overtake)), true
	case !s.pinged.IsZero() && now.Sub(s.pinged) >= overtake:
		return s.pinged, true
	case !s.called.IsZero() && now.Sub(s.called) >= PingTimeout && f.Sole:
		// Only the owner's sole connection is replaced on this evidence. Otherwise, each call to a slow backend could
		// get a connection of its own.
		return s.called.Add(PingTimeout), false
	}
	return time.Time{}, false
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
