package replication

import (
	"context"
	"hash/maphash"
	"slices"
	"sync"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/lists"
)

// handovers makes it safe for a program to delete an item in Items.Accepted.
//
// The danger is an item that returns while it is being handed over: the node acknowledges it, its
// peer deletes its copy, and then the node deletes its own. So an item that Accept sees between the
// start of Offer and the call to Accepted is left out of that call, and Accept waits for an Accepted
// call that has the same item. A node then gives up a copy only after a peer has stored it later
// than the node itself last did, which leaves at least one copy.
//
// Items are compared by hash. A collision can only cause a duplicate.
type handovers struct {
	seed maphash.Seed

	mu        sync.Mutex
	open      map[*handover]struct{}
	accepting []uint64 // the items in Accept; there is one call at a time
}

// A handover is one transfer to a peer, from before Offer until after Accepted.
type handover struct {
	returned  map[uint64]bool // the items that the node accepted in that time
	releasing map[uint64]bool // the items passed to Accepted
	done      chan struct{}
}

func newHandovers() *handovers {
	return &handovers{seed: maphash.MakeSeed(), open: map[*handover]struct{}{}}
}

// begin opens a handover, in which the items that are in Accept right now count as returned. It must be called
// before Offer.
func (hs *handovers) begin() *handover {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	h := &handover{returned: map[uint64]bool{}, done: make(chan struct{})}
	for _, item := range hs.accepting {
		h.returned[item] = true
	}
	hs.open[h] = struct{}{}
	return h
}

// release returns those of the acknowledged items that the program may delete.
func (hs *handovers) release(h *handover, items [][]byte) (free [][]byte) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	h.releasing = map[uint64]bool{}
	for _, item := range items {
		if hash := maphash.Bytes(hs.seed, item); !h.returned[hash] {
			h.releasing[hash] = true
			free = append(free, item)
		}
	}
	return free
}

// end closes a handover. It must be called once Accepted has returned, or the transfer has failed.
func (hs *handovers) end(h *handover) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	delete(hs.open, h)
	close(h.done)
}

// accept calls store once no Accepted call has any of the items. It returns core.ErrBusy if ctx is done
// first.
func (hs *handovers) accept(ctx context.Context, items [][]byte, store func() error) error {
	hashes := lists.Map(items, func(item []byte) uint64 { return maphash.Bytes(hs.seed, item) })
	defer hs.setAccepting(nil)
	for _, done := range hs.setAccepting(hashes) {
		select {
		case <-done:
		case <-ctx.Done():
			return core.ErrBusy
		}
	}
	return store()
}

// setAccepting records the items in Accept, and returns the Accepted calls to wait for.
func (hs *handovers) setAccepting(hashes []uint64) (wait []chan struct{}) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	hs.accepting = hashes
	for h := range hs.open {
		if h.releasing == nil { // Accepted has not been called yet, so the items can still be left out
			for _, item := range hashes {
				h.returned[item] = true
			}
		} else if slices.ContainsFunc(hashes, func(item uint64) bool { return h.releasing[item] }) {
			wait = append(wait, h.done)
		}
	}
	return wait
}
