package view

import "time"

const (
	// provisionalLag is how far a provisional record's sequence number is below that of the full record. Sequence numbers
	// follow the clock in milliseconds, so this is 12 days. Two things rule out a constant number: different records with the
	// same one look like two nodes with one identity, and a digest compares only the low 32 bits.
	provisionalLag = 1 << 30

	// provisionalFeatures are the flags of every supported release. A joining node tests them, and they do not tell releases apart.
	provisionalFeatures = FeatureInspection<<1 - 1
)

// provisionalAnchor is the end of no known hash chain, so no heartbeat matches it.
var provisionalAnchor = Link{1}

// Provisional returns the unsigned record that the owner of c shows to unauthenticated clients. It has only what they need to
// verify the member and to reach its gossip port. Its incarnation is the lowest, so it never replaces a full record.
func (c *MemberRecord) Provisional() MemberRecord {
	return MemberRecord{
		Name: c.Name, Mode: c.Mode, Chain: c.Chain, Addresses: c.Addresses, NotAfter: c.NotAfter, Left: c.Left,
		Sequence: max(c.Sequence, provisionalLag+1) - provisionalLag,
		Epoch:    1, Incarnation: 1, Anchor: provisionalAnchor, Period: time.Second, Features: provisionalFeatures,
	}
}

// IsProvisional reports whether c comes from [MemberRecord.Provisional].
func (c *MemberRecord) IsProvisional() bool {
	return c.Incarnation == 1 && c.Anchor == provisionalAnchor
}
