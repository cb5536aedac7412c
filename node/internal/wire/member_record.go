package wire

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// MaxMemberRecordLife limits how far in the future a member record may expire. Records last for three
// certificate lifetimes.
const MaxMemberRecordLife = 90 * 24 * time.Hour

// MemberRecord verifies a member's record.
func (g *Gate) MemberRecord(now time.Time, pb *gossippb.Envelope) (*view.MemberRecord, error) {
	return g.memberRecord(now, pb, checkMember)
}

// JoinerMemberRecord verifies the member record of a joining node, which has the requested mode and no
// chain.
func (g *Gate) JoinerMemberRecord(now time.Time, pb *gossippb.Envelope) (*view.MemberRecord, error) {
	return g.memberRecord(now, pb, checkJoiner)
}

// checkMember returns an error unless the record's admission chain admits the record's key in the
// record's mode.
func checkMember(c *view.MemberRecord) error {
	switch {
	case c.Chain.IsZero():
		return errors.New("missing admission chain")
	case c.Chain.Subject() != c.Key:
		return fmt.Errorf("the admission chain belongs to another node (%s)", c.Chain.Subject().ID().Short())
	case c.Chain.Mode() != c.Mode:
		return fmt.Errorf("the record specifies %s mode, but its admission chain grants %s mode", c.Mode, c.Chain.Mode())
	}
	return nil
}

// checkJoiner returns an error if the record of a joining node has an admission chain.
func checkJoiner(c *view.MemberRecord) error {
	if !c.Chain.IsZero() {
		return errors.New("a joining node must not already have an admission chain")
	}
	return nil
}

// memberRecord verifies and parses a member record, or takes it from the cache. In both cases, it
// then applies check and the expiry checks.
func (g *Gate) memberRecord(now time.Time, pb *gossippb.Envelope, check func(*view.MemberRecord) error) (*view.MemberRecord, error) {
	e, err := ParseEnvelope(pb)
	if err != nil {
		return nil, fmt.Errorf("read member record: %w", err)
	}

	newest, _ := g.verifiedRecords.Get(e.Key) // nil if no record of this node is cached
	c := newest
	cached := newest != nil && sameEnvelope(newest.Envelope, e)
	if cached {
		g.counts.known.Add(1)
	} else {
		g.counts.verifiedRecords.Add(1)
		if c, err = g.open(e); err != nil {
			return nil, fmt.Errorf("read member record: %w", err)
		}
	}

	if err = check(c); err == nil {
		err = checkLife(now, c.NotAfter)
	}
	if err != nil {
		return nil, fmt.Errorf("read member record of %s: %w", c.ID.Short(), err)
	}

	// A replayed older record must not displace the newest one from the cache.
	if newest == nil || c.Sequence > newest.Sequence {
		g.verifiedRecords.Put(e.Key, c)
	}
	return c, nil
}

// open verifies the signature and the admission chain, if any, of a member record and parses it. It
// checks nothing that depends on the clock, and not whether the chain admits the record's key.
func (g *Gate) open(e pki.Envelope) (*view.MemberRecord, error) {
	if err := e.Verify(pki.DomainMemberRecord, g.network); err != nil {
		return nil, err
	}

	var pb gossippb.Contact
	if err := proto.Unmarshal(e.Payload, &pb); err != nil {
		return nil, errors.New("malformed protobuf payload")
	}
	if !bytes.Equal(pb.GetNetwork(), g.network[:]) {
		return nil, errors.New("the record belongs to another network")
	}
	if !bytes.Equal(pb.GetKey(), e.Key[:]) {
		return nil, errors.New("the key in the record does not match the signing key")
	}

	c, err := parseMemberRecord(&pb)
	if err != nil {
		return nil, err
	}
	if len(pb.GetChain()) > 0 {
		if c.Chain, err = g.chain(pb.GetChain()); err != nil {
			return nil, err
		}
	}

	c.Key = e.Key
	c.ID = e.Key.ID()
	c.Envelope = e
	return c, nil
}

