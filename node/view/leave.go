package view

// Misses reports whether the digest lists the owner of c with an earlier record.
func (r *Reader) Misses(c *Contact) bool {
	i := r.position(c.ID.Prefix())
	return i > 0 && int32(c.low()-r.digest[i].Contact) > 0 //nolint:gosec // serial number arithmetic (RFC 1982)
}
