package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

const (
	// MaxKnown limits the member records that a lookup excludes. With this many, a request still
	// fits into the 4 KiB that the oldest nodes relay.
	MaxKnown = 128

	// MaxSubjects limits Lookup.Subjects, for the same reason.
	MaxSubjects = 400

	// MaxRivalsOf limits Lookup.RivalsOf, which then takes about half of a request.
	MaxRivalsOf = 1024

	maxPeerText  = 128
	maxRecordAge = 365 * 24 * time.Hour
)

// A Lookup is the payload of a query that looks up members. A member must match every field that is
// set.
type Lookup struct {
	Peer    string // a name, an ID or an ID prefix
	Service string
	Role    string    // only in a search
	Tags    []string  // key=value, sorted by key
	Known   []Version // only newer records of these members match
	Signed  bool      // records must be signed

	// Lost also asks for the members that went silent and whose member records a node has dropped.
	Lost bool

	// Diagnose, together with Lost, asks each node for its Diagnosis.
	Diagnose bool

	// Admissions asks for admission records instead of member records. Only Peer and Subjects apply.
	Admissions bool

	// Subjects holds ID prefixes of nodes and tokens. The admission chain must contain one of them.
	Subjects []uint64

	// Sender is the member record of a server that announces itself with a lookup of admissions. It is not verified.
	Sender pki.Envelope

	// RivalsOf asks each node for the admissions of all other members that have the member address of one of these. A node
	// otherwise reports only a share of the members that it knows.
	RivalsOf []pki.ID
}

// A Version identifies a member record.
type Version struct {
	Node     uint64 // prefix of the member's ID
	Sequence uint64
}

// Check returns an error if a field is malformed or too large.
func (l Lookup) Check() error {
	service, _ := escapeService(l.Service) // only the wire form of a name with hyphens passes CheckServiceName
	switch {
	case len(l.Peer) > maxPeerText:
		return fmt.Errorf("peer name or ID is too long: %d bytes (limit %d)", len(l.Peer), maxPeerText)
	case len(l.Known) > MaxKnown:
		return fmt.Errorf("too many known members: %d (limit %d)", len(l.Known), MaxKnown)
	case len(l.Subjects) > MaxSubjects:
		return fmt.Errorf("too many nodes and tokens: %d (limit %d)", len(l.Subjects), MaxSubjects)
	case len(l.RivalsOf) > MaxRivalsOf:
		return fmt.Errorf("too many member addresses: %d (limit %d)", len(l.RivalsOf), MaxRivalsOf)
	case l.Role != "" && pki.CheckName(l.Role) != nil:
		return fmt.Errorf("role %w", pki.CheckName(l.Role))
	case service != "" && pki.CheckServiceName(service) != nil:
		return pki.CheckServiceName(service)
	}
	return pki.CheckTags(l.Tags)
}

// EncodeLookup returns the payload for l. It fails if l is invalid.
func EncodeLookup(l Lookup) ([]byte, error) {
	if err := l.Check(); err != nil {
		return nil, err
	}
	pb := &gossippb.LookupRequest{
		Peer: l.Peer, Tags: l.Tags, Signed: l.Signed, Admissions: l.Admissions, Subjects: l.Subjects, Role: l.Role, Lost: l.Lost,
		Diagnose: l.Diagnose,
	}
	if len(l.Sender.Payload) > 0 {
		pb.Sender = Envelope(l.Sender)
	}
	pb.RivalsOf = lists.Map(l.RivalsOf, func(id pki.ID) []byte { return id[:] })
	pb.Service, pb.ServiceEscaped = escapeService(l.Service)
	pb.Known = lists.Map(l.Known, func(v Version) *gossippb.RecordVersion {
		return &gossippb.RecordVersion{Node: v.Node, Sequence: v.Sequence}
	})
	return proto.Marshal(pb)
}

// ParseLookup validates the payload of a lookup.
func ParseLookup(payload []byte) (l Lookup, err error) {
	defer reject(&l, &err, "read lookup")
	var pb gossippb.LookupRequest
	if proto.Unmarshal(payload, &pb) != nil {
		return l, errors.New("malformed protobuf payload")
	}

	l = Lookup{
		Peer: pb.GetPeer(), Service: pb.GetService(), Tags: pb.GetTags(), Signed: pb.GetSigned(),
		Admissions: pb.GetAdmissions(), Subjects: pb.GetSubjects(), Role: pb.GetRole(), Lost: pb.GetLost(), Diagnose: pb.GetDiagnose(),
	}
	if strings.Contains(l.Service, "-") { // Check would accept a hyphen, but the wire form has none
		return l, fmt.Errorf("service name %.80q is not escaped", l.Service)
	}
	if pb.GetServiceEscaped() {
		l.Service, _ = unescapeService(l.Service) // a name that is not a valid escape stays as it is
	}

	// The Through field holds one full node or token ID. Its prefix is one more subject.
	switch through := pb.GetThrough(); len(through) {
	case 0:
	case len(pki.ID{}), len(pki.TokenID{}):
		l.Subjects = append(l.Subjects, binary.BigEndian.Uint64(through))
	default:
		return l, fmt.Errorf("a node or token ID cannot be %d bytes long", len(through))
	}

	for _, id := range pb.GetRivalsOf() {
		if len(id) != len(pki.ID{}) {
			return l, fmt.Errorf("a node ID cannot be %d bytes long", len(id))
		}
		l.RivalsOf = append(l.RivalsOf, pki.ID(id))
	}
	if pb.GetSender() != nil {
		if l.Sender, err = ParseEnvelope(pb.GetSender()); err != nil {
			return l, err
		}
	}

	l.Known = lists.Map(pb.GetKnown(), func(v *gossippb.RecordVersion) Version { return Version{v.GetNode(), v.GetSequence()} })
	return l, l.Check()
}

