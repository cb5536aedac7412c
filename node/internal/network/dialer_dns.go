package network

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/lists"
)

const (
	// lookUpTimeout allows for a dead first name server, for which a resolver waits five seconds.
	lookUpTimeout = 15 * time.Second
	lookUpAgain   = time.Second            // minimum time between the starts of two lookups of a name
	freshAnswer   = 500 * time.Millisecond // how long to wait for a new answer if an old one is cached
	recentLookUp  = time.Minute            // longer than an isolated node waits between two dials of an address

	// maxNames limits the entries in a DNS cache, because peers can advertise any name.
	maxNames = 512
)

// A dnsCache resolves host names for dials. A lookup can outlast the dial that started it, and the
// next dial then finds its answer. While name servers fail, the last answer stays in use.
type dnsCache struct {
	resolve func(ctx context.Context, host string) ([]netip.Addr, error) // nil if the dialer resolves names
	ctx     context.Context                                              // parent of all lookups
	cancel  context.CancelFunc

	mu    sync.Mutex
	known map[string]*dnsEntry
}

// A dnsEntry is the state of the latest lookup of a host name.
type dnsEntry struct {
	began     time.Time
	done      chan struct{} // closed when the lookup ends
	addresses []netip.Addr  // the latest answer, which may be from an earlier lookup
	err       error
}

func newDNSCache(resolve func(context.Context, string) ([]netip.Addr, error)) *dnsCache {
	c := &dnsCache{resolve: resolve, known: map[string]*dnsEntry{}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// SystemResolver resolves a host name with the system's resolver.
func SystemResolver(ctx context.Context, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

// expand returns the IP addresses and port that host:port stands for, in random order. The system
// would sort the nearest first, which is this node itself if many nodes share the name.
func (c *dnsCache) expand(ctx context.Context, address string) ([]string, error) {
	addresses, err := c.expandInOrder(ctx, address)
	rand.Shuffle(len(addresses), func(i, j int) { addresses[i], addresses[j] = addresses[j], addresses[i] })
	return addresses, err
}

// expandInOrder is like expand, but keeps the resolver's order.
func (c *dnsCache) expandInOrder(ctx context.Context, address string) ([]string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	if _, err := netip.ParseAddr(host); err == nil || c.resolve == nil {
		return []string{address}, nil
	}
	found, err := c.find(ctx, host)
	if err != nil {
		return nil, err
	}
	return lists.Map(found, func(a netip.Addr) string { return net.JoinHostPort(a.String(), port) }), nil
}

// find returns the addresses of a host. It waits for a lookup until ctx ends. If an earlier answer is cached,
// it waits at most freshAnswer, and then uses that one.
func (c *dnsCache) find(ctx context.Context, host string) ([]netip.Addr, error) {
	done, cached := c.start(host)
	var useCached <-chan time.Time
	if cached {
		useCached = time.After(freshAnswer)
	}
	select {
	case <-done:
	case <-useCached:
	case <-ctx.Done():
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	entry := c.known[host]
	switch {
	case entry != nil && len(entry.addresses) > 0:
		return slices.Clone(entry.addresses), nil
	case entry != nil && entry.err != nil:
		return nil, entry.err
	}
	return nil, &net.DNSError{Err: "timed out waiting for DNS", Name: host, IsTimeout: true}
}

// recentFailure returns the error for a name that was recently needed and has no address, or nil.
func (c *dnsCache) recentFailure() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, known := range c.known {
		if known.err != nil && len(known.addresses) == 0 && time.Since(known.began) < recentLookUp {
			return known.err
		}
	}
	return nil
}

// start begins a lookup unless one is running or has just begun. It returns a channel that is closed
// when the lookup ends, and whether an earlier answer is cached.
func (c *dnsCache) start(host string) (done <-chan struct{}, cached bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry := c.known[host]
	if entry == nil {
		c.evictOldest()
		entry = &dnsEntry{}
		c.known[host] = entry
	}
	due := entry.done != nil && base.IsClosed(entry.done) && time.Since(entry.began) >= lookUpAgain
	if entry.done == nil || due {
		entry.began = time.Now()
		entry.done = make(chan struct{})
		go c.lookUp(host, entry)
	}
	return entry.done, len(entry.addresses) > 0
}

// evictOldest removes the name that was looked up longest ago, if the cache is full.
func (c *dnsCache) evictOldest() {
	if len(c.known) < maxNames {
		return
	}
	var oldest string
	for host, known := range c.known {
		if oldest == "" || known.began.Before(c.known[oldest].began) {
			oldest = host
		}
	}
	delete(c.known, oldest)
}

// lookUp resolves a host, stores the result in its entry, and closes the entry's done channel.
func (c *dnsCache) lookUp(host string, entry *dnsEntry) {
	ctx, cancel := context.WithTimeout(c.ctx, lookUpTimeout)
	defer cancel()
	found, err := c.resolve(ctx, host)
	c.mu.Lock()
	defer c.mu.Unlock()
	defer close(entry.done)
	dnsErr, isDNS := errors.AsType[*net.DNSError](err)
	entry.err = err
	if err != nil && !isDNS { // the advice for DNS depends on the form of the error
		entry.err = &net.DNSError{Err: err.Error(), Name: host, UnwrapErr: err}
	}
	notFound := isDNS && dnsErr.IsNotFound
	if err == nil || notFound { // after any other failure, the earlier answer stays in use
		entry.addresses = nil
	}
	for _, a := range found {
		if a = a.Unmap(); !slices.Contains(entry.addresses, a) {
			entry.addresses = append(entry.addresses, a)
		}
	}
}
