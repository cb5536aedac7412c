package transport

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/lists"
)

// Programs is the method name under which Traffic counts all application methods.
const Programs = "programs"

// Traffic holds cumulative counts of a node's traffic since it started. They never decrease.
type Traffic struct {
	Methods   []MethodTraffic // in the order of Table, followed by applications' unary calls
	Dialled   uint64          // outbound handshakes started
	Accepted  uint64          // inbound handshakes started
	Failed    uint64          // handshakes that failed, in either direction
	Resumed   uint64          // times that a connection has continued on a new socket, in either direction
	Handshake Flow            // socket traffic during handshakes
	Socket    Flow            // socket traffic after handshakes
}

// MethodTraffic holds the outbound (Asked) and inbound (Answered) calls of one gRPC method.
type MethodTraffic struct {
	Method          string // full name, or Programs
	Asked, Answered Calls
}

// Calls counts calls and their message bytes, excluding gRPC, HTTP/2 and TLS overhead.
type Calls struct{ Count, Sent, Received uint64 }

// Flow counts socket reads and writes, in bytes and in system calls that transferred data.
type Flow struct{ Read, Written, Reads, Writes uint64 }

// traffic holds the live counters. The atomic additions are negligible next to the calls that they
// count.
type traffic struct {
	methods   map[string]*methodTraffic // never modified after creation
	dialled   atomic.Uint64
	accepted  atomic.Uint64
	failed    atomic.Uint64
	resumed   atomic.Uint64
	handshake flow
	socket    flow
}

type methodTraffic struct{ asked, answered calls }

type calls struct{ count, sent, received atomic.Uint64 }

type flow struct{ read, written, reads, writes atomic.Uint64 }

func newTraffic() *traffic {
	t := &traffic{methods: map[string]*methodTraffic{Programs: {}}}
	for _, rule := range Table() {
		t.methods[rule.Method] = &methodTraffic{}
	}
	return t
}

// method returns the counters of one of g2g's own methods, or the shared counters of all other methods.
func (t *traffic) method(name string) *methodTraffic {
	if m := t.methods[name]; m != nil {
		return m
	}
	return t.methods[Programs]
}

// Traffic returns the current counts.
func (r *Registry) Traffic() Traffic {
	t := r.traffic
	out := Traffic{
		Dialled: t.dialled.Load(), Accepted: t.accepted.Load(), Failed: t.failed.Load(), Resumed: t.resumed.Load(),
		Handshake: t.handshake.load(), Socket: t.socket.load(),
	}
	for _, name := range append(lists.Map(Table(), func(r Rule) string { return r.Method }), Programs) {
		m := t.methods[name]
		out.Methods = append(out.Methods, MethodTraffic{Method: name, Asked: m.asked.load(), Answered: m.answered.load()})
	}
	return out
}

func (c *calls) load() Calls {
	return Calls{Count: c.count.Load(), Sent: c.sent.Load(), Received: c.received.Load()}
}

func (f *flow) load() Flow {
	return Flow{Read: f.read.Load(), Written: f.written.Load(), Reads: f.reads.Load(), Writes: f.writes.Load()}
}

// asked is a client interceptor that counts outbound calls.
func (t *traffic) asked(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	c := &t.method(method).asked
	c.count.Add(1)
	c.sent.Add(sizeOf(req))
	err := invoke(ctx, method, req, reply, cc, opts...)
	if err == nil {
		c.received.Add(sizeOf(reply))
	}
	return err
}

// answered is a server interceptor that counts inbound calls, including refused ones.
func (t *traffic) answered(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	c := &t.method(info.FullMethod).answered
	c.count.Add(1)
	c.received.Add(sizeOf(req))
	reply, err := handle(ctx, req)
	if err == nil {
		c.sent.Add(sizeOf(reply))
	}
	return reply, err
}

// sizeOf returns the encoded size of a protobuf message, and 0 for any other value.
func sizeOf(message any) uint64 {
	if m, ok := message.(proto.Message); ok {
		return uint64(proto.Size(m)) //nolint:gosec // a size
	}
	return 0
}

// counted is a raw connection, below TLS, that counts its bytes.
type counted struct {
	raw
	traffic *traffic
	flow    atomic.Pointer[flow] // switched after the handshake
	open    *connection
}

// count counts the start of a handshake in direction, which is t.dialled or t.accepted. It returns a wrapper of c's raw
// connection that counts its bytes.
func (t *traffic) count(c *connection, direction *atomic.Uint64) *counted {
	direction.Add(1)
	wrapper := &counted{raw: c.raw, open: c, traffic: t}
	wrapper.flow.Store(&t.handshake)
	return wrapper
}

// endHandshake counts all further bytes as socket traffic.
func (c *counted) endHandshake() { c.flow.Store(&c.traffic.socket) }

// Read counts the bytes and records the activity on the connection. After an abort, it returns the abort's reason in
// place of the socket's error.
func (c *counted) Read(b []byte) (int, error) {
	n, err := c.raw.Read(b)
	if n > 0 {
		now := time.Now().UnixNano()
		if c.open.stale(now) {
			return 0, c.failStale()
		}

		flow := c.flow.Load()
		flow.reads.Add(1)
		flow.read.Add(uint64(n))
		c.open.lastRead.Store(now)
		if c.open.programs || c.open.calls().busy() {
			c.open.lastData.Store(now)
		}
		if c.open.load != nil {
			c.open.silent.Store(0)
		}
	}
	if err == nil {
		return n, nil
	}

	c.open.noteFailure(err, true)
	if reason := c.open.aborted.Load(); reason != nil {
		err = *reason
	}
	return n, err
}

func (c *counted) Write(b []byte) (int, error) {
	if c.open.isCarrier && c.open.stale(time.Now().UnixNano()) {
		return 0, c.failStale()
	}

	n, err := c.raw.Write(b)
	if n > 0 {
		flow := c.flow.Load()
		flow.writes.Add(1)
		flow.written.Add(uint64(n))
		if load := c.open.calls().load; load != nil {
			load.Written(n)
			c.open.silent.Store(0)
		}
	}
	if err != nil {
		c.open.noteFailure(err, false)
	}
	return n, err
}

// failStale discards a stale carrier, and returns the error for its reads and writes.
func (c *counted) failStale() error {
	c.open.noteFailure(errStale, true)
	c.open.dropUnsent()
	c.open.end()
	return errStale
}
