package wire

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// SignMemberRecord signs a node's own member record, and returns it with ID, Key and Envelope set. It
// rejects what a gate would reject, apart from the checks against the clock.
func SignMemberRecord(identity *pki.Identity, network pki.NetworkID, c view.MemberRecord) (signed *view.MemberRecord, err error) {
	defer reject(&signed, &err, "sign member record")
	if signed, err = unsignedRecord(identity, network, c); err == nil {
		signed.Envelope, err = identity.Sign(pki.DomainMemberRecord, network, signed.Envelope.Payload)
	}
	return signed, err
}

// unsignedRecord returns a copy of c as the member record of identity, complete except for its
// signature.
func unsignedRecord(identity *pki.Identity, network pki.NetworkID, c view.MemberRecord) (*view.MemberRecord, error) {
	c.Key, c.ID = identity.Key(), identity.ID()
	// A member record is immutable, so it must not share slices with the caller.
	c.Addresses = slices.Clone(c.Addresses)
	c.Seeds = slices.Clone(c.Seeds)
	c.Serves = slices.Clone(c.Serves)
	c.Offers = slices.Clone(c.Offers)
	c.Relays = slices.Clone(c.Relays)
	c.Release = validRelease(c.Release)

	// The release is only displayed and the proof only makes a leave cheaper, so a record that fits without them must
	// not be refused.
	b, err := encodeMemberRecord(network, c, c.Chain.Bytes())
	if err != nil && c.Release != "" {
		c.Release = ""
		b, err = encodeMemberRecord(network, c, c.Chain.Bytes())
	}
	if err != nil && c.LeaveProof != (view.Link{}) {
		c.LeaveProof = view.Link{}
		b, err = encodeMemberRecord(network, c, c.Chain.Bytes())
	}
	const sampleFeatures = view.FeatureConfirmations | view.FeatureShares | view.FeatureSampleOffers
	if err != nil && (c.Features&sampleFeatures != 0 || c.Capacity != 0) { // peers replicate without them too
		c.Features &^= sampleFeatures
		c.Capacity = 0
		b, err = encodeMemberRecord(network, c, c.Chain.Bytes())
	}
	if err != nil {
		return nil, err
	}
	c.Envelope = pki.Envelope{Key: c.Key, Payload: b}
	return &c, nil
}

// admissionSize is the size of one link in pki.Chain.Bytes. The links follow one byte for their number.
const admissionSize = 181

// CheckMemberRecord returns the error with which SignMemberRecord would reject c, which has no chain, once its
// owner has an admission chain of depth links.
func CheckMemberRecord(c view.MemberRecord, depth int) error {
	_, err := encodeMemberRecord(pki.NetworkID{}, c, make([]byte, 1+depth*admissionSize))
	return err
}

// encodeMemberRecord validates and encodes a node's own member record, with chain in place of c.Chain.
func encodeMemberRecord(network pki.NetworkID, c view.MemberRecord, chain []byte) ([]byte, error) {
	escaped := escapeOffers(c)
	if err := cmp.Or(checkEscapes(c.Offers), checkOwn(escaped)); err != nil {
		return nil, err
	}
	pb := memberRecordPayload(network, escaped)
	pb.Chain = chain
	b, err := proto.Marshal(pb)
	if err != nil {
		return nil, err
	}
	if len(b) > pki.MaxPayload {
		return nil, fmt.Errorf("record is too large (%d bytes, maximum %d): %w", len(b), pki.MaxPayload, largestPart(escaped, len(chain)))
	}
	return b, nil
}

// checkOwn validates a node's own member record before it is encoded. The record of a joining node
// has no chain.
func checkOwn(c *view.MemberRecord) error {
	if err := checkFields(c); err != nil {
		return err
	}
	if c.Period%time.Millisecond != 0 {
		return fmt.Errorf("heartbeat interval %s is not a whole number of milliseconds", c.Period)
	}
	if c.Chain.IsZero() {
		return nil
	}
	return checkMember(c)
}

// memberRecordPayload converts a member record, whose services must be in wire form, to protobuf.
func memberRecordPayload(network pki.NetworkID, c *view.MemberRecord) *gossippb.Contact {
	relays, throttled := encodeRelays(c.Relays)
	return withOffers(&gossippb.Contact{
		Network:        network[:],
		Key:            c.Key[:],
		Name:           c.Name,
		Mode:           mode(c.Mode),
		Sequence:       c.Sequence,
		NotAfter:       c.NotAfter,
		Epoch:          c.Epoch,
		MinEpoch:       c.MinEpoch,
		Incarnation:    c.Incarnation,
		Anchor:         c.Anchor[:],
		PeriodMs:       uint32(c.Period / time.Millisecond), //nolint:gosec // at most view.MaxPeriod
		IntervalS:      uint32(c.Interval / time.Second),    //nolint:gosec // at most view.MaxPeriod
		Addresses:      c.Addresses,
		Services:       c.Seeds,
		Serves:         c.Serves,
		Chain:          c.Chain.Bytes(),
		Left:           c.Left,
		ProtocolMin:    ProtocolVersion,
		ProtocolMax:    ProtocolVersion,
		Tags:           c.Tags,
		Features:       c.Features,
		Release:        c.Release,
		SampleCapacity: c.Capacity,
		LeafNotAfter:   c.CertificateEnds,
		LeaveProof:     leaveProofBytes(c.LeaveProof),

		Relays: relays, ThrottledRelays: throttled, OffersRelay: c.OffersRelay,
	}, c.Offers)
}

// largestPart returns an error that names the largest of the parts of an oversized member record
// that an operator could make smaller. chainBytes is the size of the encoded admission chain.
func largestPart(c *view.MemberRecord, chainBytes int) error {
	addressBytes := totalLength(c.Addresses)
	seedBytes := totalLength(c.Seeds)
	serviceBytes := totalLength(c.Serves)
	switch {
	case serviceBytes >= max(addressBytes, seedBytes, chainBytes):
		return fmt.Errorf("%d gRPC service names use %d bytes", len(c.Serves), serviceBytes)
	case seedBytes >= addressBytes && seedBytes >= chainBytes:
		return fmt.Errorf("%d seed addresses use %d bytes", len(c.Seeds), seedBytes)
	case addressBytes >= chainBytes:
		return fmt.Errorf("%d advertised addresses use %d bytes", len(c.Addresses), addressBytes)
	}
	return fmt.Errorf("the %d-link admission chain uses %d bytes", chainBytes/admissionSize, chainBytes)
}

// totalLength returns the sum of the lengths of the strings.
func totalLength(list []string) (n int) {
	for _, s := range list {
		n += len(s)
	}
	return n
}
