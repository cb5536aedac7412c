package upstream

import (
	"sync/atomic"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/balancer/pickfirst"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/resolver"

	"github.com/g2g-net/g2g/pki"
)

// A link is the connection to one peer, for as long as it is needed. It runs gRPC's pick_first over
// the peer's addresses and holds a lease on a slot in the node's pool. It is also the ClientConn
// that pick_first sees.
//
// A call may fail over if its stream was refused or never written. gRPC knows when that is so, and using its own
// connections avoids guessing.
type link struct {
	balancer.ClientConn
	branch    *branch
	peer      pki.ID
	lease     Lease
	pickFirst balancer.Balancer

	node     SourceNode
	accepted atomic.Pointer[string] // the credentials of a call that succeeded; nil after a failure

	running atomic.Int64
	used    atomic.Int64 // Unix nanoseconds at the last call's end
}

// newLink returns a link for the branch. The link holds the lease, and does not connect before dial is called.
func newLink(b *branch, lease Lease) *link {
	l := &link{ClientConn: b.policy.cc, branch: b, peer: b.peer.ID, lease: lease, node: b.policy.source}
	l.used.Store(time.Now().UnixNano())
	l.pickFirst = balancer.Get(pickfirst.Name).Build(l, b.policy.options)
	return l
}

// UpdateState records the state that pick_first reports. It runs with pick_first's lock held, so it
// must not call into any link.
func (l *link) UpdateState(s balancer.State) {
	p := l.branch.policy
	p.mu.Lock()
	defer p.mu.Unlock()
	if l.branch.link != l { // the branch has closed this link
		return
	}
	l.lease.Note(s.ConnectivityState)
	l.branch.setState(s)
	p.publish()
	p.reconcileAsyncLocked()
}

// dial passes the current addresses to pick_first, which reports any error through its state.
func (l *link) dial(endpoints []resolver.Endpoint) {
	_ = l.pickFirst.UpdateClientConnState(balancer.ClientConnState{ResolverState: resolver.State{Endpoints: endpoints}})
}

// begin records the start of a call.
func (l *link) begin() {
	l.running.Add(1)
	l.lease.Begin()
}

// present adds the node's credentials to a call and returns them, unless the peer has accepted them
// already. Sending them every time would make a small call several percent slower.
func (l *link) present(r *balancer.PickResult) []byte {
	key, value := l.node.Credentials()
	if len(value) == 0 {
		return nil
	}
	if accepted := l.accepted.Load(); accepted != nil && *accepted == string(value) {
		return nil
	}
	r.Metadata = metadata.Join(r.Metadata, metadata.Pairs(key, string(value)))
	return value
}

// end records the result of a call that carried the given credentials, if any.
func (l *link) end(now time.Time, info balancer.DoneInfo, presented []byte) {
	// After any error, the peer may lack the credentials, so the next call presents them again.
	if info.Err != nil {
		l.accepted.Store(nil)
	} else if presented != nil && info.BytesReceived {
		l.accepted.Store(new(string(presented)))
	}
	// If gRPC discards a pick because the connection has just closed, it reports neither bytes nor an error.
	attempted := info.BytesSent || info.Err != nil
	l.lease.End(info.Err, attempted)
	l.used.Store(now.UnixNano())
	l.running.Add(-1)
}

// idle reports whether the link has been unused for idleTimeout.
func (l *link) idle(now time.Time) bool {
	return l.running.Load() == 0 && now.Sub(time.Unix(0, l.used.Load())) >= idleTimeout
}

// close shuts the link down and releases its lease. Calls in flight still finish.
func (l *link) close() {
	l.pickFirst.Close()
	l.lease.Note(connectivity.Shutdown)
	l.lease.Return()
}
