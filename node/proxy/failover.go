package proxy

import (
	"context"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/g2g-net/g2g/node/internal/inflight"
)

// Again returns dial options that make a call fail over to the next provider if its peer did not
// process it.
func Again(providers Providers) []grpc.DialOption {
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(providers.unaryFailover), grpc.WithChainStreamInterceptor(providers.streamFailover)}
}

// Providers returns how many peers serve a target.
type Providers func(target string) int

func (providers Providers) unaryFailover(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	var tried tries
	for {
		seen := reach{Attempt: inflight.Attempt{Refused: tried, Waits: inflight.WaitsForReady(opts)}}
		err := invoke(seen.watch(ctx), method, req, reply, cc, opts...)
		if !seen.refused(err) || !tried.more(&seen, providers(cc.Target())) || ctx.Err() != nil {
			return err
		}
	}
}

func (providers Providers) streamFailover(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s := &stream{open: func(tried tries) (grpc.ClientStream, *reach, error) {
		seen := &reach{Attempt: inflight.Attempt{Refused: tried, Waits: inflight.WaitsForReady(opts), Stream: desc.ClientStreams || desc.ServerStreams}}
		now, err := open(seen.watch(ctx), desc, cc, method, opts...)
		return now, seen, err
	}}
	s.providers = func() int { return providers(cc.Target()) }
	var err error
	s.now, s.seen, err = s.open(nil)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// A stream is a client stream that restarts on the next provider as long as no peer has processed
// it. It keeps only the first message, so it cannot restart after sending a second.
type stream struct {
	open      func(tries) (grpc.ClientStream, *reach, error)
	providers func() int

	mu     sync.Mutex // held while sending
	now    grpc.ClientStream
	seen   *reach
	tried  tries
	first  any
	sent   int
	closed bool
}

func (s *stream) current() grpc.ClientStream {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.now
}

// restartLocked restarts the call if the stream failed was refused, and reports whether there is a
// newer stream. The caller holds s.mu.
func (s *stream) restartLocked(failed grpc.ClientStream) bool {
	if s.now != failed {
		return true // already restarted
	}
	if s.sent > 1 || !s.seen.unsent.Load() || !s.tried.more(s.seen, s.providers()) {
		return false
	}
	next, seen, err := s.open(s.tried)
	if err != nil {
		return false
	}
	s.now, s.seen = next, seen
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
		now := s.now
		s.first = nil
		s.mu.Unlock()
		return now.SendMsg(m)
	}
	defer s.mu.Unlock()
	s.first = m
	err := s.now.SendMsg(m)
	if errors.Is(err, io.EOF) && s.restartLocked(s.now) {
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
	return s.now.CloseSend()
}

// RecvMsg receives from the peer that accepts the call.
func (s *stream) RecvMsg(m any) error {
	for {
		now := s.current()
		err := now.RecvMsg(m)
		if err == nil || errors.Is(err, io.EOF) || !s.restart(now) {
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
		now := s.current()
		header, err := now.Header()
		if header != nil || !s.restart(now) {
			return header, err
		}
	}
}

// Trailer returns the trailers of the peer that ended the call.
func (s *stream) Trailer() metadata.MD { return s.current().Trailer() }

// Context returns the context of the current attempt.
func (s *stream) Context() context.Context { return s.current().Context() }
