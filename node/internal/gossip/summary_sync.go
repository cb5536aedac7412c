package gossip

import "slices"

// A Sync is the verdict on whether a peer holds the same data as this node. Its values appear in
// the admin API.
type Sync string

// The values of [Sync].
const (
	SyncSame      Sync = "same"
	SyncDifferent Sync = "different"
	SyncOff       Sync = "off" // the node does not replicate
	SyncUnknown   Sync = "unknown"
)

// DataContent is what a node has reported about its data.
type DataContent struct {
	Hash    uint64 // 0 for none
	Count   uint64
	Counted bool // whether Count is known
}

// CompareData returns the verdict on two nodes' data. Only hashes prove that it is the same, because
// different data can have the same count and the same data signature. They also take precedence over
// the counts, which are published later.
func CompareData(own, peer DataContent) Sync {
	bothHashed := own.Hash != 0 && peer.Hash != 0
	bothCounted := own.Counted && peer.Counted
	switch {
	case bothHashed && own.Hash == peer.Hash:
		return SyncSame
	case bothHashed, bothCounted && own.Count != peer.Count:
		return SyncDifferent
	}
	return SyncUnknown
}

// OverallSync combines the verdicts on all active peers. It is SyncSame only if a peer confirms this
// node's data, and no peer that replicates may lack any of it.
func OverallSync(active []Sync) Sync {
	switch {
	case slices.Contains(active, SyncDifferent):
		return SyncDifferent
	case slices.Contains(active, SyncSame) && !slices.Contains(active, SyncUnknown):
		return SyncSame
	}
	return SyncUnknown
}
