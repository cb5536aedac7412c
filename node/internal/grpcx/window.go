package grpcx

import (
	"cmp"
	"context"
	"encoding/binary"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
)

const (
	headerSize = 5        // of a gRPC message: a compression flag and a length
	pieceSize  = 32 << 10 // of a message that is passed on in pieces

	compressedFlag = 1 // the first byte of the header of a compressed message

	resizeEvery = 16 << 10             // bytes; small messages do not each pay for a decision
	readJitter  = 5 * time.Millisecond // added to the StreamRTT, for the scheduling delays at both ends

	// headroom is the ratio of a window to what was read in the last round trip. It lets the first burst
	// of a transfer open the default window fully.
	headroom = 8
)

// A WindowReader sits between gRPC's message parser and one HTTP/2 stream, and resizes that stream's window.
// Only [WindowReader.Unread] may be called concurrently with RecvMsg. The exported methods accept a nil WindowReader,
// and one that is not attached to a stream. A fixed window would be either too small for a distant transfer or too
// large for hundreds of slow readers.
type WindowReader struct {
	path     *path
	ctx      context.Context //nolint:containedctx // of the stream, whose end releases the reservations
	stream   messageReader
	attached atomic.Bool

	window          *inFlow // nil until it is first resized
	rtt             time.Duration
	recent          float64 // bytes read, decaying with the StreamRTT
	resized         time.Time
	readSinceResize int64 // bytes

	wholeLimit     int64 // see SplitAbove; 0 if messages are not split
	keepCompressed bool

	inMessage bool // see InMessage

	outbound bool  // it reads responses, which count toward the budget as a backlog once they are passed on
	previous int64 // size of the last message, if it was large and whole
	piece    Piece
	left     int // bytes of a split message that follow piece

	mu               sync.Mutex
	growth, messages int64 // reserved in the budget
	watched, ended   bool
}

// SplitAbove lets RecvMsg return an uncompressed message in pieces if it is larger than limit, or if the budget has no
// capacity for all of it. The caller must then check [WindowReader.Piece] after each RecvMsg, and enforce its own size limit.
//
// Waiting for memory instead would deadlock a client that reads its streams one after another, if the first had to
// wait for memory that the others hold.
func (r *WindowReader) SplitAbove(limit int) {
	if r != nil {
		r.wholeLimit = int64(limit)
	}
}

// KeepCompressed makes a WindowReader that splits messages return compressed ones as they arrived, in one or more pieces.
func (r *WindowReader) KeepCompressed() {
	if r != nil {
		r.keepCompressed = true
	}
}

// A Piece describes bytes of a message that must be sent with [Piece.Prepare]: a part of it, or its compressed form. The
// zero value stands for a whole message that is not compressed.
type Piece struct {
	Total      int // size of the message
	first      bool
	compressed bool
}

// Piece describes what the last RecvMsg returned.
func (r *WindowReader) Piece() Piece {
	if r == nil {
		return Piece{}
	}
	return r.piece
}

// InMessage reports whether the last RecvMsg had the header of a message. If RecvMsg failed nonetheless, its error is about
// that message, and is not the status that the other end has sent.
func (r *WindowReader) InMessage() bool { return r != nil && r.inMessage }

// Unread returns the bytes that have arrived but not been read, and whether it knows that number.
func (r *WindowReader) Unread() (n int64, known bool) {
	if r == nil || !r.attached.Load() {
		return 0, false
	}
	return r.inFlow().unread()
}

// inFlow returns the flow control state of the stream, or the zero inFlow if it must be left alone.
func (r *WindowReader) inFlow() *inFlow {
	if r.path.support.windows != nil {
		return new(inFlow)
	}
	return inFlowOf(r.stream)
}

// A hook has the methods that gRPC's parser calls.
type hook WindowReader

// ReadMessageHeader reads the header of the next message, or makes one up for the next piece.
func (h *hook) ReadMessageHeader(header []byte) error {
	r := (*WindowReader)(h)
	if r.left == 0 { // a new message begins
		if r.outbound && r.previous != 0 {
			// The previous response has been passed on, and now counts as backlog instead.
			r.previous = 0
			r.reserve(&r.messages, &r.path.budget.messages, 0)
		}

		err := r.stream.ReadMessageHeader(header)
		r.inMessage = err == nil
		if err != nil {
			return err
		}
		size := int64(binary.BigEndian.Uint32(header[1:]))
		r.piece = Piece{}
		if r.wholeLimit == 0 {
			return nil
		}

		r.piece.compressed = r.keepCompressed && header[0] == compressedFlag
		if r.piece.compressed {
			header[0] = 0 // so that gRPC does not decompress it
			r.piece.Total = int(min(size, math.MaxInt32))
			r.piece.first = true
		}

		if r.holdWhole(size, header[0] != 0) {
			return nil
		}
		r.piece.Total, r.left = int(size), int(size)
	}

	// Present the next piece to the parser as an uncompressed message of its own.
	n := min(r.left, pieceSize)
	r.piece.first = r.left == r.piece.Total
	r.left -= n
	header[0] = 0
	binary.BigEndian.PutUint32(header[1:], uint32(n)) //nolint:gosec // at most pieceSize
	return nil
}

