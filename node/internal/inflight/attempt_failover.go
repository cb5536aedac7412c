package inflight

import (
	"context"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Failover returns dial options that make a call fail over to the next provider if its peer did not
// process it.
func Failover(providers ProviderCount) []grpc.DialOption {
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(providers.unaryFailover), grpc.WithChainStreamInterceptor(providers.streamFailover)}
}

// ProviderCount returns how many peers serve a target.
type ProviderCount func(target string) int

// unaryFailover repeats a unary call on the next provider for as long as peers refuse it and another is left.
func (providers ProviderCount) unaryFailover(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	var tried Refusals
	var refusal error // of the latest peer
	for {
		a := &Attempt{Refused: tried, Waits: WaitsForReady(opts)}
		err := invoke(WithAttempt(ctx, a), method, req, reply, cc, opts...)
		noPeerLeft := status.Code(err) == codes.Unavailable && !a.Handed()
		if noPeerLeft && status.Code(refusal) == codes.Unavailable {
			return refusal // it has the reason
		}
		refusal = err
		if !a.wasRefused(err) || !tried.Add(a, providers(cc.Target())) || ctx.Err() != nil {
			return err
		}
	}
}

// streamFailover opens a stream that restarts on the next provider if its peer refuses it.
func (providers ProviderCount) streamFailover(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s := &stream{open: func(tried Refusals) (grpc.ClientStream, *Attempt, error) {
		a := &Attempt{Refused: tried, Waits: WaitsForReady(opts), Stream: desc.ClientStreams || desc.ServerStreams}
		opened, err := open(WithAttempt(ctx, a), desc, cc, method, opts...)
		return opened, a, err
	}}
	s.providers = func() int { return providers(cc.Target()) }
	var err error
	s.active, s.attempt, err = s.open(nil)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// A stream is a client stream that restarts on the next provider as long as no peer has processed
// it. It keeps only the first message, so it cannot restart after sending a second.
type stream struct {
	open      func(Refusals) (grpc.ClientStream, *Attempt, error)
	providers func() int

	mu      sync.Mutex        // held while sending
	active  grpc.ClientStream // of the latest attempt
	attempt *Attempt
	tried   Refusals
	first   any  // the first message, kept for a restart
	sent    int  // messages
	closed  bool // CloseSend was called
}

func (s *stream) current() grpc.ClientStream {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.active
}

// Unwrap lets package grpcx resize the window of the attempt that a peer has accepted.
func (s *stream) Unwrap() grpc.ClientStream { return s.current() }

// restartLocked is called after an operation on the stream failed. It restarts the call on another provider if the
// peer refused it, and reports whether a newer stream has replaced the failed one. The caller holds s.mu.
func (s *stream) restartLocked(failed grpc.ClientStream) bool {
	if s.active != failed {
		return true // already restarted
	}
	if s.sent > 1 || !s.attempt.Unsent() || !s.tried.Add(s.attempt, s.providers()) {
		return false
	}
	next, a, err := s.open(s.tried)
	if err != nil {
		return false
	}
	s.active, s.attempt = next, a
	if s.sent > 0 {
		_ = next.SendMsg(s.first) // RecvMsg reports any error
	}
	if s.closed {
		_ = next.CloseSend()
	}
	return true
}

// SendMsg sends a message, and restarts the call if the peer has refused it.
func (s *stream) SendMsg(m any) error {
	s.mu.Lock()
	s.sent++
	if s.sent > 1 { // no restart is possible now; unlock so that RecvMsg does not wait for this send
		active := s.active
		s.first = nil
		s.mu.Unlock()
		return active.SendMsg(m)
	}
	defer s.mu.Unlock()
	s.first = m
	err := s.active.SendMsg(m)
	if errors.Is(err, io.EOF) && s.restartLocked(s.active) {
		return nil
	}
	if err != nil {
		s.sent = 2 // prevent a restart, which would give the next peer an incomplete call
	}
	return err
}

// CloseSend half-closes the stream.
func (s *stream) CloseSend() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	return s.active.CloseSend()
}

// RecvMsg receives from the peer that accepts the call.
func (s *stream) RecvMsg(m any) error {
	for {
		active := s.current()
		err := active.RecvMsg(m)
		if err == nil || errors.Is(err, io.EOF) || !s.restart(active) {
			return err
		}
	}
}

func (s *stream) restart(failed grpc.ClientStream) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.restartLocked(failed)
}

// Header waits for the headers of the peer that accepts the call.
func (s *stream) Header() (metadata.MD, error) {
	for {
		active := s.current()
		header, err := active.Header()
		// A stream that has ended without headers may have been refused.
		if header != nil || !s.restart(active) {
			return header, err
		}
	}
}

// Trailer returns the trailers of the peer that ended the call.
func (s *stream) Trailer() metadata.MD { return s.current().Trailer() }

// Context returns the context of the current attempt.
func (s *stream) Context() context.Context { return s.current().Context() }
