package proxy

import (
	"sync"
	"sync/atomic"
	"time"
)

// announceTime is how long a route gives its callers to learn of a drain, if a refusal could fail their calls.
const announceTime = 2 * time.Second

// A drainState is whether a route refuses new calls.
type drainState struct {
	refusing atomic.Bool

	// A caller can always repeat a call with one request elsewhere, but may not have kept a stream of them.
	servesUploads atomic.Bool // a call has had several requests

	mu         sync.Mutex
	announcing *time.Timer // begins the refusals; nil unless the route is waiting for that
}

// setDraining makes the route refuse new calls, or accept them again. The node advertises the change itself. A route that
// serves uploads begins to refuse only after announceTime, and is not reported as draining before that.
func (r *route) setDraining(draining bool) {
	d := &r.drain
	d.mu.Lock()
	defer d.mu.Unlock()
	begun := d.refusing.Load() || d.announcing != nil
	switch {
	case draining == begun:
	case draining && d.servesUploads.Load():
		var timer *time.Timer
		timer = time.AfterFunc(announceTime, func() {
			d.mu.Lock()
			defer d.mu.Unlock()
			if d.announcing == timer { // otherwise, the drain was undone
				r.setRefusing(true)
			}
		})
		d.announcing = timer
	default:
		r.setRefusing(draining)
	}
}

// setRefusing applies a drain or its end at once. The caller holds r.drain.mu.
func (r *route) setRefusing(refusing bool) {
	r.drain.announcing = nil
	r.rule.SetDraining(refusing) // first, so that a route that is reported as draining takes no more calls
	r.drain.refusing.Store(refusing)
	if refusing {
		r.dismissConnections()
	}
}
