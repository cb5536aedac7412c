package store

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

const (
	tokenKeySize = len(pki.TokenID{})
	claimKeySize = tokenKeySize + len(pki.ID{})
)

func saveClaim(tx *bbolt.Tx, c records.ClaimRecord) error {
	if c.At < 0 || len(c.Chain) == 0 || len(c.Chain) > maxChain {
		return fmt.Errorf("claim for token %s has an invalid timestamp (%d) or admission chain length (%d bytes)",
			c.Token, c.At, len(c.Chain))
	}
	b := binary.BigEndian.AppendUint64(nil, uint64(c.At))
	return put(tx, bucketClaims, string(c.Token[:])+string(c.Joiner[:]), append(b, c.Chain...))
}

// dropNomination deletes a token's nomination and all claims of that token.
func dropNomination(tx *bbolt.Tx, id pki.TokenID) error {
	if err := tx.Bucket([]byte(bucketNominations)).Delete(id[:]); err != nil {
		return err
	}
	claims := tx.Bucket([]byte(bucketClaims))
	var drop [][]byte // deleting during iteration would disturb the cursor
	c := claims.Cursor()
	for k, _ := c.Seek(id[:]); bytes.HasPrefix(k, id[:]); k, _ = c.Next() {
		drop = append(drop, bytes.Clone(k))
	}
	return deleteKeys(claims, drop...)
}

// parseNomination decodes and verifies the nomination stored under key.
func parseNomination(key string, b []byte, genesis pki.Genesis) (records.SignedNomination, error) {
	if genesis.IsZero() {
		return records.SignedNomination{}, damaged(bucketNominations, key, "found a nomination, but no network is stored")
	}
	e, err := pki.ParseEnvelope(bytes.Clone(b))
	if err != nil {
		return records.SignedNomination{}, damaged(bucketNominations, key, "%w", err)
	}
	n, err := pki.OpenNomination(e, genesis.Network())
	if err != nil {
		return records.SignedNomination{}, damaged(bucketNominations, key, "%w", err)
	}
	if id := n.TokenID(); string(id[:]) != key {
		return records.SignedNomination{}, damaged(bucketNominations, key, "record belongs to a different token (%s)", id)
	}
	return records.SignedNomination{Nomination: n, Envelope: e}, nil
}

// parseClaim decodes a claim. Its key holds the token ID and the joiner's ID, and b holds a timestamp (8 bytes) and a
// chain.
func parseClaim(key string, b []byte) (records.ClaimRecord, error) {
	if len(b) <= 8 || len(b) > 8+maxChain {
		return records.ClaimRecord{}, damaged(bucketClaims, key, "value is %d bytes long, expected %d to %d",
			len(b), 8+1, 8+maxChain)
	}
	at := int64(binary.BigEndian.Uint64(b)) //nolint:gosec // checked below
	if at < 0 {
		return records.ClaimRecord{}, damaged(bucketClaims, key, "timestamp is before 1970")
	}
	return records.ClaimRecord{
		Token: pki.TokenID([]byte(key[:tokenKeySize])), Joiner: pki.ID([]byte(key[tokenKeySize:])),
		At: at, Chain: bytes.Clone(b[8:]),
	}, nil
}
