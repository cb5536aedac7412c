package proxy

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/pki"
)

// connectionKey is the request header of a tunnel that carries a whole gRPC connection.
const connectionKey = reservedPrefix + "connection"

// clientPreface ends with an empty SETTINGS frame, for which a server may wait (RFC 9113, section 3.4).
const clientPreface = http2.ClientPreface + "\x00\x00\x00\x04\x00\x00\x00\x00\x00"

const backendClosed = "the connection to the backend has ended"

// connection passes a whole gRPC connection of a member to a backend connection of its own.
func (r *Routes) connection(rt *route, in grpc.ServerStream, call *inflight.Call, caller pki.Member) error {
	ctx := in.Context()
	call.Multiplex()
	conn, settings, err := rt.handshake(ctx)
	if err != nil {
		return r.unreachable(rt, in, err)
	}

	s := newSocket(conn)
	defer s.close()
	defer context.AfterFunc(ctx, s.close)()

	out := filteredStream{messageStream: in}
	out.filter = newResponseFilter(out.write, func(e inflight.Event) {
		e.Begins = false // the request has begun the call
		call.Record(e)
		if e.Ends && e.Code == codes.OK {
			rt.served.Add(1)
		}
	})

	requests := &requestFilter{
		responses: out.filter, service: rt.Service, application: rt.application(), authority: rt.backend.authority(),
		identity: []hpack.HeaderField{field(PeerID, caller.ID.String()), field(PeerMode, caller.Mode().String())},
		judge: func() (pki.Roles, *status.Status) {
			call.Observe(true, codes.OK)
			return call.Judge()
		},
	}

	s.call = call
	s.deliver = requests.start(func(data net.Buffers) error {
		_ = s.write(data) // after a failed write, the client must still get what the backend has sent
		return nil
	})
	out.end = func(code http2.ErrCode, reason string) {
		s.close() // first, so that no further call reaches the backend
		out.filter.end(requests.passed.Load(), code, reason)
	}

	requests.claim = call.NewHeaderClaim()
	defer requests.claim.Release()
	out.filter.claim = call.NewHeaderClaim()
	defer out.filter.claim.Release()

	if err := out.filter.pass(net.Buffers{settings}); err != nil { // also sends the response headers
		return err
	}

	rt.whole.Store(out.filter, conn.RemoteAddr())
	defer rt.whole.Delete(out.filter)
	call.SetDismiss(func() { go out.filter.goAway() })
	if rt.draining.Load() { // since the call was admitted
		rt.dismissConnections()
	}
	defer context.AfterFunc(rt.active, out.filter.goAway)()

	return spliceFiltered(s, in, out, requests)
}

// spliceFiltered copies a whole connection between a member's stream and the backend's socket, until it has ended with a
// final GOAWAY.
func spliceFiltered(s *socket, in grpc.ServerStream, out filteredStream, requests *requestFilter) error {
	// A goroutine copies the requests, while this one copies the responses.
	received := make(chan error, 1)
	go func() {
		err := s.receive(in, inflight.Request)
		received <- err
		if err == nil { // a half-close, which the backend may still answer
			time.AfterFunc(lastRead, s.close)
		} else {
			s.close()
		}
	}()

	err := s.send(out)
	if isRejection(err) {
		out.end(http2.ErrCodeInternal, describeRejectedResponse(err))
		return err
	}

	// Wait for the request side only if the response side ended cleanly.
	if err == nil || len(received) > 0 {
		if requestErr := <-received; isRejection(requestErr) {
			out.end(requests.violation, status.Convert(requestErr).Message())
			return requestErr
		}
	}
	out.end(http2.ErrCodeNo, backendClosed)
	return nil // HTTP/2 itself detects a truncation
}

// describeRejectedResponse returns the reason for the client when the response filter has failed with err.
func describeRejectedResponse(err error) string {
	if errors.Is(err, errFrames) {
		return "the backend does not send valid gRPC"
	}
	return status.Convert(err).Message()
}

// handshake connects to the backend, sends the client preface, and returns the connection and the backend's SETTINGS
// frame. Waiting for that frame lets the caller try another provider if the backend is stopping or hung.
func (r *route) handshake(ctx context.Context) (net.Conn, []byte, error) {
	if err := cmp.Or(r.active.Err(), r.admit(ctx)); err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, r.connectTimeout(ctx))
	defer cancel()
	return r.greet(ctx)
}

// greet is like handshake, but connects whatever the state of the route, and waits until ctx ends.
func (r *route) greet(ctx context.Context) (net.Conn, []byte, error) {
	conn, err := r.backend.dial(ctx, r.Address)
	if err != nil {
		return nil, nil, err
	}
	var settings bytes.Buffer
	stopTimeout := context.AfterFunc(ctx, func() { _ = conn.Close() })
	framer := http2.NewFramer(nil, io.TeeReader(conn, &settings))
	framer.SetMaxReadFrameSize(maxFrame)
	_, _ = io.WriteString(conn, clientPreface) // the read reports any error
	if f, err := framer.ReadFrame(); !stopTimeout() || err != nil || f.Header().Type != http2.FrameSettings {
		_ = conn.Close()
		return nil, nil, errors.New("the backend did not answer with HTTP/2 settings")
	}
	return conn, settings.Bytes(), nil
}

// dismissConnections asks the clients of whole gRPC connections to move to another provider. It does not block.
func (r *route) dismissConnections() {
	r.dismissConnectionsTo(func(net.Addr) bool { return true })
}

// dismissConnectionsTo is like dismissConnections for those whose backend address matches.
func (r *route) dismissConnectionsTo(matches func(remote net.Addr) bool) {
	for responses, value := range r.whole.Range {
		remote, _ := value.(net.Addr)
		if matches(remote) {
			r.whole.Delete(responses)
			go responses.(*filter).goAway()
		}
	}
}

// A filteredStream sends a backend's bytes through a filter.
type filteredStream struct {
	messageStream
	filter *filter
	end    func(code http2.ErrCode, reason string) // closes the backend's connection and sends the final GOAWAY
}

// SendMsg passes the backend's bytes to the filter. An empty message means that the backend has closed, so the final
// GOAWAY is sent before it.
func (s filteredStream) SendMsg(m any) error {
	if data := m.(*frame).data; len(data) > 0 {
		return s.filter.pass(net.Buffers{data[0].ReadOnlyData()}) // a socket sends one buffer per message
	}
	s.end(http2.ErrCodeNo, backendClosed)
	return s.messageStream.SendMsg(m) // a half-close
}

// write sends the filter's output, which is one buffer, in messages of at most chunkSize.
func (s filteredStream) write(data net.Buffers) error {
	for chunk := range slices.Chunk(data[0], chunkSize) {
		f := frame{data: mem.BufferSlice{mem.Copy(chunk, mem.DefaultBufferPool())}}
		err := s.messageStream.SendMsg(&f)
		f.free()
		if err != nil {
			return err
		}
	}
	return nil
}
