// Package wire converts between protobuf messages and validated Go values.
//
// All network input is untrusted until this package has checked its counts, lengths, addresses,
// signatures and admission chains. An error rejects the whole message, and no partial value is
// returned. The only check left to another package is a heartbeat's hash chain link, which package
// view verifies because it holds the previous link. See docs/reference/limits.md for the limits.
//
// The package does no I/O and makes no protocol decisions. Those belong to packages transport and
// gossip.
package wire

import (
	"crypto/sha256"
	"sync/atomic"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	// ProtocolVersion is the only protocol version that this node supports.
	ProtocolVersion = 1
	// MaxMessage limits an encoded gossip or registration message, in bytes. The limits on a
	// message's content keep it below this.
	MaxMessage = 64 << 10

	maxCached = 1024 // entries in each verification cache
)

// A cacheKey is a public key or a SHA-256 hash.
type cacheKey = [sha256.Size]byte

// A Gate validates the messages of one network. It is safe for concurrent use.
//
//  1. Everything in its caches was verified here or in an earlier run (see Recall), and is matched
//     by all the bytes that the verification read. A cache hit never changes the outcome.
//  2. It caches the newest member record of at most maxCached nodes, and as many chains, chain
//     prefixes and broadcasts, dropping the oldest. A node that keeps restarting thus takes one entry.
//  3. Checks that depend on the clock are never cached.
type Gate struct {
	genesis         pki.Genesis
	network         pki.NetworkID
	verifiedRecords *base.Cache[cacheKey, *view.MemberRecord] // by key
	chains          *base.Cache[cacheKey, pki.Chain]          // by hash, as the links
	links           *base.Cache[cacheKey, struct{}]           // chain prefixes
	opened          *base.Cache[cacheKey, pki.Broadcast]      // by the hash of the envelope
	counts          struct{ verifiedRecords, chains, known atomic.Uint64 }
}

// Counts holds the number of verified member records and chains, and of cache hits.
type Counts struct{ MemberRecords, Chains, Known uint64 }

// Counts returns the current counts.
func (g *Gate) Counts() Counts {
	return Counts{MemberRecords: g.counts.verifiedRecords.Load(), Chains: g.counts.chains.Load(), Known: g.counts.known.Load()}
}

// NewGate returns a gate for a network. The genesis record must have been verified.
func NewGate(genesis pki.Genesis) *Gate {
	return &Gate{
		genesis:         genesis,
		network:         genesis.Network(),
		verifiedRecords: base.NewCache[cacheKey, *view.MemberRecord](maxCached),
		chains:          base.NewCache[cacheKey, pki.Chain](maxCached),
		links:           base.NewCache[cacheKey, struct{}](maxCached),
		opened:          base.NewCache[cacheKey, pki.Broadcast](maxCached),
	}
}

// VerifyChain is [pki.VerifyChain] with a cache for the gate's own network.
func (g *Gate) VerifyChain(b []byte, genesis pki.Genesis) (pki.Chain, error) {
	if genesis.Network() != g.network {
		return pki.VerifyChain(b, genesis)
	}
	return g.chain(b)
}

// chain verifies an encoded admission chain in the gate's network. It skips the signatures of chains
// and chain prefixes that are cached.
func (g *Gate) chain(b []byte) (pki.Chain, error) {
	hash := sha256.Sum256(b)
	if c, ok := g.chains.Get(hash); ok {
		return c, nil
	}
	prefixes := links{Cache: g.links}
	c, err := pki.VerifyChainKnowing(b, g.genesis, &prefixes)
	if prefixes.unknown { // count only the chains that needed a signature check
		g.counts.chains.Add(1)
	}
	if err == nil {
		g.chains.Put(hash, c)
	}
	return c, err
}

// Recall marks a chain as verified in an earlier run, given its pki.Chain.Hash, so that its
// signatures are not checked again. The hash must come from storage that only this node writes. A
// zero hash is ignored.
func (g *Gate) Recall(chain [sha256.Size]byte) {
	if chain != [sha256.Size]byte{} {
		g.links.Put(chain, struct{}{})
	}
}

// links gives the verification of one chain access to the cache of chain prefixes.
type links struct {
	*base.Cache[cacheKey, struct{}]
	unknown bool // some prefix was not cached
}

// Known implements pki.Links.
func (l *links) Known(prefix [sha256.Size]byte) bool {
	_, ok := l.Get(prefix)
	l.unknown = l.unknown || !ok
	return ok
}

// Verified implements pki.Links.
func (l *links) Verified(prefix [sha256.Size]byte) { l.Put(prefix, struct{}{}) }
