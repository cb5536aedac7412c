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

// A SeedAddress is a seed address: a DNS name, load balancer or Kubernetes SeedAddress that leads to some
// member of the network.
type SeedAddress struct {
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

// seedAddresses holds this node's seed addresses, sorted by address.
type seedAddresses struct{ entries []SeedAddress }

func newSeedAddresses(configured, added []string, now time.Time) *seedAddresses {
	s := &seedAddresses{}
	for _, a := range configured {
		s.add(SeedAddress{Address: a, Origin: "config", next: now})
	}
	for _, a := range added {
		s.add(SeedAddress{Address: a, Origin: "added", next: now})
	}
	return s
}

func (s *seedAddresses) find(address string) (int, bool) {
	return slices.BinarySearchFunc(s.entries, address, func(e SeedAddress, a string) int { return strings.Compare(e.Address, a) })
}

// add inserts e and reports whether it did. It does not if the address is listed already or the list is full.
func (s *seedAddresses) add(e SeedAddress) bool {
	i, ok := s.find(e.Address)
	if !ok && len(s.entries) < view.MaxSeeds {
		s.entries = slices.Insert(s.entries, i, e)
		return true
	}
	return false
}

// addresses returns the seed addresses for this node's member record.
func (s *seedAddresses) addresses() []string {
	return lists.Map(s.entries, func(e SeedAddress) string { return e.Address })
}

// added returns the addresses that an operator added, which are saved.
func (s *seedAddresses) added() (out []string) {
	for _, e := range s.entries {
		if e.Origin == "added" {
			out = append(out, e.Address)
		}
	}
	return out
}

// dialSeedAddresses dials the seed addresses that are due.
func (m *Machine) dialSeedAddresses(now time.Time) {
	for i := range m.seedAddresses.entries {
		m.dialSeedAddress(now, &m.seedAddresses.entries[i])
	}
	m.dialSeeds(now)
	m.dialReplaced(now)
	m.searchNames(now)
}

// dialSeedAddress asks the driver to dial one seed address, if that is due and no dial of it is in flight.
func (m *Machine) dialSeedAddress(now time.Time, s *SeedAddress) {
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
	if i, ok := m.seedAddresses.find(address); ok {
		s := &m.seedAddresses.entries[i]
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
	if who == m.ID() || resp.MemberRecord == nil || resp.MemberRecord.ID != who {
		return
	}
	resp.Observed = ""
	m.learn(now, who, resp.MemberRecord)
	m.joined(now, &call{to: who}, resp)
	m.partUnlessActive(now, resp.MemberRecord)
}

// VisitFailed records a failed seed dial.
func (m *Machine) VisitFailed(now time.Time, address, why string) {
	m.recordSeedDial(now, address, pki.ID{}, why)
	delete(m.search.dialed, address)
}

// AddSeed permanently adds a seed address and reports whether it is new. If there are too many,
// it fails and changes nothing.
func (m *Machine) AddSeed(now time.Time, address string) (bool, error) {
	if _, ok := m.seedAddresses.find(address); ok {
		return false, nil
	}
	if !m.seedAddresses.add(SeedAddress{Address: address, Origin: "added", next: now}) {
		return false, fmt.Errorf("add seed address %q: too many seed addresses (limit %d)", address, view.MaxSeeds)
	}
	return true, m.seedAddressesChanged(now)
}

// RemoveSeed undoes AddService. It does not remove configured addresses.
func (m *Machine) RemoveSeed(now time.Time, address string) (bool, error) {
	i, ok := m.seedAddresses.find(address)
	if !ok || m.seedAddresses.entries[i].Origin != "added" {
		return false, nil
	}
	m.seedAddresses.entries = slices.Delete(m.seedAddresses.entries, i, i+1)
	return true, m.seedAddressesChanged(now)
}

// seedAddressesChanged saves the added seed addresses, brings the next check forward and publishes a member record.
func (m *Machine) seedAddressesChanged(now time.Time) error {
	m.effects.Save.AddedSeeds, m.effects.Save.AddedSeedsChanged = m.seedAddresses.added(), true
	m.nextCheck = now
	return m.publish(now)
}

// SeedAddresses returns this node's seed addresses and those that only peers advertise.
func (m *Machine) SeedAddresses() []SeedAddress {
	out := slices.Clone(m.seedAddresses.entries)
	for _, a := range m.peerSeeds(math.MaxInt) {
		out = append(out, SeedAddress{Address: a, Origin: "peers"})
	}
	for i := range out {
		for _, e := range m.view.Entries() {
			if slices.Contains(e.Seeds, out[i].Address) {
				out[i].ToldBy = append(out[i].ToldBy, e.ID)
			}
		}
	}
	slices.SortFunc(out, func(a, b SeedAddress) int { return strings.Compare(a.Address, b.Address) })
	return out
}
