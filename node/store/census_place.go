package store

import (
	"context"
	"errors"
	"slices"

	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/pki"
)

// offerBytes and offerSamples limit the samples that a census reads at once, after it has asked for them again. A member
// may be fetching the same samples meanwhile.
const (
	offerBytes   = 256 << 10
	offerSamples = 1000
)

// place gives each sample to the best member that accepts it, in offers with the flags of template. It returns the samples
// that none has accepted.
func (c *census) place(ctx context.Context, pending []uint64, template transfers.Offer) []uint64 {
	defer c.setMembers(c.members)
	c.refusing = map[pki.ID]bool{}

	for len(pending) > 0 && c.err == nil {
		pending = c.round(pending, func(prefix uint64) pki.ID { return c.candidate(prefix, 0) },
			func(member pki.ID, prefixes []uint64) []uint64 { return c.offer(ctx, member, prefixes, template) })

		asked := len(c.members)
		c.exclude(func(member pki.ID) bool { return c.refusing[member] })
		if len(c.members) == asked { // no member is left for the remaining samples
			break
		}
	}
	return pending
}

// offer sends samples to a member until it refuses one, and returns those that it may lack.
func (c *census) offer(ctx context.Context, member pki.ID, prefixes []uint64, o transfers.Offer) (remaining []uint64) {
	chunkSize := min(offerSamples, offerBytes/max(1, c.stat.Dimension*valueSize))
	described := map[pki.ID]bool{}
	for len(prefixes) > 0 {
		chunk := prefixes[:min(len(prefixes), chunkSize)]
		prefixes = prefixes[len(chunk):]
		lacking := c.askAboutSamples(ctx)(member, chunk)

		err := c.inspect(func(t *sampleTx) error {
			samples := t.readSamples(lacking)
			lacking = samples.prefixes
			o.Items = samples.items
			if c.receipt(member).ManifestHash != t.index.ManifestHash {
				o.Items = append(t.describe(samples.origins, described), samples.items...)
			}
			return nil
		})
		placed := 0
		if err == nil {
			// The samples are the last items.
			placed = max(0, len(lacking)-c.deliver(ctx, member, o))
		}
		c.found.addSamples(member, lacking[:placed])

		refused := placed < len(lacking)
		c.offerMu.Lock()
		c.placed += placed
		c.err = errors.Join(c.err, err)
		c.refusing[member] = refused
		c.offerMu.Unlock()
		if refused {
			return slices.Concat(lacking[placed:], prefixes)
		}
	}
	return nil
}

// deliver sends the items of an offer to a member in batches, until it refuses one. It returns how many items are left.
func (c *census) deliver(ctx context.Context, member pki.ID, o transfers.Offer) (left int) {
	items := o.Items
	for len(items) > 0 {
		o.Items = firstBatch(items, c.sender.BatchSize())
		r, _ := c.send(ctx, member, o)
		if !r.Accepted {
			break
		}
		items = items[len(o.Items):]
	}
	return len(items)
}

// firstBatch returns the leading items that fit in size bytes, and at least one.
func firstBatch(items [][]byte, size int) [][]byte {
	for i, item := range items {
		size -= len(item) + transfers.ItemFrame
		if size < 0 {
			return items[:max(1, i)]
		}
	}
	return items
}

// sampleItems holds some stored samples in the form in which they are sent.
type sampleItems struct {
	prefixes []uint64
	items    [][]byte // one for each prefix
	origins  map[pki.ID]bool
}

// readSamples returns the samples with the given key prefixes, except for those that are gone.
func (t *sampleTx) readSamples(prefixes []uint64) sampleItems {
	samples := sampleItems{origins: map[pki.ID]bool{}}
	for _, prefix := range prefixes {
		key, value := t.find(prefix)
		if key == nil {
			continue
		}

		e := entry{key: key, version: t.version(key) | 1, values: value[8:]} // samples have odd versions
		e.label, e.labeled = t.label(key)
		if e.labeled {
			samples.origins[e.label.origin] = true
		}
		samples.prefixes = append(samples.prefixes, prefix)
		samples.items = append(samples.items, e.encode())
	}
	return samples
}

// describe returns the manifests and column names of the origins that are not described yet, and adds them to those.
func (t *sampleTx) describe(origins, described map[pki.ID]bool) (items [][]byte) {
	for origin := range origins {
		if described[origin] {
			continue
		}
		described[origin] = true
		items = append(items, append([]byte{itemManifest}, t.bucket(bucketManifests).Get(origin[:])...))
		if names, ok := t.namesOf(origin); ok {
			items = append(items, names.item())
		}
	}
	return items
}
