package proxy

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/call/inflight"
	"github.com/g2g-net/g2g/node/internal/call/memberaddr"
	"github.com/g2g-net/g2g/pki"
)

// tunnel connects a member's stream to the backend. The response headers signal to the caller that
// the backend is connected.
func (r *Routes) tunnel(rt *route, in grpc.ServerStream, call *inflight.Call, caller pki.Member, abort func(*status.Status)) error {
	ctx := in.Context()
	dialing, cancel := context.WithTimeout(ctx, rt.connectTimeout(ctx))
	// A slow connection starts the health checks, even while this caller keeps waiting.
	slow := time.AfterFunc(failoverTime, func() { rt.noteDial(ctx, errConnectTimeout) })
	conn, err := rt.connect(dialing, caller, call.MemberAddress)
	slow.Stop()
	cancel()
	if err != nil {
		rt.noteDial(ctx, err)
		return r.unreachable(rt, in, err)
	}
	rt.served.Add(1)

	s := newSocket(conn)
	s.call = call
	defer s.close()
	defer context.AfterFunc(ctx, s.close)()

	var sent atomic.Bool       // all of the program's data has been passed to gRPC
	program, _ := conn.(*pipe) // nil unless the backend is a Listener in this process
	if program != nil {
		undelivered := func() bool { return program.ended() && !sent.Load() }
		call.WatchDelivery(undelivered)
		defer endWhenIdle(ctx, rt.listener.stopping, program, undelivered, func() { abort(inflight.ProviderStopping) })()
	}

	if rt.ProxyProtocol {
		p, _ := peer.FromContext(ctx)
		if _, err := conn.Write(proxyHeader(p.Addr, p.LocalAddr, caller, call.Roles)); err != nil {
			return r.unreachable(rt, in, err)
		}
	}

	if err := in.SendHeader(call.OfferHold(ctx, time.Duration(rt.hold.Load()))); err != nil {
		return err
	}
	call.Connected()
	out := newResponseStream(in)

	// A goroutine copies the caller's data to the backend, while this one copies the backend's data to the caller.
	received := make(chan error, 1)
	go func() {
		err := s.receive(in, inflight.Request)
		received <- err
		if err == nil {
			_ = in.RecvMsg(new(frame)) // returns when the client is gone, or when this handler has returned
		}
		if !isSocketError(err) {
			s.close()
		} else if errors.Is(s.discard(in), errUnread) {
			out.reset(abort)
		}
	}()

	err = s.send(out)
	if err == nil {
		if program != nil {
			call.InTransit(program.taken)
			sent.Store(true)
		}
		err = <-received
	}

	if err != nil && ctx.Err() != nil { // the caller has left, which is no error of the backend
		return status.FromContextError(ctx.Err()).Err()
	}
	if err != nil {
		out.flush() // a status behind queued data would leave a client that only writes blocked forever
		return status.Errorf(codes.Aborted, "route %s: the connection was reset", rt.Service)
	}

	s.close() // the backend need not wait for a caller that is asleep
	call.HoldUntilConfirmed(ctx, out.flush)
	return nil
}

// connect opens a connection to the route's listener or backend. For source, see [route.dialFrom].
func (r *route) connect(ctx context.Context, caller pki.Member, source netip.Addr) (net.Conn, error) {
	if r.listener != nil {
		return r.listener.connect(ctx, caller)
	}
	return r.dialFrom(ctx, source)
}

// dialFrom connects to the backend from a member address, or with the node's dialer if source is zero.
func (r *route) dialFrom(ctx context.Context, source netip.Addr) (net.Conn, error) {
	dial := r.backend.dial
	if source.IsValid() {
		dial = dialNoting(memberaddr.Dialer(source), "", r.reached.Store)
	}
	return dial(ctx, r.Address)
}

// The PROXY protocol, version 2: https://www.haproxy.org/download/2.9/doc/proxy-protocol.txt.
const (
	proxySignature         = "\r\n\r\n\x00\r\nQUIT\n"
	proxyLocal, proxyRelay = 0x20, 0x21 // version and command
	proxyTCP4, proxyTCP6   = 0x11, 0x21 // address family and transport
	tlvPeerID, tlvPeerMode = 0xE0, 0xE1
	tlvPeerRoles           = 0xE2
)

// localProxyHeader returns the header of a connection that the node makes for itself.
func localProxyHeader() []byte { return append([]byte(proxySignature), proxyLocal, 0, 0, 0) }

// proxyHeader returns the header for a caller whose node connected from source to target.
func proxyHeader(source, target net.Addr, caller pki.Member, roles pki.Roles) []byte {
	from, _ := netip.ParseAddrPort(source.String())
	to, _ := netip.ParseAddrPort(target.String())
	fromIP, toIP := from.Addr().As16(), to.Addr().As16()
	family, body := byte(proxyTCP6), append(fromIP[:], toIP[:]...)
	if from.Addr().Unmap().Is4() && to.Addr().Unmap().Is4() {
		family, body = proxyTCP4, append(fromIP[12:], toIP[12:]...)
	}
	body = binary.BigEndian.AppendUint16(body, from.Port())
	body = binary.BigEndian.AppendUint16(body, to.Port())
	body = appendSized(append(body, tlvPeerID), []byte(caller.ID.String()))
	body = appendSized(append(body, tlvPeerMode), []byte(caller.Mode().String()))
	if !roles.IsZero() {
		body = appendSized(append(body, tlvPeerRoles), []byte(roles.String()))
	}
	return appendSized(append([]byte(proxySignature), proxyRelay, family), body)
}

// appendSized appends the length of value in two bytes, and then value.
func appendSized(b, value []byte) []byte {
	return append(binary.BigEndian.AppendUint16(b, uint16(len(value))), value...) //nolint:gosec // at most 3 KiB
}
