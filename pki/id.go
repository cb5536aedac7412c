package pki

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Prefixes of the text forms of IDs. The digit is the format version.
const (
	idPrefix      = "g2gn1_"
	networkPrefix = "g2gw1_"
	checksumSize  = 4
)

// PinSize is the size of a [Pin], in bytes. This size provides 128 bits of second-preimage
// resistance, which matches the security level of Ed25519.
const PinSize = 16

// text is the encoding of all text forms: lowercase base32 without padding (RFC 4648, section 6).
var text = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// Key is an Ed25519 public key.
type Key [ed25519.PublicKeySize]byte

// ID is a node's permanent identifier: the hash of its public identity key. Its text form has the
// prefix "g2gn1_" and includes a checksum. See [ParseID].
type ID [sha256.Size]byte

// NetworkID identifies a network. It is the hash of the genesis record's payload. Signatures and
// certificates include it, so they are not valid in any other network.
type NetworkID [sha256.Size]byte

// A Pin is a truncated node ID or network ID that consists of the ID's first [PinSize] bytes.
// Tokens contain pins instead of full IDs.
type Pin [PinSize]byte

// KeyFrom converts b to a Key. It returns an error if b has the wrong length.
func KeyFrom(b []byte) (Key, error) {
	if len(b) != len(Key{}) {
		return Key{}, fmt.Errorf("public key is %d bytes long, expected %d", len(b), len(Key{}))
	}
	return Key(b), nil
}

// ID returns the node ID derived from the key.
func (k Key) ID() ID { return sha256.Sum256(append([]byte("g2g/node-id/v1"), k[:]...)) }

// smallOrder lists the y coordinates of the points of small order, in hex without the sign bit, in
// every encoding that a decoder accepts. Anyone can sign for such a key, and one signature can be
// valid for many messages.
var smallOrder = []string{
	"0000000000000000000000000000000000000000000000000000000000000000",
	"0100000000000000000000000000000000000000000000000000000000000000",
	"26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05",
	"c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a",
	"ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
	"edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
	"eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
}

// weak reports whether k has small order. All signatures by such a key are rejected.
func (k Key) weak() bool {
	k[len(k)-1] &= 0x7f // clear the sign bit, as in smallOrder
	return slices.Contains(smallOrder, hex.EncodeToString(k[:]))
}

// IsZero reports whether k is the zero value.
func (k Key) IsZero() bool { return k == Key{} }

// IsZero reports whether id is the zero value, which identifies no node.
func (id ID) IsZero() bool { return id == ID{} }

// Pin returns the first [PinSize] bytes of the ID.
func (id ID) Pin() Pin { return Pin(id[:PinSize]) }

// String returns the full text form of the ID.
func (id ID) String() string { return printHash(idPrefix, id[:]) }

// Short returns an abbreviated ID for display and logs. It is not guaranteed to be unique.
func (id ID) Short() string { return id.String()[:len(idPrefix)+8] }

// Compare compares two IDs byte by byte and returns -1, 0 or +1, like [bytes.Compare].
func (id ID) Compare(other ID) int { return bytes.Compare(id[:], other[:]) }

// Prefix returns the first 8 bytes of the ID as a big-endian integer. An ID with a smaller prefix
// sorts before an ID with a larger one.
func (id ID) Prefix() uint64 { return binary.BigEndian.Uint64(id[:]) }

// ParseID parses a node ID in the format returned by [ID.String] and verifies its checksum.
func ParseID(s string) (ID, error) {
	b, err := parseHash("node ID", idPrefix, s)
	return ID(b), err
}

// HasPrefix reports whether the text form of the ID starts with s, which lets users abbreviate IDs.
// To match, s must include "g2gn1_" and at least one more character.
func (id ID) HasPrefix(s string) bool {
	return len(s) > len(idPrefix) && strings.HasPrefix(id.String(), s)
}

// IsZero reports whether n is the zero value, which identifies no network.
func (n NetworkID) IsZero() bool { return n == NetworkID{} }

// Pin returns the first [PinSize] bytes of the network ID.
func (n NetworkID) Pin() Pin { return Pin(n[:PinSize]) }

// String returns the full text form of the network ID, which starts with "g2gw1_".
func (n NetworkID) String() string { return printHash(networkPrefix, n[:]) }

// ParseNetworkID parses a network ID in the format returned by [NetworkID.String] and verifies its
// checksum.
func ParseNetworkID(s string) (NetworkID, error) {
	b, err := parseHash("network ID", networkPrefix, s)
	return NetworkID(b), err
}

// printHash returns the text form of an ID: the prefix, followed by the hash and its checksum in
// base32.
func printHash(prefix string, hash []byte) string {
	var raw, out [80]byte // on the stack, because a proxy prints an ID for each call
	return string(text.AppendEncode(append(out[:0], prefix...), append(append(raw[:0], hash...), checksum(prefix, hash)...)))
}

// parseHash reverses printHash and verifies the checksum. The kind of ID, such as "node ID", appears
// in errors.
func parseHash(kind, prefix, s string) (out [sha256.Size]byte, err error) {
	rest, ok := strings.CutPrefix(s, prefix)
	if !ok {
		return out, fmt.Errorf("parse %s: must start with %q", kind, prefix)
	}
	b, err := decodeText(rest, sha256.Size+checksumSize)
	if err != nil {
		return out, fmt.Errorf("parse %s: %w", kind, err)
	}
	if len(b) != sha256.Size+checksumSize {
		return out, fmt.Errorf("parse %s: got %d characters after the prefix, expected %d",
			kind, len(rest), text.EncodedLen(sha256.Size+checksumSize))
	}
	if string(checksum(prefix, b[:sha256.Size])) != string(b[sha256.Size:]) {
		return out, fmt.Errorf("parse %s: checksum mismatch: a character is wrong or missing", kind)
	}
	return [sha256.Size]byte(b[:sha256.Size]), nil
}

// decodeText decodes at most limit bytes. It accepts only canonical text, which encodes back to the
// same characters.
func decodeText(s string, limit int) ([]byte, error) {
	if len(s) > text.EncodedLen(limit) {
		return nil, fmt.Errorf("input is too long (%d characters)", len(s))
	}
	b, err := text.DecodeString(s)
	if err != nil || text.EncodeToString(b) != s {
		return nil, errors.New("a character is wrong or missing")
	}
	return b, nil
}

// checksum returns the bytes that detect a typing error in a text form. They cover the prefix too,
// so an ID or token is not valid with the prefix of another kind.
func checksum(prefix string, b []byte) []byte {
	sum := sha256.Sum256(append([]byte(prefix), b...))
	return sum[:checksumSize]
}
