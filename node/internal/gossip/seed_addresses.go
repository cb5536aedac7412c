package gossip

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Seed addresses are dialed often while the node knows few peers, and less often afterward.
const (
	seedDialSoon  = 10 * time.Second
	seedDialLater = 60 * time.Second
	enoughAlive   = 3 // live peers from which seedDialLater applies
)

// A Visit asks the driver to dial a seed address and introduce this node to the member that
// answers. The driver must call Machine.Visited or Machine.VisitFailed for it once. For a
// registration port, it asks which member is there, and may call Machine.Introduce instead of Machine.Visited.
type Visit struct {
	Address  string
	Register bool
	Request  JoinRequest
	Timeout  time.Duration
}

// A Service is a seed address: a DNS name, load balancer or Kubernetes Service that leads to some
// member of the network.
type Service struct {
	Address string    // host:port
	Origin  string    // "config", "added", or "peers" if only peers advertise it
	At      time.Time // when the address was last dialed; zero if never
	Last    pki.ID    // the node that answered the last attempt
	Self    bool      // whether the last attempt reached this node itself
	Error   string    // why the last attempt failed; empty on success
	Visits  int       // number of attempts
	ToldBy  []pki.ID  // peers that advertise the address

	next    time.Time
	pending bool
}

// services holds this node's seed addresses, sorted by address.
type services struct{ entries []Service }

func newServices(configured, added []string, now time.Time) *services {
	s := &services{}
	for _, a := range configured {
		s.add(Service{Address: a, Origin: "config", next: now})
	}
	for _, a := range added {
		s.add(Service{Address: a, Origin: "added", next: now})
	}
	return s
}

func (s *services) find(address string) (int, bool) {
	return slices.BinarySearchFunc(s.entries, address, func(e Service, a string) int { return strings.Compare(e.Address, a) })
}

// add inserts e and reports whether it did. It does not if the address is listed already or the list is full.
func (s *services) add(e Service) bool {
	i, ok := s.find(e.Address)
	if !ok && len(s.entries) < view.MaxServices {
		s.entries = slices.Insert(s.entries, i, e)
		return true
	}
	return false
}

// addresses returns the seed addresses for this node's member record.
func (s *services) addresses() []string {
	return lists.Map(s.entries, func(e Service) string { return e.Address })
}

// added returns the addresses that an operator added, which are saved.
func (s *services) added() (out []string) {
	for _, e := range s.entries {
		if e.Origin == "added" {
			out = append(out, e.Address)
		}
	}
	return out
}

// dialServices dials the seed addresses that are due.
func (m *Machine) dialServices(now time.Time) {
	for i := range m.services.entries {
		m.dialService(now, &m.services.entries[i])
	}
	m.dialSeeds(now)
	m.dialReplaced(now)
	m.searchNames(now)
}

// dialService asks the driver to dial one seed address, if that is due and no dial of it is in flight.
func (m *Machine) dialService(now time.Time, s *Service) {
	if s.pending || now.Before(s.next) {
		return
	}
	dialedBefore := !s.next.IsZero()
	s.next = now.Add(m.seedDialPause())
	if dialedBefore && m.settledClient(now) {
		return
	}
	s.pending = true
	m.effects.Visits = append(m.effects.Visits, m.seedDial(now, s.Address))
}

// seedDialPause returns a random time until the next seed dial.
func (m *Machine) seedDialPause() time.Duration {
	if lists.Count(m.view.Entries(), func(e *view.Entry) bool { return e.State == view.Alive && e.Mode == pki.Server }) >= enoughAlive {
		return jittered(m.cfg.Random, seedDialLater)
	}
	return jittered(m.cfg.Random, seedDialSoon)
}

func (m *Machine) seedDial(now time.Time, address string) Visit {
	return Visit{Address: address, Request: m.Greeting(now), Timeout: CallTimeout}
}

// recordSeedDial stores the result of a seed dial.
func (m *Machine) recordSeedDial(now time.Time, address string, who pki.ID, reason string) {
	if i, ok := m.services.find(address); ok {
		s := &m.services.entries[i]
		s.pending = false
		s.At = now
		s.Last = who
		s.Self = who == m.ID()
		s.Error = reason
		s.Visits++
	}
}

// Visited handles the response to a seed dial, and ignores one from this node itself. The seed
// address is never stored as the peer's, and the host observed through it is never advertised.
func (m *Machine) Visited(now time.Time, address string, who pki.ID, resp JoinResponse) {
	m.recordSeedDial(now, address, who, "")
	m.renewal.accepted = m.renewal.accepted || who != m.ID()
	if who == m.ID() || resp.Contact == nil || resp.Contact.ID != who {
		return
	}
	resp.Observed = ""
	m.learn(now, who, resp.Contact)
	m.joined(now, &call{to: who}, resp)
	m.partUnlessActive(now, resp.Contact)
}

// VisitFailed records a failed seed dial.
func (m *Machine) VisitFailed(now time.Time, address, why string) {
	m.recordSeedDial(now, address, pki.ID{}, why)
	delete(m.search.dialed, address)
}

// AddService permanently adds a seed address and reports whether it is new. If there are too many,
// it fails and changes nothing.
func (m *Machine) AddService(now time.Time, address string) (bool, error) {
	if _, ok := m.services.find(address); ok {
		return false, nil
	}
	if !m.services.add(Service{Address: address, Origin: "added", next: now}) {
		return false, fmt.Errorf("add seed address %q: too many seed addresses (limit %d)", address, view.MaxServices)
	}
	return true, m.servicesChanged(now)
}

// RemoveService undoes AddService. It does not remove configured addresses.
func (m *Machine) RemoveService(now time.Time, address string) (bool, error) {
	i, ok := m.services.find(address)
	if !ok || m.services.entries[i].Origin != "added" {
		return false, nil
	}
	m.services.entries = slices.Delete(m.services.entries, i, i+1)
	return true, m.servicesChanged(now)
}

// servicesChanged saves the added seed addresses, brings the next check forward and publishes a member record.
func (m *Machine) servicesChanged(now time.Time) error {
	m.effects.Save.Services, m.effects.Save.ServicesChanged = m.services.added(), true
	m.nextCheck = now
	return m.publish(now)
}

// Services returns this node's seed addresses and those that only peers advertise.
func (m *Machine) Services() []Service {
	out := slices.Clone(m.services.entries)
	for _, a := range m.peerSeeds(math.MaxInt) {
		out = append(out, Service{Address: a, Origin: "peers"})
	}
	for i := range out {
		for _, e := range m.view.Entries() {
			if slices.Contains(e.Services, out[i].Address) {
				out[i].ToldBy = append(out[i].ToldBy, e.ID)
			}
		}
	}
	slices.SortFunc(out, func(a, b Service) int { return strings.Compare(a.Address, b.Address) })
	return out
}
