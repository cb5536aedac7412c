package wire

import (
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// CertRevocation verifies a member record that revokes certificates. The record may have expired,
// because the revocation outlives it.
func (g *Gate) CertRevocation(e pki.Envelope) (c *view.MemberRecord, err error) {
	defer reject(&c, &err, "certificate revocation")
	// Verify the record unless exactly these bytes are cached.
	c, known := g.verifiedRecords.Get(e.Key)
	if !known || !sameEnvelope(c.Envelope, e) {
		c, err = g.open(e)
	}
	if err == nil {
		err = checkMember(c)
	}
	if err == nil && c.MinEpoch == 0 {
		err = errors.New("the member record revokes nothing")
	}
	return c, err
}

// certRevocations verifies a list of certificate revocations. It skips, without an error, a record whose
// chain violates the limits of a standing token or that expires too far in the future by the local
// clock. See memberRecords for the reason.
func (g *Gate) certRevocations(now time.Time, list []*gossippb.Envelope) (revoking []*view.MemberRecord, err error) {
	if len(list) > records.MaxCertRevocationBatch {
		return nil, fmt.Errorf("too many certificate revocations: %d (maximum %d)", len(list), records.MaxCertRevocationBatch)
	}
	for _, pb := range list {
		e, err := ParseEnvelope(pb)
		if err != nil {
			return nil, fmt.Errorf("certificate revocation: %w", err)
		}
		switch c, err := g.CertRevocation(e); {
		case errors.Is(err, pki.ErrBeyondToken):
		case err != nil:
			return nil, err
		case c.NotAfter <= now.Add(MaxMemberRecordLife).Unix():
			revoking = append(revoking, c)
		}
	}
	return revoking, nil
}
