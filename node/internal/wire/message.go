package wire

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// Request validates a gossip request and returns the corresponding value of package gossip.
func (g *Gate) Request(now time.Time, m proto.Message) (gossip.Message, error) {
	switch m := m.(type) {
	case *gossippb.JoinRequest:
		return accept("join", func() (gossip.Message, error) { return g.joinRequest(now, m) })
	case *gossippb.ExchangeRequest:
		return accept("exchange", func() (gossip.Message, error) { return g.exchangeRequest(m) })
	case *gossippb.PushRequest:
		return accept("push", func() (gossip.Message, error) { return g.pushRequest(now, m) })
	case *gossippb.ProbeRequest:
		return accept("probe", func() (gossip.Message, error) { return probeRequest(m) })
	case *gossippb.HintRequest:
		return accept("hint", func() (gossip.Message, error) { return hintRequest(m) })
	case *gossippb.SignatureRequest:
		return gossip.SignatureRequest{}, nil
	case *gossippb.ReachRequest:
		return accept("reach", func() (gossip.Message, error) {
			return gossip.ReachRequest{Address: m.GetAddress()}, pki.CheckAddress(m.GetAddress())
		})
	}
	if pull, name, err := g.pullRequest(now, m); name != "" { // an empty name means that m is not a pull
		return accept(name, func() (gossip.Message, error) { return pull, err })
	}
	return nil, fmt.Errorf("read request: unsupported request type %T", m)
}

// Response validates m as the response to the request sent, and returns the corresponding value of
// package gossip. It rejects a response whose type does not match the request.
func (g *Gate) Response(now time.Time, m proto.Message, sent gossip.Message) (gossip.Message, error) {
	switch m := m.(type) {
	case *gossippb.JoinResponse:
		if _, ok := sent.(gossip.JoinRequest); ok {
			return accept("join response", func() (gossip.Message, error) { return g.joinResponse(now, m) })
		}
	case *gossippb.ExchangeResponse:
		if sent, ok := sent.(gossip.ExchangeRequest); ok {
			return accept("exchange response",
				func() (gossip.Message, error) { return g.exchangeResponse(now, m, len(sent.Digest)) })
		}
	case *gossippb.PushResponse:
		if _, ok := sent.(gossip.PushRequest); ok {
			return gossip.PushResponse{}, nil
		}
	case *gossippb.ProbeResponse:
		if _, ok := sent.(gossip.ProbeRequest); ok {
			return accept("probe response", func() (gossip.Message, error) { return g.probeResponse(now, m) })
		}
	case *gossippb.HintResponse:
		if sent, ok := sent.(gossip.HintRequest); ok {
			return accept("hint response",
				func() (gossip.Message, error) { return g.hintResponse(now, m, len(sent.Hints)) })
		}
	case *gossippb.SignatureResponse:
		if _, ok := sent.(gossip.SignatureRequest); ok {
			return accept("data signature response", func() (gossip.Message, error) { return g.signatureResponse(m) })
		}
	case *gossippb.ReachResponse:
		if _, ok := sent.(gossip.ReachRequest); ok {
			return accept("reachability response", func() (gossip.Message, error) { return reachResponse(m) })
		}
	default:
		// Any other valid response answers a pull, and must carry the kind of record that was
		// requested.
		pull, name, err := g.pullResponse(now, m)
		if sent, ok := sent.(gossip.PullRequest); ok && name != "" && sent.Kind == pull.Kind {
			return accept(name, func() (gossip.Message, error) { return pull, err })
		}
	}
	return nil, fmt.Errorf("read response: %T is not a valid response to %T", m, sent)
}

// accept calls read and returns its message. If read fails, accept discards the partly parsed
// message, and returns the error with the message's name as a prefix.
func accept(name string, read func() (gossip.Message, error)) (gossip.Message, error) {
	m, err := read()
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return m, nil
}

// reject is deferred by a function with named results. If that function returns an error, reject
// adds a prefix to the error and clears the partly parsed value.
func reject[T any](value *T, err *error, prefix string) {
	if *err != nil {
		*value, *err = *new(T), fmt.Errorf("%s: %w", prefix, *err)
	}
}

func (g *Gate) joinRequest(now time.Time, pb *gossippb.JoinRequest) (m gossip.JoinRequest, err error) {
	m.Active, m.Urgent = pb.GetActive(), pb.GetUrgent()
	m.Sample = pb.GetSample()
	m.Parted = pb.GetParted()
	m.MemberRecord, m.Heartbeat, err = g.sender(now, pb.GetContact(), pb.GetBeat())
	return m, err
}