// parseMemberRecord parses and validates the fields of a member record, except for its network, key
// and admission chain.
func parseMemberRecord(pb *gossippb.Contact) (*view.MemberRecord, error) {
	if low, high := pb.GetProtocolMin(), pb.GetProtocolMax(); !supports(low, high) {
		return nil, fmt.Errorf("the peer supports protocol versions %d to %d, but this node uses version %d",
			low, high, ProtocolVersion)
	}
	m, err := parseMode(pb.GetMode())
	if err != nil {
		return nil, err
	}
	if len(pb.GetAnchor()) != len(view.Link{}) {
		return nil, fmt.Errorf("hash chain anchor is %d bytes long, expected %d", len(pb.GetAnchor()), len(view.Link{}))
	}

	c := &view.MemberRecord{
		Name:        pb.GetName(),
		Mode:        m,
		Sequence:    pb.GetSequence(),
		NotAfter:    pb.GetNotAfter(),
		Epoch:       pb.GetEpoch(),
		MinEpoch:    pb.GetMinEpoch(),
		Incarnation: pb.GetIncarnation(),
		Anchor:      view.Link(pb.GetAnchor()),
		Period:      time.Duration(pb.GetPeriodMs()) * time.Millisecond,
		Addresses:   pb.GetAddresses(),
		Seeds:       pb.GetServices(),
		Serves:      pb.GetServes(),
		Left:        pb.GetLeft(),
		Tags:        pb.GetTags(),
		Features:    pb.GetFeatures(),
		Release:     validRelease(pb.GetRelease()),
		Capacity:    pb.GetSampleCapacity(),
		Relays:      parseRelays(pb),
		OffersRelay: pb.GetOffersRelay(),
		Interval:    min(time.Duration(pb.GetIntervalS())*time.Second, view.MaxPeriod),
	}
	if c.Offers, err = parseOffers(pb); err != nil {
		return nil, err
	}
	if c.LeaveProof, err = parseLeaveProof(pb.GetLeaveProof()); err != nil {
		return nil, err
	}

	// A record outlives its certificate. A later certificate expiry means that the owner's clock was
	// changed, and is ignored.
	if ends := pb.GetLeafNotAfter(); ends > 0 && ends <= c.NotAfter {
		c.CertificateEnds = ends
	}

	if err := checkFields(c); err != nil {
		return nil, err
	}
	unescapeOffers(c)
	return c, nil
}

// supports reports whether a range of protocol versions includes ProtocolVersion.
func supports(low, high uint32) bool { return low <= ProtocolVersion && ProtocolVersion <= high }

// checkFields validates the fields of this node's or a peer's member record.
func checkFields(c *view.MemberRecord) error {
	switch {
	case !c.Mode.Valid():
		return fmt.Errorf("unknown %s", c.Mode)
	case c.Sequence == 0:
		return errors.New("sequence must be at least 1")
	case c.Incarnation == 0:
		return errors.New("incarnation must be at least 1")
	case c.Epoch < c.MinEpoch:
		return fmt.Errorf("certificate epoch %d is below the record's minimum epoch %d", c.Epoch, c.MinEpoch)
	case c.Period < view.MinPeriod || c.Period > view.MaxPeriod:
		return fmt.Errorf("heartbeat interval %s is out of range (%s to %s)", c.Period, view.MinPeriod, view.MaxPeriod)
	}
	return checkDescription(c)
}

// checkDescription validates the name, addresses, seed addresses, relays, tags and services of a
// member record.
func checkDescription(c *view.MemberRecord) error {
	if err := pki.CheckName(c.Name); err != nil {
		return err
	}
	if c.Mode == pki.Client && len(c.Addresses) > 0 {
		return errors.New("a client-mode member cannot advertise addresses")
	}
	if err := checkAddresses("addresses", c.Addresses, view.MaxAddresses); err != nil {
		return err
	}
	if err := checkAddresses("seed addresses", c.Seeds, view.MaxSeeds); err != nil {
		return err
	}
	if err := checkRelays(c); err != nil {
		return err
	}
	if err := pki.CheckTags(c.Tags); err != nil {
		return err
	}
	return checkServes(c)
}

// checkAddresses returns an error if an address is invalid or repeated, or if there are too many.
func checkAddresses(what string, list []string, limit int) error {
	if len(list) > limit {
		return fmt.Errorf("%d %s exceed the limit of %d", len(list), what, limit)
	}
	seen := make(map[string]bool, len(list))
	for _, a := range list {
		if err := pki.CheckAddress(a); err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		if seen[a] {
			return fmt.Errorf("%s: duplicate address %q", what, a)
		}
		seen[a] = true
	}
	return nil
}

// untimely is the error for a member record that is invalid only by the local clock.
type untimely string

func (u untimely) Error() string { return string(u) }

// checkLife returns an untimely error if a member record that is valid until notAfter, in Unix
// seconds, expired more than pki.Tolerance ago or expires more than MaxMemberRecordLife from now.
func checkLife(now time.Time, notAfter int64) error {
	switch nowUnix := now.Unix(); {
	case now.Add(-pki.Tolerance).Unix() > notAfter:
		return untimely(fmt.Sprintf("the record expired %s ago", pki.Span(nowUnix-max(notAfter, 0))))
	case now.Add(MaxMemberRecordLife).Unix() < notAfter:
		return untimely(fmt.Sprintf("the record expires more than %d days from now; check the clocks on both nodes",
			MaxMemberRecordLife/(24*time.Hour)))
	}
	return nil
}
