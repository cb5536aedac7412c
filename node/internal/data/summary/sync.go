package summary

import "slices"

// A Sync is the verdict on whether a peer holds the same data as this node. Its values appear in
// the admin API.
type Sync string

// The values of [Sync].
const (
	Same      Sync = "same"
	Different Sync = "different"
	Off       Sync = "off" // the node does not replicate
	Unknown   Sync = "unknown"
)

// Content is what a node has reported about its data.
type Content struct {
	Hash    uint64 // 0 for none
	Count   uint64
	Counted bool // whether Count is known
}

// Compare returns the verdict on two nodes' data. Only hashes prove that it is the same, because
// different data can have the same count and the same data signature. They also take precedence over
// the counts, which are published later.
func Compare(own, peer Content) Sync {
	bothHashed := own.Hash != 0 && peer.Hash != 0
	bothCounted := own.Counted && peer.Counted
	switch {
	case bothHashed && own.Hash == peer.Hash:
		return Same
	case bothHashed, bothCounted && own.Count != peer.Count:
		return Different
	}
	return Unknown
}

// Overall combines the verdicts on all active peers. It is Same only if a peer confirms this
// node's data, and no peer that replicates may lack any of it.
func Overall(active []Sync) Sync {
	switch {
	case slices.Contains(active, Different):
		return Different
	case slices.Contains(active, Same) && !slices.Contains(active, Unknown):
		return Same
	}
	return Unknown
}
