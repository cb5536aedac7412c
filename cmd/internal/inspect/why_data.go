package inspect

import "github.com/g2g-net/g2g/cmd/internal/api"

// whyDataSync explains the verdict on whether a peer holds the same data as this node.
func whyDataSync(p api.Snapshot, peer api.PeerView) string {
	switch {
	case peer.DataSync == api.SyncSame:
		return "the peer's data has the same hash as this node's"
	case peer.DataSync == api.SyncDifferent:
		return "the peer's data has another hash or count than this node's"
	case peer.DataSync == api.SyncOff:
		return "the peer does not replicate"
	case peer.Mode == api.ModeClient:
		return "client-mode peers do not replicate"
	case peer.State != api.StateAlive:
		return "only peers that are alive are compared"
	case !peer.Active:
		return "only active peers are compared; compare the hash in g2g data stat on both nodes"
	case p.Self.Status.Data.Hash == "":
		return "this node has no data hash to compare"
	}
	return "the peer has not reported a data hash"
}