func (g *Gate) joinResponse(now time.Time, pb *gossippb.JoinResponse) (m gossip.JoinResponse, err error) {
	m.Active, m.Observed = pb.GetActive(), pb.GetObservedAddress()
	if err := ParseObserved(m.Observed); err != nil {
		return m, err
	}
	if m.MemberRecords, err = g.introduced(now, pb.GetContacts()); err != nil {
		return m, err
	}
	m.MemberRecord, m.Heartbeat, err = g.sender(now, pb.GetContact(), pb.GetBeat())
	return m, err
}

// sender verifies the member record of a message's sender, and parses its optional heartbeat.
func (g *Gate) sender(now time.Time, record *gossippb.Envelope, heartbeat []byte) (*view.MemberRecord, view.Heartbeat, error) {
	c, err := g.MemberRecord(now, record)
	if err != nil {
		return nil, view.Heartbeat{}, err
	}
	b, err := parseOwnHeartbeat(heartbeat)
	return c, b.Heartbeat, cmp.Or(err, checkOwnHeartbeat(b, c))
}

// ParseObserved validates a caller's address as a peer observed it. It must be empty, or a
// canonical IP address without port or zone.
func ParseObserved(s string) error {
	if s == "" {
		return nil
	}
	a, err := netip.ParseAddr(s)
	if err != nil || a.Zone() != "" || a.Unmap().String() != s {
		return fmt.Errorf("observed address %.64q is not a canonical IP address", s)
	}
	return nil
}

// memberRecords verifies up to limit member records, and checks their number first. A record that is
// invalid only by the local clock or by the limits of a standing token yields a nil entry instead of
// an error. An honest peer can send both kinds, because of clock skew or because it runs an older
// version, so they must not invalidate the rest of the message.
func (g *Gate) memberRecords(now time.Time, list []*gossippb.Envelope, limit int) ([]*view.MemberRecord, error) {
	return parseAll(list, limit, "member records", func(pb *gossippb.Envelope) (*view.MemberRecord, error) {
		c, err := g.MemberRecord(now, pb)
		if _, isUntimely := errors.AsType[untimely](err); isUntimely || errors.Is(err, pki.ErrBeyondToken) {
			return nil, nil
		}
		return c, err
	})
}

// introduced verifies the member records that a joining node receives, which have no heartbeats.
func (g *Gate) introduced(now time.Time, list []*gossippb.Envelope) ([]*view.MemberRecord, error) {
	_, records, err := g.recordsWithHeartbeats(now, nil, 0, list, gossip.MaxIntroduced)
	return records, err
}

// recordsWithHeartbeats parses heartbeats and verifies up to limit member records. A heartbeat with
// index firstRecord+i must match record i. Lower indexes refer to entries of the request. The
// records that memberRecords skips are removed with their heartbeats.
func (g *Gate) recordsWithHeartbeats(
	now time.Time, encodedHeartbeats []byte, firstRecord int, list []*gossippb.Envelope, limit int,
) ([]gossip.IndexedHeartbeat, []*view.MemberRecord, error) {
	heartbeats, err := parseHeartbeats(encodedHeartbeats, firstRecord+len(list))
	if err != nil {
		return nil, nil, err
	}
	records, err := g.memberRecords(now, list, limit)
	if err != nil {
		return nil, nil, err
	}
	heartbeats, records = dropSkipped(heartbeats, firstRecord, records)
	return heartbeats, records, checkIndexes(heartbeats, firstRecord, records)
}

// dropSkipped removes the nil member records and their heartbeats, and renumbers the other
// heartbeats. Index firstRecord refers to records[0]. Lower indexes refer to entries of the request,
// and stay unchanged.
func dropSkipped(heartbeats []gossip.IndexedHeartbeat, firstRecord int, records []*view.MemberRecord) ([]gossip.IndexedHeartbeat, []*view.MemberRecord) {
	if !slices.Contains(records, nil) {
		return heartbeats, records
	}
	newIndexes := make([]int, len(records)) // new index of each record; -1 if it is dropped
	var kept []*view.MemberRecord
	for i, c := range records {
		newIndexes[i] = -1
		if c != nil {
			newIndexes[i] = firstRecord + len(kept)
			kept = append(kept, c)
		}
	}
	var out []gossip.IndexedHeartbeat
	for _, b := range heartbeats {
		if b.Index >= firstRecord {
			b.Index = newIndexes[b.Index-firstRecord]
		}
		if b.Index >= 0 {
			out = append(out, b)
		}
	}
	return out, kept
}

