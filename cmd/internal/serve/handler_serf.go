package serve

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/pki"
)

const (
	resolveInterval = 30 * time.Second // how long the IP address of a DNS name is reused
	resolveTimeout  = 2 * time.Second  // for all lookups of one reading
	maxLookups      = 16               // that run at the same time
)

// serfMode adapts members and broadcasts for the setting handlers.serf. It is not safe for
// concurrent use.
type serfMode struct {
	node     handlerNode
	lookup   func(ctx context.Context, network, host string) ([]netip.Addr, error)
	hosts    map[string]*resolvedHost
	joinedAt int64 // in Unix seconds; 0 until it is known
}

// A resolvedHost is the latest IP address of a DNS name.
type resolvedHost struct {
	ip      netip.Addr // invalid if the name has never resolved
	expires time.Time
}

func newSerfMode(n handlerNode) *serfMode {
	return &serfMode{node: n, lookup: net.DefaultResolver.LookupNetIP}
}

// members returns the peers as Serf would list them: with the local node, without client-mode
// members, and with an IP address first wherever there is one.
func (s *serfMode) members(ctx context.Context, peers []node.Peer) ([]node.Peer, error) {
	snapshot, err := s.node.Snapshot(ctx)
	if err != nil || snapshot.Gossip == nil {
		return nil, err
	}

	self := snapshot.Gossip.MemberRecord
	peers = append(peers, node.Peer{
		ID: self.ID, Name: self.Name, Mode: self.Mode, State: node.StateAlive, Addresses: self.Addresses, Tags: pki.TagMap(self.Tags),
		Roles: snapshot.Gossip.Roles,
	})
	peers = slices.DeleteFunc(peers, func(p node.Peer) bool { return p.Mode == pki.Client })

	var names []string
	nameOf := map[int]string{} // the DNS name of each peer that has no IP address, by index in peers
	for i, p := range peers {
		if first := slices.IndexFunc(p.Addresses, isIPAddress); first >= 0 {
			peers[i].Addresses = p.Addresses[first:]
		} else if len(p.Addresses) > 0 {
			nameOf[i], _, _ = net.SplitHostPort(p.Addresses[0])
			names = append(names, nameOf[i])
		}
	}

	s.resolve(ctx, names)
	for i, name := range nameOf {
		if ip := s.hosts[name].ip; ip.IsValid() {
			peers[i].Addresses = []string{netip.AddrPortFrom(ip, 0).String()}
		}
	}
	return peers, ctx.Err()
}

func isIPAddress(address string) bool {
	_, err := netip.ParseAddrPort(address)
	return err == nil
}

// resolve makes s.hosts hold exactly the given names, and looks up those that have expired. A name
// keeps its address if the lookup fails or still includes that address.
func (s *serfMode) resolve(ctx context.Context, names []string) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()

	var lookups sync.WaitGroup
	defer lookups.Wait()
	slots := make(chan struct{}, maxLookups)

	previous := s.hosts
	s.hosts = make(map[string]*resolvedHost, len(names))
	for _, name := range names {
		if s.hosts[name] != nil {
			continue
		}

		host := cmp.Or(previous[name], new(resolvedHost))
		s.hosts[name] = host
		if time.Now().Before(host.expires) || ctx.Err() != nil {
			continue // after a timeout, the next call continues with the remaining names
		}

		// A failed lookup counts too, so that it is not repeated on every call.
		host.expires = time.Now().Add(resolveInterval)
		slots <- struct{}{}
		lookups.Go(func() {
			defer func() { <-slots }()
			ips, _ := s.lookup(ctx, "ip", name) // on failure, the name keeps its address
			for i := range ips {
				ips[i] = ips[i].Unmap()
			}
			if len(ips) > 0 && !slices.Contains(ips, host.ip) {
				host.ip = slices.MinFunc(ips, netip.Addr.Compare)
			}
		})
	}
}

// predatesJoin reports whether another member sent a broadcast before this node joined the network.
func (s *serfMode) predatesJoin(ctx context.Context, e host.Event) bool {
	if s.joinedAt == 0 {
		if p, err := s.node.Snapshot(ctx); err == nil && p.Gossip != nil {
			s.joinedAt = p.Gossip.MemberFrom
		}
	}
	sentAt := e.Number / 1000 // a broadcast's number is its sender's Unix time in milliseconds
	return e.Peer.String() != s.node.Info().ID && sentAt < uint64(max(0, s.joinedAt))
}
