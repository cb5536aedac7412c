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
	"sync"
	"sync/atomic"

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
	verifiedRecords cache[*view.MemberRecord] // by key
	chains          cache[pki.Chain]          // by hash, as the links
	links           cache[struct{}]           // chain prefixes
	opened          cache[pki.Broadcast]      // by the hash of the envelope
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
	return &Gate{genesis: genesis, network: genesis.Network()}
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
	if c, ok := g.chains.get(hash); ok {
		return c, nil
	}
	prefixes := links{cache: &g.links}
	c, err := pki.VerifyChainKnowing(b, g.genesis, &prefixes)
	if prefixes.unknown { // count only the chains that needed a signature check
		g.counts.chains.Add(1)
	}
	if err == nil {
		g.chains.put(hash, c)
	}
	return c, err
}

// Recall marks a chain as verified in an earlier run, given its pki.Chain.Hash, so that its
// signatures are not checked again. The hash must come from storage that only this node writes. A
// zero hash is ignored.
func (g *Gate) Recall(chain [sha256.Size]byte) {
	if chain != [sha256.Size]byte{} {
		g.links.put(chain, struct{}{})
	}
}

// links gives the verification of one chain access to the cache of chain prefixes.
type links struct {
	*cache[struct{}]
	unknown bool // some prefix was not cached
}

// Known implements pki.Links.
func (l *links) Known(prefix [sha256.Size]byte) bool {
	_, ok := l.get(prefix)
	l.unknown = l.unknown || !ok
	return ok
}

// Verified implements pki.Links.
func (l *links) Verified(prefix [sha256.Size]byte) { l.put(prefix, struct{}{}) }

// cache keeps the values of the last maxCached keys that were added.
type cache[V any] struct {
	mu     sync.Mutex
	values map[[sha256.Size]byte]V
	order  [maxCached][sha256.Size]byte // ring of keys; once it is full, next is the oldest
	next   int
}

func (m *cache[V]) get(key [sha256.Size]byte) (V, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	v, ok := m.values[key]
	return v, ok
}

// put stores v under key. In a full cache, a new key displaces the oldest. Replacing a value does
// not make its key younger.
func (m *cache[V]) put(key [sha256.Size]byte, v V) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, known := m.values[key]; known {
		m.values[key] = v
		return
	}
	if m.values == nil {
		m.values = make(map[[sha256.Size]byte]V)
	}
	if len(m.values) == maxCached {
		delete(m.values, m.order[m.next])
	}
	m.values[key] = v
	m.order[m.next] = key
	m.next = (m.next + 1) % maxCached
}