func (g *Gate) exchangeRequest(pb *gossippb.ExchangeRequest) (m gossip.ExchangeRequest, err error) {
	m.Salt = pb.GetSalt()
	m.AliveHash = pb.GetAliveHash()
	m.Hashes = recordHashes(pb)
	m.DataHash = pb.GetDataHash()
	m.SummaryHeld = pb.GetSignatureHeld()
	m.Full = pb.GetFull()
	m.Refill = int(min(pb.GetRefill(), gossip.MaxMemberRecords))
	m.Active = pb.GetActive()
	m.Returning = pb.GetReturning()
	m.Gives = pb.GetGives()
	if m.Digest, err = parseDigest(pb.GetDigest()); err != nil {
		return m, err
	}
	if m.Heartbeats, err = parseHeartbeats(pb.GetBeats(), len(m.Digest)); err != nil {
		return m, err
	}
	if m.Hints, err = parseHints(pb.GetHints(), pb.GetExited()); err != nil {
		return m, err
	}
	m.Summary, err = g.summary(pb.GetSignature(), signature.ParseShort)
	return m, err
}

// exchangeResponse validates the response to an exchange whose digest had digestLen entries.
// Heartbeat indexes below that number refer to the digest, and the others to the response's member
// records.
func (g *Gate) exchangeResponse(now time.Time, pb *gossippb.ExchangeResponse, digestLen int) (m gossip.ExchangeResponse, err error) {
	m.AliveHash = pb.GetAliveHash()
	m.Hashes = recordHashes(pb)
	m.DataHash = pb.GetDataHash()
	m.SummaryHeld = pb.GetSignatureHeld()
	m.Passive = pb.GetPassive()
	m.Returning = pb.GetReturning()
	m.Gives = pb.GetGives()
	m.Idle = pb.GetIdle()
	m.FullLeaves = parseFullLeaves(pb.GetFullLeavesS())
	if m.LeaveNotices, err = parseLeaveNotices(pb.GetLeaveNotices()); err != nil {
		return m, err
	}
	m.Heartbeats, m.MemberRecords, err = g.recordsWithHeartbeats(now, pb.GetBeats(), digestLen, pb.GetContacts(), gossip.MaxMemberRecords)
	if err != nil {
		return m, err
	}
	if m.Hints, err = parseHints(pb.GetHints(), pb.GetExited()); err != nil {
		return m, err
	}
	m.Summary, err = g.summary(pb.GetSignature(), signature.ParseShort)
	return m, err
}

// pushRequest validates a push. It answers no request, so all heartbeat indexes refer to its own
// member records.
func (g *Gate) pushRequest(now time.Time, pb *gossippb.PushRequest) (m gossip.PushRequest, err error) {
	m.Reached, m.Parted = pb.GetReached(), pb.GetParted()
	m.Hashes[gossip.Revocations] = pb.GetRulingsHash()
	m.Hashes[gossip.Grants] = pb.GetGrantsHash()
	m.FullLeaves = parseFullLeaves(pb.GetFullLeavesS())
	if m.LeaveNotices, err = parseLeaveNotices(pb.GetLeaveNotices()); err != nil {
		return m, err
	}
	if m.Absences, err = parseAll(pb.GetAbsences(), records.MaxAbsenceReports, "absences", parseAbsence); err != nil {
		return m, err
	}
	if m.Records, err = g.pushedRecords(now, pb); err != nil {
		return m, err
	}
	m.Heartbeats, m.MemberRecords, err = g.recordsWithHeartbeats(now, pb.GetBeats(), 0, pb.GetContacts(), gossip.MaxPushed)
	return m, err
}

// reachResponse validates the result of a reachability check. An empty error text means success.
func reachResponse(m *gossippb.ReachResponse) (gossip.Message, error) {
	if m.GetError() == "" {
		return gossip.ReachResponse{}, nil
	}
	reason, err := checkText("reason", m.GetError())
	return gossip.ReachResponse{Error: reason, Slow: m.GetSlow()}, err
}
