package transport

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/stats"

	"github.com/g2g-net/g2g/node/internal/inflight"
)

// sentCalls tracks the open calls of an outbound connection. It is safe for concurrent use.
type sentCalls struct {
	mu          sync.Mutex
	open        int
	last        time.Time            // when the latest began
	restartable map[*sentCall]func() // those that can be asked to restart; see inflight.Attempt.Restart
}

func (s *sentCalls) begin(call *sentCall) {
	a := inflight.AttemptFrom(call)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open++
	s.last = time.Now()
	if a == nil || a.Restart == nil {
		return
	}
	if s.restartable == nil {
		s.restartable = map[*sentCall]func(){}
	}
	s.restartable[call] = a.Restart
}

func (s *sentCalls) end(call *sentCall) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open--
	delete(s.restartable, call)
}

// state reports whether there are open calls, and when the latest call began.
func (s *sentCalls) state() (busy bool, last time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open > 0, s.last
}

func (s *sentCalls) busy() bool { return s.count() > 0 }

func (s *sentCalls) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open
}

// restart asks each restartable call, once, to start over. A call that has had a response ignores the request.
func (s *sentCalls) restart() {
	s.mu.Lock()
	calls := s.restartable
	s.restartable = nil
	s.mu.Unlock()
	for _, restart := range calls {
		restart()
	}
}

// A sentCall is the context of one attempt of a call.
type sentCall struct {
	context.Context
	on *sentCalls // nil until the call is sent
}

type sentCallKey struct{}

func (c *sentCall) Value(key any) any {
	if key == (sentCallKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// A callCounter is the stats handler that records each call in the sentCalls of its connection.
type callCounter struct{ registry *Registry }

func (callCounter) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context {
	return &sentCall{Context: ctx}
}

func (h callCounter) HandleRPC(ctx context.Context, event stats.RPCStats) {
	switch event := event.(type) {
	case *stats.OutHeader: // the first event at which the call's connection is known
		call, ok := ctx.Value(sentCallKey{}).(*sentCall)
		if c, err := h.registry.find(ctx); ok && err == nil {
			call.on = &c.sent
			c.sent.begin(call)
		}
	case *stats.InHeader:
		if stated := event.Header[inflight.Hold]; len(stated) > 0 {
			h.noteHold(ctx, stated[0])
		}
	case *stats.End:
		if call, ok := ctx.Value(sentCallKey{}).(*sentCall); ok && call.on != nil {
			call.on.end(call)
		}
	}
}

// noteHold gives the connection of a call the hold that the provider has stated, if the call has asked for it.
func (h callCounter) noteHold(ctx context.Context, stated string) {
	if a := inflight.AttemptFrom(ctx); a == nil || !a.Holdable {
		return
	}

	// sentCall.on may not be set yet, because gRPC can report a response's header before that of its request.
	if c, err := h.registry.find(ctx); err == nil && c.resumable != nil {
		c.resumable.hold.Store(int64(inflight.ParseHold(stated)))
	}
}

func (callCounter) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

func (callCounter) HandleConn(context.Context, stats.ConnStats) {}
