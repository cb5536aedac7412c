package upstream

import (
	"sync"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// maxCachedServices limits the balancers that a rule for every service keeps between requests, because clients choose the
// names. A balancer closes its connections by itself after a minute without requests.
const maxCachedServices = 128

// ForService is like Narrow, but the tunnels to a service share the result. After its last release, that is closed unless keep
// is set, so that a failed connection does not delay the next attempt, and unknown names take no space.
func (u *Upstream) ForService(service string) (narrowed *Upstream, release func(keep bool)) {
	return u.services.acquire(service, func() *Upstream { return u.Narrow(service, Member{}) })
}

// ForMember is like ForService for the service of u at one member. Unlike a [SharedConn], its connection carries no other
// service, so a route can hold its sessions.
func (u *Upstream) ForMember(id pki.ID) (narrowed *Upstream, release func(keep bool)) {
	return u.services.acquire(id.String(), func() *Upstream {
		member := u.Narrow(u.Name(), Member{})
		member.filter.Peer = id
		member.filter.Unadvertised = true
		return member
	})
}

// Borrow lets a test of u use the open connection that a proxy's rule on the same port has for u's service, if any.
func (u *Upstream) Borrow(from *Upstream) {
	if cached := from.services.lookup(u.Name()); cached != nil && cached.Address == u.Address {
		u.lent = cached.openConn()
	}
}

// A serviceCache holds an upstream for each service that clients have reached through a rule for every service, or
// for each member that they have reached through a forward on members:PORT.
type serviceCache struct {
	mu      sync.Mutex
	entries map[string]*cachedService
}

type cachedService struct {
	*Upstream
	tunnels  int
	lastUsed time.Time
}

// acquire returns the upstream for a service, and creates it if necessary.
func (c *serviceCache) acquire(service string, create func() *Upstream) (u *Upstream, release func(keep bool)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry := c.entries[service]
	if entry == nil {
		if c.entries == nil {
			c.entries = map[string]*cachedService{}
		}
		entry = &cachedService{Upstream: create()}
		c.entries[service] = entry
	}
	entry.tunnels++
	return entry.Upstream, func(keep bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		entry.tunnels--
		entry.lastUsed = time.Now()
		if entry.tunnels == 0 && !keep {
			c.remove(service)
		}
		if len(c.entries) > maxCachedServices { // the rule's limit on tunnels bounds the entries in use
			c.remove(c.leastRecentlyUsed())
		}
	}
}

// lookup returns the upstream of a service, or nil if it has none.
func (c *serviceCache) lookup(service string) *Upstream {
	c.mu.Lock()
	defer c.mu.Unlock()
	if entry := c.entries[service]; entry != nil {
		return entry.Upstream
	}
	return nil
}

// leastRecentlyUsed returns the service that has had no tunnel for longest, or "". The caller holds the lock.
func (c *serviceCache) leastRecentlyUsed() (oldest string) {
	for service, entry := range c.entries {
		if entry.tunnels == 0 && (oldest == "" || entry.lastUsed.Before(c.entries[oldest].lastUsed)) {
			oldest = service
		}
	}
	return oldest
}

// remove closes the upstream of a service, if it has one. The caller holds the lock.
func (c *serviceCache) remove(service string) {
	if entry := c.entries[service]; entry != nil {
		delete(c.entries, service)
		go entry.Close() // in a goroutine, because it waits for the resolver
	}
}

// close closes all upstreams.
func (c *serviceCache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for service := range c.entries {
		c.remove(service)
	}
}
