package proxy

import (
	"context"
	"maps"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/pki"
)

var errNotContinued = status.Errorf(codes.Aborted, "the caller has not continued the paused connection within %s", inflight.PauseLimit)

// pausedBackends holds the provider's ends of the paused tunnels. The limits on calls bound it, because each counts as one.
type pausedBackends struct {
	mu     sync.Mutex
	parked map[pausedKey]*parkedBackend
}

// A pausedKey binds a parked socket to its caller and its route. A token alone gives nobody access.
type pausedKey struct {
	caller           pki.ID
	service, address string
	token            string
}

type parkedBackend struct {
	socket    *socket // its call stands for the pause
	caller    pki.Member
	expiry    *time.Timer
	ended     context.Context //nolint:containedctx // ends with the pause
	markEnded context.CancelFunc
}

// tokenOf returns the token of an inbound tunnel, or "" if its caller cannot pause.
func tokenOf(ctx context.Context) string {
	tokens := metadata.ValueFromIncomingContext(ctx, inflight.Pause)
	if len(tokens) != 1 || len(tokens[0]) != tokenSize {
		return ""
	}
	return tokens[0]
}

func pausedKeyOf(rt *route, caller pki.ID, token string) pausedKey {
	return pausedKey{caller: caller, service: rt.Service, address: rt.Address, token: token}
}

// park keeps a socket until its tunnel continues, its caller loses access, or PauseLimit has passed.
func (p *pausedBackends) park(rt *route, caller pki.Member, s *socket) {
	key := pausedKeyOf(rt, caller.ID, s.token)
	parked := &parkedBackend{socket: s, caller: caller}
	parked.ended, parked.markEnded = context.WithCancel(context.Background())
	reset := func() {
		if p.remove(key, parked) {
			parked.end(errNotContinued) // unless the tracker has a reason of its own
			s.close()
		}
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.parked[key] != nil { // the caller has used its token twice
		s.close()
		return
	}
	if p.parked == nil {
		p.parked = map[pausedKey]*parkedBackend{}
	}
	p.parked[key] = parked
	parked.expiry = time.AfterFunc(inflight.PauseLimit, reset)
	s.call = rt.rule.Park(caller, reset)
	s.chargeSpool()
	if program, ok := s.conn.(*pipe); ok {
		s.call.WatchDelivery(program.ended)
	}
}

// remove reports whether parked was still there. The caller then owns it, and must end it.
func (p *pausedBackends) remove(key pausedKey, parked *parkedBackend) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if parked == nil || p.parked[key] != parked {
		return false
	}
	delete(p.parked, key)
	return true
}

func (p *pausedBackends) find(key pausedKey) *parkedBackend {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.parked[key]
}

// end ends the pause, and leaves the socket open.
func (b *parkedBackend) end(err error) {
	b.expiry.Stop()
	b.markEnded()
	b.socket.call.Keep(0)
	_ = b.socket.call.End(err)
}

// checkContinues returns why a call that asks to continue a tunnel must not reach its rule. The rule would count a refusal as
// a failure, and exempts such a call from a drain.
func (r *Routes) checkContinues(isWholeConn bool) error {
	switch {
	case isWholeConn:
		return status.Error(codes.InvalidArgument, "a whole gRPC connection cannot pause")
	case r.config.Calls.Pausing(inflight.Server).Err() != nil: // the next program continues it
		return status.Error(codes.Unavailable, "the provider is restarting")
	}
	return nil
}

// takePaused answers a call that continues a tunnel, and returns the parked socket once the caller has confirmed that.
func (r *Routes) takePaused(rt *route, in grpc.ServerStream, call *inflight.Call, caller pki.ID, abort func(*status.Status)) (*socket, error) {
	key := pausedKeyOf(rt, caller, tokenOf(in.Context()))
	gone := status.Newf(codes.Aborted, "route %s: the paused connection is gone", rt.Service)
	parked := r.paused.find(key)
	if parked == nil {
		return nil, gone.Err()
	}

	// A caller that never confirms must not outlast the pause.
	stop := context.AfterFunc(parked.ended, func() { abort(gone) })
	err := rt.openTunnel(in, call, true)
	if err == nil {
		err = receiveMark(in, key.token)
	}
	if !stop() {
		return nil, gone.Err()
	}
	if err != nil {
		return nil, err
	}
	if !r.paused.remove(key, parked) {
		return nil, gone.Err()
	}

	parked.end(nil)
	parked.socket.unpause()
	parked.socket.settle(sockets.Continued)
	return parked.socket, nil
}

// HandOverBackends keeps the provider's ends of the paused tunnels for the next program.
func (r *Routes) HandOverBackends(set *sockets.Handover) {
	r.paused.mu.Lock()
	all := maps.Clone(r.paused.parked)
	r.paused.mu.Unlock()

	for key, parked := range all {
		if !r.paused.remove(key, parked) {
			continue
		}
		end := pausedEnd{Service: key.service, Address: key.address, Caller: parked.caller.Chain.Bytes()}
		err := parked.socket.handOver(set, sockets.KindBackend, end)
		parked.end(err)
		if err != nil {
			parked.socket.close()
		}
	}
}

// InheritBackends parks the sockets that the previous program has handed over, if their routes are unchanged.
func (r *Routes) InheritBackends(set *sockets.Handover, genesis pki.Genesis) {
	set.TakeConns(sockets.KindBackend, func(in sockets.Inherited) bool {
		s, end, ok := inheritSocket(in, r.config.Spools)
		if !ok || !r.parkInherited(s, end, genesis) {
			s.close()
			return false
		}
		return true
	})
}

// parkInherited reports false if no route takes the socket.
func (r *Routes) parkInherited(s *socket, end pausedEnd, genesis pki.Genesis) bool {
	rt := (*r.table.Load())[end.Service]
	if rt == nil || !rt.TCP() || rt.Address != end.Address {
		return false
	}
	chain, err := pki.VerifyChain(end.Caller, genesis)
	if err != nil {
		return false
	}
	r.paused.park(rt, pki.Member{ID: chain.Subject().ID(), Chain: chain}, s)
	return true
}

// Withdraw asks the callers of all routes to prefer other providers from now on, but refuses none of them. It must not run
// concurrently with [Routes.Apply].
func (r *Routes) Withdraw() {
	r.withdrawn = true
	table := *r.table.Load()
	r.announceDrains(table, table)
}
