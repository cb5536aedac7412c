package transport

import (
	"context"
	"net"

	"github.com/g2g-net/g2g/node/internal/inflight"
)

// AnnounceRestart tells the providers that this node calls that their tunnels must pause. It does not block.
func (r *Registry) AnnounceRestart() { r.restart.AnnounceRestart() }

// PeerRestarts returns a context that ends when the provider of an outbound stream announces its restart. It returns nil
// if the stream has no open connection to a peer.
func (r *Registry) PeerRestarts(stream context.Context) context.Context {
	open, err := r.find(stream)
	if err != nil {
		return nil
	}
	return open.peerRestarts
}

// withRestartNotices sends and receives the notices of restarts on the outbound connection of programs with the entry open.
// No stream exists yet, so nothing reads the entry meanwhile.
func (r *Registry) withRestartNotices(conn net.Conn, open *connection) net.Conn {
	ctx, restarts := context.WithCancel(context.Background())
	open.peerRestarts = ctx
	return inflight.WatchRestart(r.restart.WrapClient(conn), false, restarts)
}
