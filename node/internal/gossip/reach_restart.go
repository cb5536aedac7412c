package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A Reach is how peers connected to a node before its restart. The next machine starts from it, because finding that out
// again takes seconds, in which its member record would lead peers to paths that do not work.
//
// Its JSON encoding passes between releases. The driver encodes the member records, because it must verify them again.
type Reach struct {
	Configured []string             `json:"configured"` // the addresses from the settings
	Addresses  []string             `json:"addresses"`  // those and the observed ones
	Relays     []*view.MemberRecord `json:"-"`
	Announced  []view.Relay         `json:"announced"`
	Offered    bool                 `json:"offered"`
	Servers    []*view.MemberRecord `json:"-"` // those that list a client-mode member, and expect its calls

	// The latest test that a peer has failed. CutOff is zero if all peers could connect.
	CutOff     pki.ID        `json:"cut_off,omitzero"`
	CutOffName string        `json:"cut_off_name"`
	Failures   []DialFailure `json:"failures"`
	Partly     bool          `json:"partly"`
}

// current returns how peers connect to this node now.
func (rc *reachability) current() *Reach {
	r := &Reach{
		Configured: rc.addresses.base, Addresses: rc.cfg.Addresses, Announced: rc.relays.announced, Offered: rc.relays.offered,
		Relays: lists.Map(rc.relays.working(), func(l *relayLink) *view.MemberRecord { return l.record }),
	}
	if t := rc.test.failed; t != nil {
		r.CutOff = t.peer
		r.CutOffName = t.name
		r.Failures = t.failures
		r.Partly = rc.test.partly
	}
	return r
}

// inherit starts from the paths before a restart, unless the settings for addresses have changed. The usual tests then
// confirm or replace them. r may be nil.
func (rc *reachability) inherit(now time.Time, r *Reach) {
	if r == nil || rc.mode() != pki.Server || !slices.Equal(r.Configured, rc.addresses.base) {
		return
	}
	if rc.cfg.Observe {
		rc.cfg.Addresses = r.Addresses
	}
	if !r.CutOff.IsZero() {
		rc.test.failed = &trial{peer: r.CutOff, name: r.CutOffName, failures: r.Failures}
		rc.test.partly = r.Partly
	}
	rc.relays.offered = rc.cfg.Relay.Offer && (r.Offered || rc.offersRelay())

	isUnwanted := func(relay *view.MemberRecord) bool { return !rc.cfg.Relay.allows(relay) || relay.OldRelease() }
	if slices.ContainsFunc(r.Relays, isUnwanted) {
		return
	}
	for _, relay := range r.Relays {
		rc.relays.links = append(rc.relays.links, &relayLink{record: relay, chosen: true, asked: now})
	}
	if len(r.Relays) > 0 {
		rc.relays.announced = r.Announced
		rc.relays.inheritedUntil = now.Add(relayGrace)
	}
}

// inherited reports whether the relays from before a restart stand as they were. Meanwhile, the view fills, and callers
// test them again.
func (r *relays) inherited(now time.Time) bool { return now.Before(r.inheritedUntil) }
