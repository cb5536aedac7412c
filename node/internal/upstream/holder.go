package upstream

import "sync"

// A Holder holds the current upstream of a forward, and closes each earlier one after its last call.
type Holder struct {
	mu  sync.Mutex
	now *Upstream
}

// Current returns the current upstream, which may be closed at any time.
func (h *Holder) Current() *Upstream {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.now
}

// Acquire returns the current upstream, which stays open until the caller releases it.
func (h *Holder) Acquire() *Upstream {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.now.users.Add(1)
	return h.now
}

// Release undoes Acquire. It closes an upstream that has been replaced and has no users left.
func (h *Holder) Release(u *Upstream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	remaining := u.users.Add(-1)
	if remaining == 0 && u != h.now {
		go u.Close() // in a goroutine, because it waits for the resolver, which may be waiting for the caller
	}
}

// Set makes u current, unless it has the same settings as the current one.
func (h *Holder) Set(u *Upstream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	old := h.now
	if old != nil && old.Rule == u.Rule && old.filter.Equal(u.filter) {
		return
	}
	if old != nil {
		old.replaced.Store(true)
		old.drain()
	}
	h.now = u
	if old != nil && old.users.Load() == 0 {
		go old.Close()
	}
}
