package lookup

import (
	"context"
	"errors"
	"sync"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
)

const (
	// maxRemembered limits the names and IDs whose last match a finder remembers.
	maxRemembered = 8192

	// maxRecalling limits the remembered members that are probed at once. In a larger burst, they would take each
	// other's pins before they have answered.
	maxRecalling = gossip.MaxPinned / 2
)

// remembered holds the member record that last matched each name or ID. A node that calls every member in turn, such as
// a metrics scraper, cannot keep them in its view, and could not search for them as fast as it calls them.
type remembered struct {
	mu      sync.Mutex
	records map[string]*view.MemberRecord
}

// put remembers the match for a name or ID. At the limit, it forgets an arbitrary other one, because the oldest is the
// one that a scraper needs next.
func (r *remembered) put(peer string, c *view.MemberRecord) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.records == nil {
		r.records = map[string]*view.MemberRecord{}
	}

	delete(r.records, peer)
	for other := range r.records {
		if len(r.records) < maxRemembered {
			break
		}
		delete(r.records, other)
	}
	r.records[peer] = c
}

// get returns the last match for a name or ID, or nil.
func (r *remembered) get(peer string) *view.MemberRecord {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.records[peer]
}

// recall pins the member that last matched l, and reports whether it responds and still matches. Its only error is
// errDisplaced, because the search that follows reports any other.
//
// The record is only an address to try, and passes the same checks as one from a search. It is kept after a failure,
// so that the end of a partition does not cause a search for every member.
func (f *Finder) recall(ctx context.Context, l wire.Lookup) (bool, error) {
	c := f.remembered.get(l.Peer)
	if c == nil || !f.directory.matches(l, c) {
		return false, nil
	}

	select {
	case f.recalling <- struct{}{}:
		defer func() { <-f.recalling }()
	case <-ctx.Done():
		return false, nil
	}

	live, err := f.confirm(ctx, []*view.MemberRecord{c})
	if errors.Is(err, errDisplaced) {
		return false, err
	}
	return len(f.matching(l, live)) > 0, nil
}
