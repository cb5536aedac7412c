package wire

import (
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// An Admission is an admission record as a node reports or stores it.
type Admission struct {
	records.Admission

	// These are set in a node's record of itself. See [records.AdmissionLog].
	Since        int64
	RemovalsHash uint64
}

// EncodeAdmission returns the body of an answer to a lookup, or a record for a file.
func EncodeAdmission(a Admission) []byte {
	pb := &gossippb.AdmissionRecord{
		SeenMs: a.Seen, Running: a.Running, Witnessed: a.Witnessed, CompleteSinceMs: a.Since, Expected: a.Expected,
		Silent: a.Absence.Silent, AbsentSinceMs: a.Absence.Since, Dismissed: a.Absence.Dismissed,
		Watched: a.Watched, FormerNames: a.Former, RemovalsHash: a.RemovalsHash,
	}
	if a.Name != "" { // the name comes from a signed member record, which contains the chain
		pb.Contact = Envelope(a.Signed)
	} else {
		pb.Chain = a.Chain.Bytes()
	}
	body, _ := proto.Marshal(pb) // fails only for invalid UTF-8, which no name has
	return body
}

// Admission verifies an admission record from a peer. The member record in it may have expired.
// Known is an admission record that this node has verified before, or zero. If both contain the same
// member record, no signature is checked.
func (g *Gate) Admission(body []byte, known records.Admission) (Admission, error) {
	return parseAdmission(body, g.chain, func(e pki.Envelope) (string, pki.Chain, error) {
		if known.Name != "" && sameEnvelope(known.Signed, e) {
			return known.Name, known.Chain, nil
		}
		c, err := g.open(e)
		if err == nil {
			err = checkMember(c)
		}
		if err != nil {
			return "", pki.Chain{}, err
		}
		return c.Name, c.Chain, nil
	})
}

// ParseStoredAdmission reads a record from the node's own file, without checking signatures.
func ParseStoredAdmission(body []byte, genesis pki.Genesis) (Admission, error) {
	parseChain := func(b []byte) (pki.Chain, error) { return pki.VerifyChainKnowing(b, genesis, records.TrustedLinks{}) }
	return parseAdmission(body, parseChain, func(e pki.Envelope) (string, pki.Chain, error) {
		var pb gossippb.Contact
		if proto.Unmarshal(e.Payload, &pb) != nil {
			return "", pki.Chain{}, errors.New("malformed member record")
		}
		chain, err := parseChain(pb.GetChain())
		return pb.GetName(), chain, err
	})
}

// parseAdmission decodes the result of EncodeAdmission, which contains either a bare admission chain
// or a signed member record. It reads the former with parseChain. It reads the latter with
// openRecord, which returns the member's name and chain.
func parseAdmission(
	body []byte, parseChain func([]byte) (pki.Chain, error), openRecord func(pki.Envelope) (string, pki.Chain, error),
) (a Admission, err error) {
	defer reject(&a, &err, "read admission record")

	var pb gossippb.AdmissionRecord
	switch {
	case proto.Unmarshal(body, &pb) != nil:
		err = errors.New("malformed protobuf payload")
	case pb.GetSeenMs() < 0 || pb.GetCompleteSinceMs() < 0:
		err = errors.New("timestamp is before 1970")
	case len(pb.GetFormerNames()) > records.MaxFormerNames,
		slices.ContainsFunc(pb.GetFormerNames(), func(name string) bool { return pki.CheckName(name) != nil }):
		err = errors.New("former names are invalid or too many")
	case pb.GetContact() == nil:
		a.Chain, err = parseChain(pb.GetChain())
	default:
		if a.Signed, err = ParseEnvelope(pb.GetContact()); err == nil {
			a.Name, a.Chain, err = openRecord(a.Signed)
		}
	}

	a.Seen = pb.GetSeenMs()
	a.Running = pb.GetRunning()
	a.Witnessed = pb.GetWitnessed()
	a.Since = pb.GetCompleteSinceMs()
	a.RemovalsHash = pb.GetRemovalsHash()
	a.Former = pb.GetFormerNames()
	a.Expected = pb.GetExpected()
	a.Absence = records.Absence{Silent: pb.GetSilent(), Dismissed: pb.GetDismissed(), Since: pb.GetAbsentSinceMs()}
	a.Watched = pb.GetWatched()
	return a, err
}

// absenceMessage converts a report about an absent member to protobuf.
func absenceMessage(r records.AbsenceReport) *gossippb.Absence {
	return &gossippb.Absence{Node: r.ID[:], Silent: r.Silent, Dismissed: r.Dismissed, SinceMs: r.Since}
}

// parseAbsence validates a report about an absent member.
func parseAbsence(pb *gossippb.Absence) (r records.AbsenceReport, err error) {
	if len(pb.GetNode()) != len(r.ID) || pb.GetSinceMs() <= 0 {
		return r, errors.New("absence: invalid node ID or timestamp")
	}
	r.ID = pki.ID(pb.GetNode())
	r.Silent = pb.GetSilent()
	r.Dismissed = pb.GetDismissed()
	r.Since = pb.GetSinceMs()
	return r, nil
}