// Read reads the n bytes of a message or piece.
func (h *hook) Read(n int) (mem.BufferSlice, error) {
	r := (*WindowReader)(h)
	r.readSinceResize += int64(headerSize + n)
	if r.readSinceResize >= resizeEvery {
		r.resize()
	}
	return r.stream.Read(n)
}

// holdWhole reports whether to read a message whole, and reserves the memory for that. The previous
// message counts too, because gRPC queues it while this one is read.
// A stream's last request counts until the next one or the end of the stream.
func (r *WindowReader) holdWhole(size int64, compressed bool) bool {
	b := r.path.budget
	reserved := size // zero for a message that is small or is split
	if size <= max(pieceSize, b.initial/4) {
		reserved = 0
	}
	// gRPC needs all of a message to decompress it, and rejects one beyond MaxInt32 itself.
	cannotSplit := compressed || size > math.MaxInt32
	overLimit := size > r.wholeLimit
	fits := reserved == 0 || b.Fits(r.previous+reserved-r.messages)
	whole := cannotSplit || (fits && !overLimit)
	if !whole {
		reserved = 0
	}
	r.reserve(&r.messages, &b.messages, r.previous+reserved)
	r.previous = reserved
	return whole
}

// resize moves the window toward what the recent rate of reading needs, within the budget.
func (r *WindowReader) resize() {
	initial := int64(r.path.budget.Initial(r.path.limit))
	now := time.Now()
	if initial == int64(r.path.limit) { // the window cannot grow
		return
	}
	if r.window == nil {
		r.window = r.inFlow()
		if r.path.rtt != nil {
			r.rtt = r.path.rtt(r.ctx)
		}
	}
	// The count decays over one StreamRTT plus jitter, so it approximates the bandwidth-delay product.
	r.recent = r.recent*math.Exp(-float64(now.Sub(r.resized))/float64(r.rtt+readJitter)) + float64(r.readSinceResize)
	r.resized = now
	r.readSinceResize = 0
	wantedGrowth := max(0, min(int64(headroom*r.recent), int64(r.path.limit))-initial)
	if change := min(wantedGrowth, r.path.budget.growthFor(r.growth, r.rtt)) - r.growth; change != 0 {
		r.reserve(&r.growth, &r.path.budget.growth, r.growth+r.window.resize(change))
	}
}

// reserve sets the stream's reservation own to n, and applies the difference to the budget's total. The first
// reservation arranges for release to run when the stream ends.
func (r *WindowReader) reserve(own *int64, total *atomic.Int64, n int64) {
	if n == *own {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ended {
		total.Add(n - *own)
	}
	*own = n
	if !r.watched {
		r.watched = true
		context.AfterFunc(r.ctx, r.release)
	}
}

// release returns the stream's reservations to the budget. Later ones no longer count toward it.
func (r *WindowReader) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = true
	r.path.budget.growth.Add(-r.growth)
	r.path.budget.messages.Add(-r.messages)
}

// A stream starts with a small window. The window grows while its receiver keeps up with a distant
// sender, as long as the [Budget] has memory left, and it shrinks again when the receiver slows down.
// Nothing here blocks or ends a stream: a sender that has used up its window simply waits. The other
// end needs only standard HTTP/2.
//
// HTTP/2 cannot take back a window, so each increase is reserved. The initial windows are not, because most streams
// are idle and hold nothing. The budget can thus be exceeded, which package inflight handles.

const (
	minWindow = 64 << 10 // gRPC ignores smaller ones

	// Each of these is a divisor of the memory limit.
	initialShare = 1024 // the initial window of one stream
	messageShare = 8    // the messages that a proxy holds whole; those kept for a retry, and unconfirmed data, each get as much again

	// Large headers get as much as messages do, but at least enough to parse one HTTP response with the largest head.
	minHeaderMemory = 8 << 20

	// Windows may grow by half of the memory less overhead, or by an eighth if that is more. The overhead
	// is for the heap of the node itself and for the fixed buffers of streams, which do not scale down.
	overhead = 24 << 20

	// A stream whose StreamRTT is below farRTT may use only a part of the memory for growth. It loses little by
	// that, and it cannot give a window back while it is idle.
	farRTT  = 50 * time.Millisecond
	nearRTT = farRTT / 16

	defaultMemory = 1 << 30
)

