package wire

import (
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/admissions"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// An Admission is an admission record as a node reports or stores it.
type Admission struct {
	admissions.Record

	// Since is set in a node's record of itself. See [admissions.Log].
	Since int64
}

// EncodeAdmission returns the body of an answer to a lookup, or a record for a file.
func EncodeAdmission(a Admission) []byte {
	pb := &gossippb.AdmissionRecord{
		SeenMs: a.Seen, Running: a.Running, Witnessed: a.Witnessed, CompleteSinceMs: a.Since, Expected: a.Expected,
		Silent: a.Absence.Silent, AbsentSinceMs: a.Absence.Since, Watched: a.Watched, FormerNames: a.Former,
	}
	if a.Name != "" {
		pb.Contact = Envelope(a.Signed)
	} else {
		pb.Chain = a.Chain.Bytes()
	}
	body, _ := proto.Marshal(pb) // fails only for invalid UTF-8, which no name has
	return body
}

// Admission verifies a record from a peer. The member record in it may have expired. Known is a
// record that this node has verified before, or zero; if it is the same, no signature is checked.
func (g *Gate) Admission(body []byte, known admissions.Record) (Admission, error) {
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
	chainOf := func(b []byte) (pki.Chain, error) { return pki.VerifyChainKnowing(b, genesis, admissions.Trusted{}) }
	return parseAdmission(body, chainOf, func(e pki.Envelope) (string, pki.Chain, error) {
		var pb gossippb.Contact
		if proto.Unmarshal(e.Payload, &pb) != nil {
			return "", pki.Chain{}, errors.New("malformed member record")
		}
		chain, err := chainOf(pb.GetChain())
		return pb.GetName(), chain, err
	})
}

func parseAdmission(
	body []byte, chainOf func([]byte) (pki.Chain, error), open func(pki.Envelope) (string, pki.Chain, error),
) (a Admission, err error) {
	defer reject(&a, &err, "read admission record")
	var pb gossippb.AdmissionRecord
	switch {
	case proto.Unmarshal(body, &pb) != nil:
		err = errors.New("malformed protobuf payload")
	case pb.GetSeenMs() < 0 || pb.GetCompleteSinceMs() < 0:
		err = errors.New("timestamp is before 1970")
	case len(pb.GetFormerNames()) > admissions.MaxFormer,
		slices.ContainsFunc(pb.GetFormerNames(), func(name string) bool { return pki.CheckName(name) != nil }):
		err = errors.New("former names are invalid or too many")
	case pb.GetContact() == nil:
		a.Chain, err = chainOf(pb.GetChain())
	default:
		if a.Signed, err = ParseEnvelope(pb.GetContact()); err == nil {
			a.Name, a.Chain, err = open(a.Signed)
		}
	}
	a.Seen = pb.GetSeenMs()
	a.Running = pb.GetRunning()
	a.Witnessed = pb.GetWitnessed()
	a.Since = pb.GetCompleteSinceMs()
	a.Former = pb.GetFormerNames()
	a.Expected = pb.GetExpected()
	a.Absence = admissions.Absence{Silent: pb.GetSilent(), Since: pb.GetAbsentSinceMs()}
	a.Watched = pb.GetWatched()
	return a, err
}

func absenceMessage(r admissions.Report) *gossippb.Absence {
	return &gossippb.Absence{Node: r.ID[:], Silent: r.Silent, SinceMs: r.Since}
}

func parseAbsence(pb *gossippb.Absence) (r admissions.Report, err error) {
	if len(pb.GetNode()) != len(r.ID) || pb.GetSinceMs() <= 0 {
		return r, errors.New("absence: invalid node ID or timestamp")
	}
	r.ID = pki.ID(pb.GetNode())
	r.Silent = pb.GetSilent()
	r.Since = pb.GetSinceMs()
	return r, nil
}
