package transport

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/stats"

	"github.com/g2g-net/g2g/node/internal/call/attempt"
)

// sentCalls tracks the open calls of an outbound connection. It is safe for concurrent use.
type sentCalls struct {
	mu          sync.Mutex
	open        int
	last        time.Time            // when the latest began
	restartable map[*sentCall]func() // those that can be asked to restart; see attempt.Attempt.Restart
}

func (s *sentCalls) begin(call *sentCall) {
	a := attempt.FromContext(call)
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

func (s *sentCalls) busy() bool {
	busy, _ := s.state()
	return busy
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
	switch event.(type) {
	case *stats.OutHeader: // the first event at which the call's connection is known
		call, ok := ctx.Value(sentCallKey{}).(*sentCall)
		if c, err := h.registry.find(ctx); ok && err == nil {
			call.on = &c.sent
			c.sent.begin(call)
		}
	case *stats.End:
		if call, ok := ctx.Value(sentCallKey{}).(*sentCall); ok && call.on != nil {
			call.on.end(call)
		}
	}
}

func (callCounter) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

func (callCounter) HandleConn(context.Context, stats.ConnStats) {}