// A Budget is the memory that the streams of one node share. It is safe for concurrent use.
type Budget struct {
	initial  int64
	memory   atomic.Int64
	growth   atomic.Int64 // bytes by which windows exceed their initial size
	messages atomic.Int64 // bytes of large messages that are being passed on, and those passed to Queue
	kept     atomic.Int64 // bytes passed to Keep
	retained atomic.Int64 // bytes passed to Retain
	headers  atomic.Int64 // bytes passed to ResizeHeaders
}

// NewBudget returns a budget of the given number of bytes; 0 selects 1 GiB.
func NewBudget(memory int64) *Budget {
	memory = cmp.Or(memory, defaultMemory)
	b := &Budget{initial: max(minWindow, memory/initialShare)}
	b.memory.Store(memory)
	return b
}

// SetMemory changes the size of the budget. The initial window stays, because gRPC fixes it for each server.
func (b *Budget) SetMemory(memory int64) { b.memory.Store(cmp.Or(memory, defaultMemory)) }

// Initial returns the initial window of a stream whose window may grow to limit.
// Data beyond the initial window can take one more round trip.
func (b *Budget) Initial(limit int32) int32 { return int32(min(int64(limit), b.initial)) } //nolint:gosec // at most limit

// Queue adds n, which may be negative, to the bytes of messages that wait to be written.
func (b *Budget) Queue(n int64) { b.messages.Add(n) }

// Keep adds n, which may be negative, to the bytes of requests that are kept for a retry. They have a share
// of their own, so that the estimates for other messages cannot make a call fail.
func (b *Budget) Keep(n int64) { b.kept.Add(n) }

// CanKeep reports whether n more bytes of kept requests are within the budget.
func (b *Budget) CanKeep(n int64) bool { return b.kept.Load()+n <= b.memory.Load()/messageShare }

// CanSpool reports whether paused tunnels may keep more bytes. Those were in windows a moment ago, so they have no share of
// their own, and the whole memory is their limit.
func (b *Budget) CanSpool() bool { return b.kept.Load() < b.memory.Load() }

// Retain adds n, which may be negative, to the bytes that resumable connections keep until their peers confirm them.
func (b *Budget) Retain(n int64) { b.retained.Add(n) }

// RetainLimit returns how many bytes a connection may retain that has own bytes already. Like a window's growth, that is
// half of what the others leave.
func (b *Budget) RetainLimit(own int64) int64 {
	usedByOthers := b.retained.Load() - own
	return max(0, b.memory.Load()/messageShare-usedByOthers) / 2
}

// ResizeHeaders changes one reservation for large headers from own bytes to n, and reports whether the budget allows that.
// It can always shrink. To grow, it must leave as much again for others, up to an eighth of the share, so that the
// largest headers do not crowd out smaller ones.
func (b *Budget) ResizeHeaders(own, n int64) bool {
	share := max(b.memory.Load()/messageShare, minHeaderMemory)
	limit := share - min(n, share/8)
	for {
		used := b.headers.Load()
		if n > own && used-own+n > limit {
			return false
		}
		if b.headers.CompareAndSwap(used, used-own+n) {
			return true
		}
	}
}

// growthFor returns by how many bytes the window of a stream may exceed its initial size. own is the growth that the
// stream already has. The result is half of what the other streams leave, so that busy streams converge on equal
// windows and a new one finds capacity.
func (b *Budget) growthFor(own int64, rtt time.Duration) int64 {
	part := float64(min(max(rtt, nearRTT), farRTT)) / float64(farRTT)
	memory := b.memory.Load()
	available := int64(part * float64(max(memory/2-overhead, memory/8)))
	usedByOthers := b.growth.Load() - own
	return max(0, available-usedByOthers) / 2
}

// Fits reports whether n more bytes of messages are within the budget.
func (b *Budget) Fits(n int64) bool { return b.messages.Load()+n <= b.memory.Load()/messageShare }

// A StreamRTT returns the round-trip time of the connection of a stream, given the stream's context.
type StreamRTT func(context.Context) time.Duration

