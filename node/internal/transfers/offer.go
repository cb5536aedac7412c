package transfers

import "errors"

// ItemFrame is the overhead of an item in a message, in bytes.
const ItemFrame = 4

// ErrNotReplicating refuses an [Offer] to a member that takes no part in the replication of samples, or is stopping.
var ErrNotReplicating = errors.New("the member does not replicate samples")

// An Offer asks a member which samples it holds, or asks it to keep some that have too few copies. See "Offer" in
// docs/internals/protocol.md.
type Offer struct {
	Ranges  []uint64 // the number and the hash of each range of keys
	Samples []uint64 // key prefixes
	Items   [][]byte // samples to keep, and the manifests and column names of their origins
	Absent  []uint64 // the ID prefixes of the members that may have stopped

	Leaving    bool // the sender is stopping
	LastResort bool // Items are last copies, for which no member has found space without dropping second ones
}

// IsProbe reports whether the offer has neither questions nor items, like the first one of a census.
func (o Offer) IsProbe() bool { return len(o.Ranges)+len(o.Samples)+len(o.Items) == 0 }

// Size returns about how many bytes the offer takes in a message.
func (o Offer) Size() int {
	size := 8 * (len(o.Ranges) + len(o.Samples) + len(o.Absent))
	for _, item := range o.Items {
		size += len(item) + ItemFrame
	}
	return size
}

// A Receipt answers an [Offer].
type Receipt struct {
	Held     []bool // for each of Ranges and then of Samples
	Accepted bool   // the member has stored all Items, except for samples that were deleted
	Scarce   bool   // the member drops samples that have only one witness

	ManifestHash, SampleHash uint64
}
