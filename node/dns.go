package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// lookUpTimeout is long enough for a resolver whose first name server is dead: it waits five seconds for each.
	lookUpTimeout = 15 * time.Second
	lookUpAgain   = time.Second            // after one began, before another does
	freshAnswer   = 500 * time.Millisecond // how long a new answer is waited for where there is an old one
	maxNames      = 512                    // whose addresses are remembered; peers may name any
)

// names looks up host names for dials, which have less time than a look-up may take: it goes on without them, and the next dial finds its
// answer. While name servers fail, the last answer stands.
type names struct {
	resolve func(ctx context.Context, host string) ([]netip.Addr, error) // nil where the node's dialer takes names
	ctx     context.Context                                              // ends all look-ups
	end     context.CancelFunc

	mu    sync.Mutex
	known map[string]*name
}

// name is what is known of a host name.
type name struct {
	began     time.Time     // of the last look-up
	done      chan struct{} // closed at its end
	addresses []netip.Addr  // that were found last
	err       error         // of the last look-up
}

func newNames(resolve func(context.Context, string) ([]netip.Addr, error)) *names {
	n := &names{resolve: resolve, known: map[string]*name{}}
	n.ctx, n.end = context.WithCancel(context.Background())
	return n
}

// systemNames is the resolver of the system.
func systemNames(ctx context.Context, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

// find gives the addresses of a host.
func (n *names) find(ctx context.Context, host string) ([]netip.Addr, error) {
	done, old := n.ask(host)
	var enough <-chan time.Time
	if old {
		enough = time.After(freshAnswer)
	}
	select {
	case <-done:
	case <-enough:
	case <-ctx.Done():
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	known := n.known[host]
	switch {
	case known != nil && len(known.addresses) > 0:
		return slices.Clone(known.addresses), nil
	case known != nil && known.err != nil:
		return nil, known.err
	}
	return nil, fmt.Errorf("look up %s: timed out waiting for DNS", host)
}

// ask begins a look-up unless one is under way or has just begun. It tells when that ends, and whether there are addresses of before.
func (n *names) ask(host string) (done <-chan struct{}, old bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	known := n.known[host]
	if known == nil {
		n.makeRoom()
		known = &name{}
		n.known[host] = known
	}
	if known.done == nil || ended(known.done) && time.Since(known.began) >= lookUpAgain {
		known.began, known.done = time.Now(), make(chan struct{})
		go n.lookUp(host, known)
	}
	return known.done, len(known.addresses) > 0
}

func ended(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// makeRoom forgets the name that was looked up longest ago.
func (n *names) makeRoom() {
	if len(n.known) < maxNames {
		return
	}
	var oldest string
	for host, known := range n.known { // the order decides nothing but between equals
		if oldest == "" || known.began.Before(n.known[oldest].began) {
			oldest = host
		}
	}
	delete(n.known, oldest)
}

func (n *names) lookUp(host string, known *name) {
	ctx, cancel := context.WithTimeout(n.ctx, lookUpTimeout)
	defer cancel()
	found, err := n.resolve(ctx, host)
	n.mu.Lock()
	defer n.mu.Unlock()
	defer close(known.done)
	known.err = err
	gone, isDNS := errors.AsType[*net.DNSError](err)
	if err == nil || isDNS && gone.IsNotFound {
		known.addresses = nil
	}
	for _, a := range found {
		if a = a.Unmap(); !slices.Contains(known.addresses, a) {
			known.addresses = append(known.addresses, a)
		}
	}
}
