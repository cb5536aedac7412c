package transport

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/peer"

	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// Measure times up to count consecutive round trips to a peer on the gossip connection, connecting
// first if necessary. A call counts only if the previous one used the same connection, so no sample
// includes a handshake, even if the connection is replaced. Measure may return both samples and an
// error.
func (p *Pool) Measure(ctx context.Context, id pki.ID, addresses []string, count int) (rtts []time.Duration, err error) {
	conn, err := p.Conn(id, addresses)
	if err != nil {
		return nil, err
	}
	previousConn := p.warm(id, conn)
	var echo uint64
	// The limit on calls allows for pings that do not count because the connection changed.
	for calls := 0; len(rtts) < count && calls < 2*count+1; calls++ {
		rtt, usedConn, nextEcho, err := timed(ctx, conn, echo)
		if err != nil {
			return rtts, fmt.Errorf("measure RTT to node %s: %w", id, err)
		}
		if usedConn == previousConn {
			rtts = append(rtts, rtt)
		}
		previousConn, echo = usedConn, nextEcho
	}
	p.warmed(id, conn, previousConn)
	return rtts, nil
}

// timed times one ping. connID identifies the connection by its addresses, which are unique while it is open. echo is
// the number from the previous response, which lets the peer time this node, and number is the one to echo next.
func timed(ctx context.Context, conn *grpc.ClientConn, echo uint64) (rtt time.Duration, connID string, number uint64, err error) {
	var remotePeer peer.Peer
	client := gossippb.NewGossipClient(conn)
	began := startStopwatch()
	resp, err := client.Ping(ctx, &gossippb.PingRequest{Echo: echo}, grpc.Peer(&remotePeer))
	rtt = elapsedSince(began)
	if err == nil && remotePeer.LocalAddr != nil && remotePeer.Addr != nil {
		connID = remotePeer.LocalAddr.String() + " " + remotePeer.Addr.String()
	}
	return rtt, connID, resp.GetNumber(), err
}

// warm returns the identifier of the connection that the last measurement used, or "" if it is
// down.
func (p *Pool) warm(id pki.ID, conn *grpc.ClientConn) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.peers[id]
	if peer == nil || peer.conns[forGossip].conn != conn || conn.GetState() != connectivity.Ready {
		return ""
	}
	return peer.conns[forGossip].warm
}

// warmed stores the identifier of the connection that a measurement has just used, unless conn has been replaced.
func (p *Pool) warmed(id pki.ID, conn *grpc.ClientConn, connID string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if peer := p.peers[id]; peer != nil && peer.conns[forGossip].conn == conn {
		peer.conns[forGossip].warm = connID
	}
}

// Note stores a peer's RTT estimate, for reporting with its connections.
func (p *Pool) Note(id pki.ID, e latency.Estimate) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if peer := p.peers[id]; peer != nil {
		peer.latency = e
	}
}
