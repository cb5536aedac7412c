package proxy

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// maxCachedServices limits the balancers that a rule for every service keeps between requests, because clients choose the
// names. A balancer closes its connections by itself after a minute without requests.
const maxCachedServices = 128

// A memberFinder is a Network that can connect to one member.
type memberFinder interface {
	// FindMember returns the server-mode member that has a name or ID prefix, which may be this node. It considers the
	// members outside the list only if none inside matches, and returns no connection for those.
	FindMember(ctx context.Context, text string, list config.AllowList) (*view.Contact, grpc.ClientConnInterface, error)

	// CheckMembership returns an error if this node knows that it is no longer a member.
	CheckMembership(ctx context.Context) error
}

// tunnel runs the session of a proxy's client on a tunnel to a host, as one call of the rule f. It leaves the connection
// to the session, so that the client can get the reason if no tunnel opens.
func (s *httpServer) tunnel(ctx context.Context, f *forward, host proxyHost, client *socket) error {
	err := f.track(ctx, client, s.config.Calls, inflight.Local, func(ctx context.Context) error {
		if err := s.checkMembership(ctx); err != nil {
			return err
		}

		err := s.tunnelToHost(ctx, f, host, client)
		if !client.established { // the node may have learned of its eviction from this very attempt
			err = cmp.Or(s.checkMembership(ctx), err)
		}
		return err
	})
	if code := status.Code(err); code != codes.OK && code != codes.Canceled {
		f.logFailure(err)
	}
	return err
}

// checkMembership returns a denial if the node knows that it is no longer a member. Its peers would otherwise just look
// unknown or unreachable.
func (s *httpServer) checkMembership(ctx context.Context) error {
	finder, ok := s.config.Network.(memberFinder)
	if !ok {
		return nil
	}
	if err := finder.CheckMembership(ctx); err != nil {
		return status.Error(codes.PermissionDenied, err.Error())
	}
	return nil
}

// tunnelToHost carries a connection to the providers that a host names.
//
// A member in the host narrows the allow list of f and never replaces it. A named rule never falls back to "*",
// whose list may be wider. Clients choose the service names, so statistics and limits count under f.
func (s *httpServer) tunnelToHost(ctx context.Context, f *forward, host proxyHost, client *socket) error {
	switch {
	case host.member != "":
		return s.tunnelToMember(ctx, f, host, client)
	case f.service == anyService:
		return s.tunnelToService(ctx, f, host.service, client)
	}
	return f.carry(ctx, client, nil)
}

// tunnelToService carries a connection to the nearest provider of a service, under the rule f for every service.
func (s *httpServer) tunnelToService(ctx context.Context, f *forward, service string, client *socket) error {
	up := f.upstreams.acquire()
	defer f.upstreams.release(up)
	target, release := up.services.acquire(service, func() *forward { return f.through(up.narrow(s.config, service)) })
	defer func() { release(client.established) }()
	return target.carry(ctx, client, nil)
}

// tunnelToMember carries a connection to one member, if the rule f accepts that member. It uses the connection that all
// callers of the member share, so hundreds of targets need no balancers.
func (s *httpServer) tunnelToMember(ctx context.Context, f *forward, host proxyHost, client *socket) error {
	up := f.upstreams.current()
	finder, ok := up.network.(memberFinder)
	if !ok {
		return status.Error(codes.Unimplemented, "this node cannot look up members")
	}

	finding, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	member, conn, err := finder.FindMember(finding, host.member, up.Allow)
	if err != nil {
		return status.Errorf(codes.Unavailable, "member %s: %v", host.member, err)
	}
	if err := client.call.SetVerifiedPeer(member.ID, member.Chain); err != nil {
		return err
	}

	target := up.narrow(s.config, host.service)
	defer target.close()
	wanted, _ := pki.ParseSelector(target.Service) // the tags were validated with the configuration
	if conn == nil || !pki.HasTags(pki.TagMap(member.Tags), wanted.Tags) {
		return status.Errorf(codes.PermissionDenied, "forward %s does not select the member %s", up.Service, host.member)
	}

	target.peer = member.ID
	target.chain = member.Chain
	target.via = conn
	err = f.through(target).carry(metadata.AppendToOutgoingContext(ctx, inflight.Last, "true"), client, nil)
	switch code := status.Code(err); {
	case client.established:
	case code == codes.Unimplemented:
		return status.Errorf(code, "member %s has no TCP route named %s", host.member, host.service)
	case code == codes.Unavailable:
		return status.Errorf(code, "member %s: %s", host.member, dialError(err))
	}
	return err
}

// through returns a forward for the service of up whose tunnels count under the rule of f, and obey its allow list.
func (f *forward) through(up *upstream) *forward {
	return &forward{service: up.Name(), protocol: f.protocol, rule: f.rule, upstreams: upstreams{now: up}}
}

// narrow returns an upstream with the settings of u for one service. No status shows it, so it runs no retests.
func (u *upstream) narrow(c ForwardsConfig, service string) *upstream {
	rule := u.Passage
	rule.Service = service + strings.TrimPrefix(u.Service, u.Name()) // with the tags
	narrowed := newUpstream(c, rule, nil)
	narrowed.replaced = u.replaced
	narrowed.retesting.Do(func() {})
	return narrowed
}

// A serviceCache holds a forward for each service that clients have reached through a rule for every service.
type serviceCache struct {
	mu      sync.Mutex
	entries map[string]*cachedService
}

type cachedService struct {
	*forward
	tunnels  int
	lastUsed time.Time
}

// acquire returns the forward for a service, and creates it if necessary. After its last release, the forward is closed
// unless keep is set, so that a failed connection does not delay the next attempt, and unknown names take no space.
func (c *serviceCache) acquire(service string, create func() *forward) (f *forward, release func(keep bool)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry := c.entries[service]
	if entry == nil {
		if c.entries == nil {
			c.entries = map[string]*cachedService{}
		}
		entry = &cachedService{forward: create()}
		c.entries[service] = entry
	}
	entry.tunnels++
	return entry.forward, func(keep bool) {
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
func (c *serviceCache) lookup(service string) *upstream {
	c.mu.Lock()
	defer c.mu.Unlock()
	if entry := c.entries[service]; entry != nil {
		return entry.upstreams.current()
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

// remove closes the forward of a service, if it has one. The caller holds the lock.
func (c *serviceCache) remove(service string) {
	if entry := c.entries[service]; entry != nil {
		delete(c.entries, service)
		go entry.upstreams.current().close() // in a goroutine, because it waits for the resolver
	}
}

// close closes all forwards.
func (c *serviceCache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for service := range c.entries {
		c.remove(service)
	}
}
