package core

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/pki"
)

// Items is the interface through which a node replicates an application's data. The node chooses
// the peer, the time and the size of each transfer, and the application chooses its content. The
// methods are called concurrently and must return when their context is done.
type Items interface {
	// Have describes the local data so that the peer from can avoid sending it again. The
	// application defines the format. The result may be empty and must not exceed 4 KiB.
	Have(ctx context.Context, from pki.ID) ([]byte, error)

	// Offer returns the items to send to a peer whose Have method returned have. The items must fit
	// in room bytes, counting 4 extra bytes per item, and must not be modified afterward.
	Offer(ctx context.Context, to pki.ID, have []byte, room int) ([][]byte, error)

	// Accept stores the items that a peer offered and returns how many were new. An error rejects
	// the whole batch, and the node stops requesting data from that peer for an hour.
	Accept(ctx context.Context, from pki.ID, items [][]byte) (fresh int, err error)

	// Accepted reports that a peer accepted the items that Offer returned. An application that
	// moves items instead of copying them must keep them at least until this call.
	Accepted(to pki.ID, items [][]byte)
}

// A SignatureStatus is a node's data signature, with its origin and age.
type SignatureStatus struct {
	signature.Signature               // embeds Dimension, Mean, Histogram and Count
	ID                  pki.ID        // the node that published the data signature
	Name                string        // that node's name
	Sequence            uint64        // sequence number of that node's latest heartbeat
	Age                 time.Duration // age of that heartbeat
	Published           bool          // false if no data signature is known
	Divergence          float64       // divergence from the local data, from 0 to 1
	Comparable          bool          // whether Divergence is valid
}

// DataStat describes the samples that a node stores.
type DataStat struct {
	Count     int   // total number of samples
	Dimension int   // number of values per sample
	Bytes     int64 // total size of the values
	Received  int   // how many of the samples came from peers
}

// SampleState complements [DataStat] for the admin API.
type SampleState struct {
	Hash           uint64   // 0 if there is none
	Columns        []string // nil if the names are unknown
	SwappedColumns bool     // another origin has one of those names in another position
	OverCapacity   bool     // some samples may have no replica
}

// A LoadBatch is a part of the input of a load.
type LoadBatch struct {
	Samples [][]float32
	Columns []string // the names of the columns, which may only come with or after the first sample
	More    bool     // another batch follows
}

// Loaded is the result of loading samples.
type Loaded struct {
	Added      int      // number of new samples
	Duplicates int      // number of samples that were already present
	Stat       DataStat // totals after the load
	Removed    int      // number of samples that ReplaceData deleted
	Displaced  int      // number of other nodes' samples that were dropped because the store is full
}

// A DataOrigin is a node that loaded some of the stored samples.
type DataOrigin struct {
	ID    pki.ID // zero for samples that came from a g2g version that does not record origins
	Count int    // the number of its samples that this node stores
}
