package transport

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/pki"
)

// This file recovers the gossip connection after a call has failed. A timeout can mean that the connection is
// dead, which only a new one cures, or that the path has become slow, where a new one takes three round trips
// that may never finish in time. The pool cannot tell, so it tries both: the gossip connection is replaced
// quickly, while a fallback gets all the time that it needs. Calls use whichever works first.

// Freshen makes the next gossip call to a peer use a connection that may work. Call it after a call has
// failed.
//   - An established connection may be dead without either end knowing, as after a partition. It is
//     replaced at most once per connectTimeout, and calls in flight finish on the old one.
//   - After a failed attempt, gRPC would fail all calls until its next attempt ends, so that
//     failure is discarded.
//   - A hanging dial is restarted, because a partition may have healed. A slow handshake continues,
//     because a busy machine can cause that.
func (p *Pool) Freshen(id pki.ID) {
	closeAll(p.freshen(id))
}

// freshen implements Freshen, and returns the connections that the caller must close after the pool's lock is released.
func (p *Pool) freshen(id pki.ID) (dropped []*grpc.ClientConn) {
	p.mu.Lock()
	defer p.mu.Unlock()

	peer, ok := p.peers[id]
	if !ok || p.closed {
		return nil
	}

	now := time.Now()
	for _, u := range []use{forPrograms, forPatient, forBulk} {
		l := peer.conns[u]
		dialHangs := u == forPatient && l.hangs(now, connectTimeout) // dials for the other uses time out by themselves
		if dialHangs || l.state() == connectivity.TransientFailure {
			l.update(peer.addresses, true)
		}
	}

	peer.useFallback(now)
	switch l := peer.conns[forGossip]; l.state() {
	case connectivity.TransientFailure:
		// A timeout suggests a slow path, on which only the fallback has enough time to connect.
		if l.dialTimedOut() || errors.Is(l.handshake.get(), ErrHandshakeTimeout) {
			dropped = p.dialFallback(now, id, peer)
		}
		dropped = append(dropped, l.take())
		_ = p.open(id, forGossip, peer) // the next call reports any failure
	case connectivity.Ready:
		if now.Sub(l.freshened) >= connectTimeout && !l.answersSlowly(now) && !p.irreplaceable(id, peer) {
			dropped = p.replaceGossip(now, id, peer)
		}
	case connectivity.Connecting:
		if l.hangs(now, hangTimeout+time.Duration(l.slowDial.Load())) {
			dropped = p.dialFallback(now, id, peer)
			l.update(peer.addresses, true)
		}
	case connectivity.Idle, connectivity.Shutdown: // the call will connect
	}
	return dropped
}

// replaceGossip opens a new gossip connection. The established one becomes the fallback if there is none.
func (p *Pool) replaceGossip(now time.Time, id pki.ID, peer *pooled) (dropped []*grpc.ClientConn) {
	dropped, free := peer.freeFallback(now)
	if free {
		peer.swapFallback()
		peer.conns[forFallback].keptUntil = now.Add(slowHandshakeTimeout)
		peer.conns[forFallback].doubted = now
		go retest(peer.conns[forFallback].conn)
		_ = p.open(id, forGossip, peer) // the next call reports any failure
	} else {
		peer.conns[forGossip].update(peer.addresses, true)
	}
	peer.conns[forGossip].freshened = now
	return dropped
}

// retest pings the peer on a fallback that gets no other calls, so that the connection can show that it works. The
// result is ignored, because the connection's callStats record an answer.
func retest(conn *grpc.ClientConn) {
	ctx, cancel := context.WithTimeout(context.Background(), patience.MaxResponseTime)
	defer cancel()
	_, _ = Ping(ctx, conn)
}

// dialFallback starts a dial that outlives the calls that wait for it, unless there is a fallback already.
func (p *Pool) dialFallback(now time.Time, id pki.ID, peer *pooled) (dropped []*grpc.ClientConn) {
	dropped, free := peer.freeFallback(now)
	if l := peer.conns[forFallback]; free && p.open(id, forFallback, peer) == nil {
		l.keptUntil = now.Add(slowHandshakeTimeout)
		l.conn.Connect()
	}
	return dropped
}

// freeFallback detaches a fallback that is no longer needed, and reports whether the fallback slot is free. The caller
// must close the dropped connection.
func (p *pooled) freeFallback(now time.Time) (dropped []*grpc.ClientConn, free bool) {
	l := p.conns[forFallback]
	if l.conn == nil {
		return nil, true
	}
	if l.neededAsFallback(now) {
		return nil, false
	}
	return []*grpc.ClientConn{l.take()}, true
}

// neededAsFallback reports whether a fallback may still prove to work, or has calls to finish.
func (l *peerConn) neededAsFallback(now time.Time) bool {
	return now.Before(l.keptUntil) || l.idle(now) == 0
}

// useFallback makes the fallback the gossip connection if only the fallback works.
func (p *pooled) useFallback(now time.Time) {
	fallback := p.conns[forFallback]
	// A fallback that is a former gossip connection must have answered a call since it came into doubt.
	if !fallback.established() || p.conns[forGossip].established() || fallback.lastAnswer().ended.Before(fallback.doubted) {
		return
	}
	p.swapFallback()
	fallback.freshened = now
}

// swapFallback exchanges the gossip connection and the fallback, and clears the state that only a fallback has.
func (p *pooled) swapFallback() {
	p.conns[forGossip], p.conns[forFallback] = p.conns[forFallback], p.conns[forGossip]
	for _, u := range []use{forGossip, forFallback} {
		p.conns[u].slowPath.Store(false)
		p.conns[u].keptUntil = time.Time{}
		p.conns[u].doubted = time.Time{}
	}
}

// answersSlowly reports whether the latest answered call was slow, and ended less than two such round trips ago. If so,
// the connection still works, and a call that timed out on it merely had too little time.
func (l *peerConn) answersSlowly(now time.Time) bool {
	last := l.lastAnswer()
	return last.took() >= hangTimeout && now.Sub(last.ended) < 2*last.took()
}

// lastAnswer returns the gossip call that began last among those that the peer has answered.
func (p *pooled) lastAnswer() answer {
	last, other := p.gossip[0].lastAnswer(), p.gossip[1].lastAnswer()
	if other.began.After(last.began) {
		return other
	}
	return last
}