// A path holds what the streams of one server or client have in common.
type path struct {
	budget  *Budget
	limit   int32 // of a window
	rtt     StreamRTT
	support support
}

func (b *Budget) newPath(limit int32, rtt StreamRTT) *path {
	return &path{budget: b, limit: limit, rtt: rtt, support: supported()}
}

// ServerOptions makes the windows of a server's streams follow the budget, up to limit. They must come
// before any other stream interceptor. A nil rtt means that the clients are near.
func (b *Budget) ServerOptions(limit int32, rtt StreamRTT) []grpc.ServerOption {
	return b.newPath(limit, rtt).serverOptions()
}

// DialOptions is like [Budget.ServerOptions] for a client. If a later stream interceptor wraps a stream, its wrapper
// needs the method Unwrap() grpc.ClientStream. Otherwise, that stream keeps its initial window.
func (b *Budget) DialOptions(limit int32, rtt StreamRTT) []grpc.DialOption {
	return b.newPath(limit, rtt).dialOptions()
}

func (p *path) serverOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.StaticStreamWindowSize(p.budget.Initial(p.limit)),
		grpc.ChainStreamInterceptor(p.serve),
		experimental.BufferPool(buffers),
	}
}

func (p *path) dialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithStaticStreamWindowSize(p.budget.Initial(p.limit)),
		grpc.WithChainStreamInterceptor(p.call),
		experimental.WithBufferPool(buffers),
	}
}

type readerKey struct{}

// InboundReader returns the reader of the requests of a handler's stream, or nil.
func InboundReader(ctx context.Context) *WindowReader {
	r, _ := ctx.Value(readerKey{}).(*WindowReader)
	return r
}

// OutboundReader returns the reader of the responses of the one call that gets the option.
func OutboundReader() (*WindowReader, grpc.CallOption) {
	o := &readerOption{reader: WindowReader{outbound: true}}
	return &o.reader, o
}

type readerOption struct {
	grpc.EmptyCallOption
	reader WindowReader
}

type serverStream struct {
	grpc.ServerStream
	ctx    context.Context //nolint:containedctx // replaces the stream's
	reader WindowReader
}

func (s *serverStream) Context() context.Context { return s.ctx }

// serve is the stream interceptor of a server. It attaches a WindowReader to the stream, and puts it in the handler's
// context.
func (p *path) serve(server any, in grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	s := &serverStream{ServerStream: in}
	s.ctx = context.WithValue(in.Context(), readerKey{}, &s.reader)
	s.reader.attach(s.ctx, p, serverParser(in))
	return handler(server, s)
}

type clientStream struct {
	grpc.ClientStream
	path      *path
	reader    *WindowReader
	started   bool
	hasHeader atomic.Bool
}

// call is the stream interceptor of a client. It gives the stream the WindowReader from [OutboundReader] if the call has that
// option, and a new one otherwise.
func (p *path) call(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
	out, err := open(ctx, desc, conn, method, options...)
	if err != nil {
		return nil, err
	}
	for _, option := range options {
		if o, ok := option.(*readerOption); ok {
			return &clientStream{ClientStream: out, path: p, reader: &o.reader}, nil
		}
	}
	return &clientStream{ClientStream: out, path: p, reader: new(WindowReader)}, nil
}

// Header notes that the headers have arrived, so that RecvMsg need not ask for a second copy of them.
func (s *clientStream) Header() (metadata.MD, error) {
	header, err := s.ClientStream.Header()
	if header != nil {
		s.hasHeader.Store(true)
	}
	return header, err
}

// RecvMsg attaches the reader once the headers have arrived. Until then, gRPC may retry on another stream.
func (s *clientStream) RecvMsg(m any) error {
	if !s.started {
		s.started = true
		if s.awaitHeader() {
			s.reader.attach(s.Context(), s.path, clientParser(s.ClientStream))
		}
	}
	return s.ClientStream.RecvMsg(m)
}

// awaitHeader blocks until the headers have arrived. It reports false if the stream ends without them.
func (s *clientStream) awaitHeader() bool {
	if !s.hasHeader.Load() {
		_, _ = s.Header() // RecvMsg reports any error
	}
	return s.hasHeader.Load()
}

// attach inserts r in front of the stream in slot. It does nothing with an unsupported version of gRPC.
func (r *WindowReader) attach(ctx context.Context, p *path, slot *messageReader) {
	r.ctx, r.path = ctx, p
	if slot == nil || *slot == nil || p.support.pieces != nil {
		return
	}
	r.stream = *slot
	*slot = (*hook)(r)
	r.attached.Store(true)
}
