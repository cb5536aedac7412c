package view

import "time"

// A HeartbeatVerdict is the result of [Entry.Advance].
type HeartbeatVerdict uint8

// Values of HeartbeatVerdict.
const (
	Advanced  HeartbeatVerdict = iota
	Revived                    // accepted for a dead or unheard peer; see View.Revive
	Known                      // not newer than the stored heartbeat
	Unheld                     // the view has no member record that can verify it
	FalseLink                  // its link does not hash to the anchor, so the sender is lying
)

// Advance verifies a peer's heartbeat and stores it if it is newer. low holds the low bits of the
// sequence number of the heartbeat's member record. A forged link costs at most HashChainLength
// hashes. e may be nil.
//
// A heartbeat that names another record, such as one that was rate limited, counts if it continues
// the same hash chain. If it does not, its owner may have started a new chain, so it proves no lie.
func (e *Entry) Advance(now time.Time, low uint16, b Heartbeat) HeartbeatVerdict {
	switch {
	case e == nil:
		return Unheld
	case !e.holdsRecord(low):
		if e.Steps(low, b) == 0 || !e.verifyLink(b) {
			return Unheld
		}
	case b.Sequence == e.HeartbeatSequence && b.Age < e.heartbeats.claimed: // the same heartbeat, with a lower reported age
		e.heartbeats.claimed = max(0, b.Age)
		return Known
	case b.Sequence <= e.HeartbeatSequence || b.Sequence > HashChainLength:
		return Known
	case !e.verifyLink(b):
		return FalseLink
	}

	claimed := max(0, b.Age)
	if e.heartbeats.heard && e.HeartbeatSequence > 0 {
		claimed = min(claimed, e.Age(now)) // a forwarder cannot make it older than the previous heartbeat

		steps := time.Duration(b.Sequence - e.HeartbeatSequence) //nolint:gosec // at most HashChainLength
		e.heartbeats.interval = (e.Age(now) - claimed) / steps
	}

	e.HeartbeatSequence = b.Sequence
	e.heartbeats.link = b.Link
	e.Seen = now
	e.heartbeats.claimed = claimed
	e.heartbeats.heard = true

	if e.State == Left || e.State == Evicted {
		return Known // only a newer member record brings the peer back
	}
	if e.State == Unheard || e.State == Dead {
		return Revived
	}
	return Advanced
}

// Steps returns the number of hashes that Advance would compute for b. e may be nil.
func (e *Entry) Steps(low uint16, b Heartbeat) uint64 {
	if e == nil || b.Sequence <= e.HeartbeatSequence || b.Sequence > HashChainLength {
		return 0
	}
	steps := b.Sequence - e.HeartbeatSequence
	if !e.holdsRecord(low) && steps > maxTrialSteps { // too costly to try for what may be another hash chain
		return 0
	}
	return steps
}

// aheadOf estimates how much later the latest heartbeat was produced than the earlier one with the given sequence number.
// It prefers the measured interval, because a peer may publish far more often than it has declared.
func (e *Entry) aheadOf(sequence uint32) time.Duration {
	interval := min(e.heartbeats.interval, MaxPeriod) // the limit prevents an overflow
	if interval <= 0 {
		interval = e.Period
	}
	steps := e.HeartbeatSequence - uint64(sequence)
	return time.Duration(steps) * interval //nolint:gosec // steps is at most HashChainLength
}

// holdsRecord reports whether the sequence number of the stored member record has the given low bits.
func (e *Entry) holdsRecord(low uint16) bool { return e.listing.low&0xffff == uint32(low) }
