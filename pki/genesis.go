package pki

import (
	"crypto/sha256"
	"fmt"
	"io"
	"time"
)

// MaxName is the maximum length of a node or network name. See [CheckName].
const MaxName = 63

const genesisVersion = 1

// A Genesis is the signed record that creates a network. Its hash is the network ID, and the
// founder key that signed it is the root of every admission chain.
type Genesis struct {
	Founder   Key
	CreatedAt int64 // Unix seconds on the founder's clock; informational only
	Name      string
	nonce     [16]byte
	envelope  Envelope
}

// Found creates the genesis record for a new network and signs it with the founder key.
func Found(random io.Reader, founder *Identity, name string, now time.Time) (Genesis, error) {
	if err := CheckName(name); err != nil {
		return Genesis{}, fmt.Errorf("create network: %w", err)
	}
	g := Genesis{Founder: founder.Key(), CreatedAt: now.Unix(), Name: name}
	if _, err := io.ReadFull(random, g.nonce[:]); err != nil {
		return Genesis{}, fmt.Errorf("create network: %w", err)
	}
	var w writer
	w.u8(genesisVersion)
	w.raw(g.Founder[:])
	w.time(g.CreatedAt)
	w.raw(g.nonce[:])
	w.short([]byte(name))
	var err error
	// The network ID is a hash of this payload, so the record is signed for the zero network ID.
	if g.envelope, err = founder.Sign(DomainGenesis, NetworkID{}, w); err != nil {
		return Genesis{}, fmt.Errorf("create network: %w", err)
	}
	return g, nil
}

// ParseGenesis parses a record encoded by [Genesis.Bytes] and verifies its signature.
func ParseGenesis(b []byte) (Genesis, error) {
	e, err := ParseEnvelope(b)
	if err != nil {
		return Genesis{}, fmt.Errorf("parse genesis: %w", err)
	}
	// A genesis record is signed for the zero network ID, because the real ID derives from it.
	if err := e.Verify(DomainGenesis, NetworkID{}); err != nil {
		return Genesis{}, fmt.Errorf("parse genesis: %w", err)
	}
	r := reader{b: e.Payload}
	r.version(genesisVersion)
	g := Genesis{Founder: r.key(), CreatedAt: r.time(), envelope: e}
	copy(g.nonce[:], r.raw(len(g.nonce)))
	g.Name = string(r.short())
	if err := r.done(); err != nil {
		return Genesis{}, fmt.Errorf("parse genesis: %w", err)
	}
	if g.Founder != e.Key {
		return Genesis{}, fmt.Errorf("parse genesis: %w: not signed by the founder key", ErrSignature)
	}
	if err := CheckName(g.Name); err != nil {
		return Genesis{}, fmt.Errorf("parse genesis: %w", err)
	}
	return g, nil
}

// Network returns the ID of the network that g defines.
func (g Genesis) Network() NetworkID {
	return sha256.Sum256(append([]byte("g2g/network-id/v1"), g.envelope.Payload...))
}

// Bytes returns the binary encoding of the record, including its signature.
func (g Genesis) Bytes() []byte { return g.envelope.AppendBinary(nil) }

// IsZero reports whether g is the zero value, which represents no network.
func (g Genesis) IsZero() bool { return g.Founder.IsZero() }

// CheckName returns an error unless name is a valid node or network name. A name consists of 1 to
// [MaxName] lowercase ASCII letters, digits, hyphens and dots.
func CheckName(name string) error {
	if name == "" || len(name) > MaxName {
		return fmt.Errorf("name %.80q: must be 1 to %d characters long", name, MaxName)
	}
	for _, c := range []byte(name) {
		if (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' && c != '.' {
			return fmt.Errorf("name %q: must contain only lowercase letters, digits, hyphens and dots", name)
		}
	}
	return nil
}
