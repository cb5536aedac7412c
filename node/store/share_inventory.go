package store

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// An origin that was restored from a backup, or has lost its samples.db, still lists the lost samples in its manifest,
// and cannot even know of them. That it runs is therefore no evidence that it holds a sample. A full store instead asks
// it for its inventory, the serial numbers of the samples that it really holds as its own.

// An inventory is a set of serial numbers, as of one manifest of their origin.
type inventory struct {
	of      records.ManifestHeader
	serials records.SerialSet
	samples int // the size of serials, up to MaxCapacity
}

// inventories holds those of the running origins. Together, they have at most maxCachedRuns runs.
type inventories struct {
	byOrigin map[pki.ID]inventory
	runs     int
}

// set replaces an origin's inventory. One that does not fit is stored as empty, so its samples are not dropped.
func (all *inventories) set(origin pki.ID, inv inventory) {
	if all.byOrigin == nil {
		all.byOrigin = map[pki.ID]inventory{}
	}
	all.runs -= len(all.byOrigin[origin].serials)
	if all.runs+len(inv.serials) > maxCachedRuns {
		inv.serials = nil
	}
	for _, run := range inv.serials {
		inv.samples = min(inv.samples+int(min(run.To-run.From, MaxCapacity)), MaxCapacity)
	}
	all.runs += len(inv.serials)
	all.byOrigin[origin] = inv
}

func (all *inventories) remove(origin pki.ID) {
	all.runs -= len(all.byOrigin[origin].serials)
	delete(all.byOrigin, origin)
}

// InventoryPulls returns a pull for each running origin whose current inventory is unknown, as they all are to a store
// that is not full. Its first request asks for the inventory, and is possible during a load.
func (s *Samples) InventoryPulls(now time.Time) (pulls []*Pull, err error) {
	err = s.inspect("list origins", now, func(t *sampleTx) error {
		for id, m := range s.share.running {
			p := &Pull{Peer: id, Confirms: m.Confirms, phase: phaseInventory}
			t.updateCoverage(p)
			if t.lacksInventory(p) {
				pulls = append(pulls, p)
			}
		}
		return nil
	})
	return pulls, err
}

// needsInventory reports whether the store should ask a pull's peer for its inventory. The pull's coverage must be
// current.
func (t *sampleTx) needsInventory(p *Pull) bool { return t.full() && t.lacksInventory(p) }

func (t *sampleTx) lacksInventory(p *Pull) bool {
	sh, current := &t.s.share, p.coverage.manifest
	if !p.Confirms || !sh.runs(p.Peer) || !p.coverage.peerIsOrigin() {
		return false
	}
	return sh.inventories.byOrigin[p.Peer].of != current
}

// acceptInventory records the inventory of a pull's peer. The pull's coverage must be current.
func (t *sampleTx) acceptInventory(p *Pull, serials records.SerialSet) {
	sh := &t.s.share
	if sh.runs(p.Peer) {
		sh.inventories.set(p.Peer, inventory{of: p.coverage.manifest, serials: serials})
		sh.reconsiderAll()
		t.toMove = 0
	}
}

// ownInventory returns the item that holds this node's inventory, or nil if it is empty. An inventory that is too
// fragmented omits its shortest runs.
func (t *sampleTx) ownInventory() ([]byte, error) {
	own, err := t.manifest(t.index.Owner)
	if err != nil {
		return nil, err
	}

	// The node's own samples change only together with its manifest.
	cached := &t.s.share.ownInventory
	if cached.of != own.ManifestHeader {
		*cached = inventory{of: own.ManifestHeader, serials: records.SerialSetOf(t.ownSerials()).Shrink(records.MaxSerialSet)}
	}
	if len(cached.serials) == 0 {
		return nil, nil
	}
	return append([]byte{itemInventory}, cached.serials.Encode()...), nil
}

// ownSerials returns the serial numbers of the committed samples that were loaded here. Samples that a peer has sent
// back to this node do not count, because it may drop them again.
func (t *sampleTx) ownSerials() (serials []uint64) {
	c := t.bucket(bucketLabels).Cursor()
	for k, v := c.First(); k != nil; k, v = c.Next() {
		t.s.steps.Add(1)
		l, _ := parseLabel(v)
		if l.origin == t.index.Owner && (!t.s.loading || t.holds(k)) && !t.isReceived(k) {
			serials = append(serials, l.serial)
		}
	}
	return serials
}
