package liveness

import (
	"math"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

const (
	settleIn     = 3 * time.Second        // after a start, and after the last peer that came then
	settleAtMost = 15 * time.Second       // after a start, whoever comes
	settling     = 2 * time.Second        // since this node was blind, until ages count again
	overslept    = 500 * time.Millisecond // a driver that is later than this was asleep

	controlDelay = 150 * time.Millisecond // after a probe, until another peer is asked beside it
	hearsAfter   = controlDelay / 2       // after a call began, when somebody has to be heard

	strainAllowed = 40 * time.Millisecond // lateness of the driver
	strainHalves  = time.Second           // in which it is forgotten by half
)

// Health tells whether what this node sees of others counts now, or may be its own fault. The idea is that of Lifeguard's local health
// (arXiv:1707.00788, section IV-A).
type Health struct {
	began   time.Time
	ran     time.Time     // Advance, for the last time
	came    time.Time     // when a peer that was new here was first heard
	blind   time.Time     // until when it slept, or was cut off
	deaf    bool          // a probe failed, and nobody was heard meanwhile
	heard   time.Time     // when anybody last asked or answered
	called  time.Time     // when anybody last asked
	strain  time.Duration // how late the driver was of late
	answers [2]answer
	halts   halts
	vain    time.Time // when the first probe failed since anybody was heard; zero for none
}

// An answer is a call that came back.
type answer struct {
	from  pki.ID
	begun time.Time
}

// Starting tells whether this node began so lately that what fails may be its own start, or that of a whole network.
func (h *Health) Starting(now time.Time) bool { return now.Before(h.Settled()) }

// Settled is when it does not any more.
func (h *Health) Settled() time.Time {
	settled := h.came.Add(settleIn)
	if most := h.began.Add(settleAtMost); settled.After(most) {
		settled = most
	}
	return latest(h.began.Add(settleIn), settled)
}

// Came notes that a peer is new here. It gives when one last was.
func (h *Health) Came(now time.Time) { h.came = now }

// Gathering tells whether this node starts, and a new peer came within a time.
func (h *Health) Gathering(now time.Time, within time.Duration) bool {
	return h.Starting(now) && now.Sub(h.came) < within
}

// Busy tells whether handshakes that can wait should.
func (h *Health) Busy(now time.Time) bool { return h.Starting(now) || h.Strained() }

// Strained tells whether this node is late with its own work.
func (h *Health) Strained() bool { return h.strain > strainAllowed }

// Strains notes how late the driver is. One that is later than overslept was asleep, and is well again at once.
func (h *Health) Strains(now time.Time, by time.Duration) {
	h.strain = time.Duration(float64(h.strain) * math.Exp2(-now.Sub(h.ran).Seconds()/strainHalves.Seconds()))
	if !Overslept(by) {
		h.strain = max(h.strain, by)
	}
}

// Sees tells whether ages count.
func (h *Health) Sees(now time.Time) bool {
	return !h.Starting(now) && (h.blind.IsZero() || now.Sub(h.blind) >= settling)
}

// Counts tells whether a call that had no answer may say something of the peer.
func (h *Health) Counts(now time.Time, c Call) bool {
	return !h.Starting(now) && !c.Begun.Before(h.blind) && (c.Refused || !c.Slow && !h.Strained())
}

// worked tells whether this node was well while it waited for an answer: somebody was heard when the answer was to come. What failed at once was
// answered by something, if only by this machine, which may have no network: then nobody answers others that are asked either.
func (h *Health) worked(now time.Time, c Call) bool {
	if h.heard.After(c.Begun.Add(hearsAfter)) {
		return true
	}
	atOnce := now.Sub(c.Begun) < controlDelay
	if c.Probe {
		if h.vain.IsZero() {
			h.vain = now
		}
		h.deaf = h.deaf || !atOnce || now.Sub(h.vain) >= askSoon
	}
	return atOnce && !h.deaf
}

// answered keeps, of the two peers whose answers came last, when their calls began.
func (h *Health) answered(from pki.ID, begun time.Time) {
	a := &h.answers
	switch {
	case a[0].from == from:
		a[0].begun = latest(a[0].begun, begun)
	case !begun.Before(a[1].begun):
		a[1] = answer{from, begun}
	}
	if a[1].begun.After(a[0].begun) {
		a[0], a[1] = a[1], a[0]
	}
}

// answeredSince tells whether a peer other than one answered a call that began at a time or later.
func (h *Health) answeredSince(t time.Time, except pki.ID) bool {
	return slices.ContainsFunc(h.answers[:], func(a answer) bool { return !a.from.IsZero() && a.from != except && !a.begun.Before(t) })
}

// Overslept tells whether a driver that is late by so much was asleep.
func Overslept(late time.Duration) bool { return late > overslept }

// Blames tells whether a call that began at a time and had no answer may be this node's own fault.
func (h *Health) Blames(begun time.Time) bool { return begun.Before(h.blind) || h.Strained() }
