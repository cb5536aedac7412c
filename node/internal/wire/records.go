package wire

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// This file maps the kinds of signed records to the protocol, in which each has its own RPC and fields. There,
// revocation records are called rulings, and certificate revocations are called revocations.

// An exchange is an ExchangeRequest or ExchangeResponse.
type exchange interface {
	GetNominationsHash() uint64
	GetRulingsHash() uint64
	GetRevocationsHash() uint64
	GetBroadcastsHash() uint64
	GetGrantsHash() uint64
}

// recordHashes returns the hashes of the sender's record tables from an exchange.
func recordHashes(pb exchange) gossip.Hashes {
	return gossip.Hashes{
		gossip.Nominations: pb.GetNominationsHash(), gossip.Revocations: pb.GetRulingsHash(),
		gossip.CertRevocations: pb.GetRevocationsHash(), gossip.Broadcasts: pb.GetBroadcastsHash(), gossip.Grants: pb.GetGrantsHash(),
	}
}

// exchangeRequestWith returns a request in which only the hashes of the record tables are set.
func exchangeRequestWith(h gossip.Hashes) *gossippb.ExchangeRequest {
	return &gossippb.ExchangeRequest{
		NominationsHash: h[gossip.Nominations], RulingsHash: h[gossip.Revocations],
		RevocationsHash: h[gossip.CertRevocations], BroadcastsHash: h[gossip.Broadcasts], GrantsHash: h[gossip.Grants],
	}
}

// exchangeResponseWith returns a response in which only the hashes of the record tables are set.
func exchangeResponseWith(h gossip.Hashes) *gossippb.ExchangeResponse {
	return &gossippb.ExchangeResponse{
		NominationsHash: h[gossip.Nominations], RulingsHash: h[gossip.Revocations],
		RevocationsHash: h[gossip.CertRevocations], BroadcastsHash: h[gossip.Broadcasts], GrantsHash: h[gossip.Grants],
	}
}

// pushRequestWith returns a push in which only the signed records of r are set. Nominations are not
// pushed.
func pushRequestWith(r gossip.Records) *gossippb.PushRequest {
	return &gossippb.PushRequest{
		Rulings: lists.Map(r.Revocations, revocationMessage), Revocations: envelopes(r.CertRevocations),
		Broadcasts: lists.Map(r.Broadcasts, broadcastMessage), Grants: lists.Map(r.Grants, grantMessage),
	}
}

// pushedRecords verifies the signed records in a push, apart from its ordinary member records.
func (g *Gate) pushedRecords(now time.Time, pb *gossippb.PushRequest) (r gossip.Records, err error) {
	if r.Revocations, err = g.revocations(pb.GetRulings()); err != nil {
		return r, err
	}
	if r.CertRevocations, err = g.certRevocations(now, pb.GetRevocations()); err != nil {
		return r, err
	}
	if r.Grants, err = g.grants(pb.GetGrants()); err != nil {
		return r, err
	}
	r.Broadcasts, err = g.broadcasts(pb.GetBroadcasts())
	return r, err
}

// encodePullRequest converts a pull to the request type for its kind of record.
func encodePullRequest(m gossip.PullRequest) proto.Message {
	held := hashBytes(m.Held)
	offset, total := uint32(m.Offset), uint32(m.Total) //nolint:gosec // counts of records in a table
	switch m.Kind {
	case gossip.Nominations:
		return &gossippb.NominationsRequest{Versions: lists.Map(m.Versions, versionMessage)}
	case gossip.Revocations:
		return &gossippb.RulingsRequest{Held: held, Offered: lists.Map(m.Offered.Revocations, revocationMessage), Offset: offset, Total: total, Saved: m.Saved}
	case gossip.CertRevocations:
		return &gossippb.RevocationsRequest{Held: held, Offered: envelopes(m.Offered.CertRevocations), Offset: offset, Total: total}
	case gossip.Grants:
		return &gossippb.GrantsRequest{Held: held, Offered: lists.Map(m.Offered.Grants, grantMessage), Offset: offset, Total: total, Saved: m.Saved}
	case gossip.Broadcasts:
		return &gossippb.BroadcastsRequest{
			Held: held, Told: lists.Map(m.Offered.Broadcasts, broadcastMessage), RulingsHash: m.Hashes[gossip.Revocations], GrantsHash: m.Hashes[gossip.Grants],
		}
	}
	panic(fmt.Sprintf("wire: cannot encode record kind %d", m.Kind))
}

// encodePullResponse converts the response to a pull to the message type for its kind of record.
func encodePullResponse(m gossip.PullResponse) proto.Message {
	switch m.Kind {
	case gossip.Nominations:
		return &gossippb.NominationsResponse{Nominations: lists.Map(m.Nominations, nominationMessage)}
	case gossip.Revocations:
		return &gossippb.RulingsResponse{Rulings: lists.Map(m.Revocations, revocationMessage), Wanted: m.Wanted}
	case gossip.CertRevocations:
		return &gossippb.RevocationsResponse{Revocations: envelopes(m.CertRevocations), Wanted: m.Wanted}
	case gossip.Grants:
		return &gossippb.GrantsResponse{Grants: lists.Map(m.Grants, grantMessage), More: m.More, Wanted: m.Wanted}
	case gossip.Broadcasts:
		return &gossippb.BroadcastsResponse{Broadcasts: lists.Map(m.Broadcasts, broadcastMessage)}
	}
	panic(fmt.Sprintf("wire: cannot encode record kind %d", m.Kind))
}

