package sockets

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/g2g-net/g2g/pki"
)

// MaxMemberListeners limits the addresses on which one forward listens.
const MaxMemberListeners = 256

// A Holder is a member that the allow list of a forward accepts, and that is neither evicted nor expired. It need not be
// running.
type Holder struct {
	ID     pki.ID
	Name   string // empty if it is not known
	Joined int64  // in Unix seconds; 0 if it is not known

	Self     bool
	Client   bool // it has joined in client mode, so it accepts no connections
	Standing bool // it has joined with a standing token, so it has probably been replaced if it is not running
	Running  bool

	// Verified is true once the node has asked the network for the members that joined before this one. Until then, one of
	// them may have the same address.
	Verified bool
}

// Label returns the holder's name, or its short ID if that is not known.
func (h Holder) Label() string { return cmp.Or(h.Name, h.ID.Short()) }

// Holders holds those of one allow list.
type Holders map[pki.ID]Holder

// An Assignment is an address and the holders that have it, oldest first. There is at least one.
type Assignment struct {
	Address netip.Addr
	Holders []Holder
}

// Contested reports whether several holders have the address, which must then lead to none of them.
func (a Assignment) Contested() bool { return len(a.Holders) > 1 }

// AssignAddresses groups holders by address. It omits the addresses that only clients have. Those of running holders come first and
// otherwise those of older ones, so that a forward at its limit keeps the listeners that are in use.
func AssignAddresses(holders Holders) []Assignment {
	byAge := func(a, b Holder) int { return cmp.Or(cmp.Compare(a.Joined, b.Joined), a.ID.Compare(b.ID)) }
	byAddress := map[netip.Addr][]Holder{}
	for _, h := range slices.SortedFunc(maps.Values(holders), byAge) {
		address := MemberAddress(h.ID)
		byAddress[address] = append(byAddress[address], h)
	}

	var running, absent []Assignment
	for address, group := range byAddress {
		switch a := (Assignment{Address: address, Holders: group}); {
		case !slices.ContainsFunc(group, func(h Holder) bool { return !h.Client }):
		case slices.ContainsFunc(group, func(h Holder) bool { return h.Running }):
			running = append(running, a)
		default:
			absent = append(absent, a)
		}
	}

	byOldestHolder := func(a, b Assignment) int { return byAge(a.Holders[0], b.Holders[0]) }
	slices.SortFunc(running, byOldestHolder)
	slices.SortFunc(absent, byOldestHolder)
	return append(running, absent...)
}
