package proxy

import (
	"context"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// Again is for a program's connection to the peers that serve a service: a call that its peer has not seen goes to the next one.
// The balancer does not pick the same one, since the call has failed there.
func Again(providers Providers) []grpc.DialOption {
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(providers.unaryAgain), grpc.WithChainStreamInterceptor(providers.streamAgain)}
}

// Providers returns how many peers serve a target.
type Providers func(target string) int

func (providers Providers) unaryAgain(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	var tried tries
	for {
		var seen reach
		err := invoke(seen.watch(ctx), method, req, reply, cc, opts...)
		if !seen.refused(err) || !tried.more(&seen, providers(cc.Target())) || ctx.Err() != nil {
			return err
		}
	}
}

func (providers Providers) streamAgain(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s := &stream{open: func() (grpc.ClientStream, *reach, error) {
		seen := new(reach)
		now, err := open(seen.watch(ctx), desc, cc, method, opts...)
		return now, seen, err
	}}
	s.providers = func() int { return providers(cc.Target()) }
	var err error
	s.now, s.seen, err = s.open()
	if err != nil {
		return nil, err
	}
	return s, nil
}

// A stream is a program's call that begins again at the next peer while no peer has seen it. Only the first message is kept for that: a call that has
// sent more stays where it is.
type stream struct {
	open      func() (grpc.ClientStream, *reach, error)
	providers func() int

	mu     sync.Mutex // held while something is sent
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

// again begins the call again if failed was refused. The lock is held.
func (s *stream) again(failed grpc.ClientStream) bool {
	if s.now != failed {
		return true // it has begun again already
	}
	if s.sent > 1 || !s.seen.unsent.Load() || !s.tried.more(s.seen, s.providers()) {
		return false
	}
	next, seen, err := s.open()
	if err != nil {
		return false
	}
	s.now, s.seen = next, seen
	if s.sent > 0 {
		_ = next.SendMsg(s.first) // what is received tells why it failed
	}
	if s.closed {
		_ = next.CloseSend()
	}
	return true
}

// SendMsg sends a message, and all again where the peer has refused the call.
func (s *stream) SendMsg(m any) error {
	s.mu.Lock()
	if s.sent++; s.sent > 1 { // the call stays where it is, and what is received must not wait until the peer takes this message
		now := s.now
		s.first = nil
		s.mu.Unlock()
		return now.SendMsg(m)
	}
	defer s.mu.Unlock()
	s.first = m
	err := s.now.SendMsg(m)
	if errors.Is(err, io.EOF) && s.again(s.now) {
		return nil
	}
	if err != nil {
		s.sent = 2 // the program may send no more: what another peer got would be cut short
	}
	return err
}

// CloseSend says that the program has sent its last.
func (s *stream) CloseSend() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	return s.now.CloseSend()
}

// RecvMsg receives from the peer that takes the call.
func (s *stream) RecvMsg(m any) error {
	for {
		now := s.current()
		err := now.RecvMsg(m)
		if err == nil || errors.Is(err, io.EOF) || !s.repeated(now) {
			return err
		}
	}
}

func (s *stream) repeated(failed grpc.ClientStream) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.again(failed)
}

// Header waits for the peer that takes the call.
func (s *stream) Header() (metadata.MD, error) {
	for {
		now := s.current()
		header, err := now.Header()
		if header != nil || !s.repeated(now) {
			return header, err
		}
	}
}

// Trailer is of the peer that ended the call.
func (s *stream) Trailer() metadata.MD { return s.current().Trailer() }

// Context is of the try that is under way.
func (s *stream) Context() context.Context { return s.current().Context() }