// An offer is a pull that can carry one batch of access records.
type offer interface {
	GetOffset() uint32
	GetTotal() uint32
}

// pullRequest validates a pull and returns its name for errors, or "" if pb is another message.
func (g *Gate) pullRequest(now time.Time, pb proto.Message) (m gossip.PullRequest, name string, err error) {
	if o, ok := pb.(offer); ok {
		m.Offset = int(min(o.GetOffset(), math.MaxInt32))
		m.Total = int(min(o.GetTotal(), math.MaxInt32))
	}

	switch pb := pb.(type) {
	case *gossippb.NominationsRequest:
		m.Kind, name = gossip.Nominations, "nominations"
		m.Versions, err = nominationVersions(pb.GetVersions())
	case *gossippb.RulingsRequest:
		m.Kind, name = gossip.Revocations, "revocation records"
		m.Saved = pb.GetSaved()
		if m.Held, err = parseHashes(pb.GetHeld(), records.MaxRevocations); err == nil {
			m.Offered.Revocations, err = g.revocations(pb.GetOffered())
		}
	case *gossippb.RevocationsRequest:
		m.Kind, name = gossip.CertRevocations, "certificate revocations"
		if m.Held, err = parseHashes(pb.GetHeld(), records.MaxCertRevocations); err == nil {
			m.Offered.CertRevocations, err = g.certRevocations(now, pb.GetOffered())
		}
	case *gossippb.GrantsRequest:
		m.Kind, name = gossip.Grants, "grants"
		m.Saved = pb.GetSaved()
		if m.Held, err = parseHashes(pb.GetHeld(), records.MaxGrantHashes); err == nil {
			m.Offered.Grants, err = g.grants(pb.GetOffered())
		}
	case *gossippb.BroadcastsRequest:
		m.Kind, name = gossip.Broadcasts, "broadcasts"
		m.Hashes[gossip.Revocations] = pb.GetRulingsHash()
		m.Hashes[gossip.Grants] = pb.GetGrantsHash()
		if m.Held, err = parseHashes(pb.GetHeld(), records.MaxBroadcasts); err == nil {
			m.Offered.Broadcasts, err = g.broadcasts(pb.GetTold())
		}
	}
	return m, name, err
}

// pullResponse validates the response to a pull and returns its name for errors, or "" if pb is
// another message.
func (g *Gate) pullResponse(now time.Time, pb proto.Message) (m gossip.PullResponse, name string, err error) {
	switch pb := pb.(type) {
	case *gossippb.NominationsResponse:
		name = "nominations response"
		m.Kind = gossip.Nominations
		m.Nominations, err = g.nominations(pb.GetNominations())
	case *gossippb.RulingsResponse:
		name = "revocation records response"
		m.Kind = gossip.Revocations
		m.Wanted = pb.GetWanted()
		m.Revocations, err = g.revocations(pb.GetRulings())
	case *gossippb.RevocationsResponse:
		name = "certificate revocations response"
		m.Kind = gossip.CertRevocations
		m.Wanted = pb.GetWanted()
		m.CertRevocations, err = g.certRevocations(now, pb.GetRevocations())
	case *gossippb.GrantsResponse:
		name = "grants response"
		m.Kind = gossip.Grants
		m.More = pb.GetMore()
		m.Wanted = pb.GetWanted()
		m.Grants, err = g.grants(pb.GetGrants())
	case *gossippb.BroadcastsResponse:
		name = "broadcasts response"
		m.Kind = gossip.Broadcasts
		m.Broadcasts, err = g.broadcasts(pb.GetBroadcasts())
	}
	return m, name, err
}

// parseAll returns the result of parse for each element of list, and stops at the first error. It
// rejects a list with more than limit elements before it parses any. The elements are called what in
// that error.
func parseAll[P proto.Message, V any](list []P, limit int, what string, parse func(P) (V, error)) (out []V, err error) {
	if len(list) > limit {
		return nil, fmt.Errorf("too many %s: %d (maximum %d)", what, len(list), limit)
	}
	out = slices.Grow(out, len(list))
	for _, pb := range list {
		v, err := parse(pb)
		if err != nil {
			return nil, err
		}
		out = append(out, v)
	}
	return out, nil
}

// hashBytes encodes record hashes as 8 big-endian bytes each.
func hashBytes(hashes []uint64) []byte {
	b, _ := binary.Append(nil, binary.BigEndian, hashes) // fails only for other types
	return b
}

// parseHashes decodes the result of hashBytes, which may hold up to limit hashes.
func parseHashes(b []byte, limit int) (held []uint64, err error) {
	if len(b)%8 != 0 || len(b) > 8*limit {
		return nil, fmt.Errorf("hash list is %d bytes long, expected a multiple of 8 up to %d", len(b), 8*limit)
	}
	for ; len(b) > 0; b = b[8:] {
		held = append(held, binary.BigEndian.Uint64(b))
	}
	return held, nil
}