// A Record is what one node knows about a member.
type Record struct {
	// MemberRecord is the member record. Unless the lookup asked for signed records, it is unverified
	// and has only the ID, name, mode, sequence, addresses, gRPC services, tags and release.
	*view.MemberRecord

	State    view.State
	Stalled  bool          // a dead member still responded
	Age      time.Duration // of the latest heartbeat
	Own      bool          // the member itself reported this
	Depth    int           // length of the admission chain
	Died     bool          // it is a permanent server, and has died instead of leaving
	Presumed bool          // nobody has seen it die or leave, so Died is a presumption

	Diagnosis *Diagnosis // nil unless Own is set, the lookup asked for it and the member supports that
}

// LostRecord returns the answer to [Lookup.Lost] about a member.
func LostRecord(id pki.ID, name string) Record {
	return Record{MemberRecord: &view.MemberRecord{ID: id, Name: name, Mode: pki.Server}, State: view.Dead}
}

// ExpectedRecord is like LostRecord for a member whose last tags are known. Its state is view.Left.
func ExpectedRecord(a records.Admission) Record {
	var pb gossippb.Contact
	_ = proto.Unmarshal(a.Signed.Payload, &pb) // it was validated before it was stored
	r := LostRecord(a.Chain.Subject().ID(), a.Name)
	r.State, r.Tags = view.Left, pb.GetTags()
	r.Died = !a.Absence.Left()
	r.Presumed = !a.Absence.Known()
	return r
}

// Lost reports whether r comes from [LostRecord] or [ExpectedRecord]. Their sequence is 0, whereas
// that of a real member record starts at 1.
func (r Record) Lost() bool { return r.Sequence == 0 }

// EncodeRecord returns the body of an answer to a lookup. If signed is true, the body contains the
// signed member record, and otherwise only an unsigned summary of it.
func EncodeRecord(r Record, signed bool) []byte {
	pb := &gossippb.LookupRecord{
		State: uint32(r.State), Stalled: r.Stalled, Own: r.Own, Died: r.Died, Presumed: r.Presumed,
		AgeMs: uint64(max(0, r.Age.Milliseconds())), Depth: uint32(r.Depth), //nolint:gosec // at most pki.MaxDepth
	}
	pb.Diagnosis = encodeDiagnosis(r.Diagnosis)
	if signed {
		pb.Contact = Envelope(r.Envelope)
	} else {
		c := escapeOffers(*r.MemberRecord)
		pb.Summary = withOffers(&gossippb.Contact{
			Mode: gossippb.Mode(c.Mode), Sequence: c.Sequence, Addresses: c.Addresses, Serves: c.Serves, Tags: c.Tags,
			Release: c.Release,
		}, c.Offers)
	}
	body, _ := proto.Marshal(pb) // fails only for invalid UTF-8, which no member record contains
	return body
}

// ParseRecord validates the body of an answer about the member with the given ID and name. If
// verify is not nil, the answer must carry that member's signed record.
func ParseRecord(id pki.ID, name string, body []byte, verify func(pki.Envelope) (*view.MemberRecord, error)) (r Record, err error) {
	defer reject(&r, &err, "read lookup result")
	var pb gossippb.LookupRecord
	if proto.Unmarshal(body, &pb) != nil {
		return r, errors.New("malformed protobuf payload")
	}
	if pb.GetState() < uint32(view.Alive) || pb.GetState() > uint32(view.Evicted) {
		return r, fmt.Errorf("unknown state %d", pb.GetState())
	}
	r = Record{
		State: view.State(pb.GetState()), Stalled: pb.GetStalled(), Own: pb.GetOwn(), //nolint:gosec // checked above
		Died: pb.GetDied(), Presumed: pb.GetPresumed(),
		Age:   time.Duration(min(pb.GetAgeMs(), uint64(maxRecordAge/time.Millisecond))) * time.Millisecond,
		Depth: int(min(pb.GetDepth(), pki.MaxDepth)),
	}
	if r.Own {
		if r.Diagnosis, err = parseDiagnosis(pb.GetDiagnosis()); err != nil {
			return r, err
		}
	}

	var signed pki.Envelope
	if verify == nil {
		r.MemberRecord, err = parseSummary(id, name, pb.GetSummary())
	} else if signed, err = ParseEnvelope(pb.GetContact()); err == nil {
		r.MemberRecord, err = verify(signed)
	}
	if err == nil && r.ID != id {
		err = errors.New("the member record belongs to another node")
	}
	return r, err
}

// parseSummary validates the unsigned summary of a member record in a lookup's answer. The summary
// contains neither the ID nor the name, so the caller supplies them.
func parseSummary(id pki.ID, name string, pb *gossippb.Contact) (*view.MemberRecord, error) {
	mode, err := parseMode(pb.GetMode())
	if err != nil {
		return nil, err
	}
	c := &view.MemberRecord{
		ID: id, Name: name, Mode: mode, Sequence: pb.GetSequence(),
		Addresses: pb.GetAddresses(), Serves: pb.GetServes(), Tags: pb.GetTags(), Release: validRelease(pb.GetRelease()),
	}
	if c.Offers, err = parseOffers(pb); err != nil {
		return nil, err
	}
	if err := checkDescription(c); err != nil {
		return nil, err
	}
	unescapeOffers(c)
	return c, nil
}
