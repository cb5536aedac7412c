package grpcx

import (
	"context"
	"encoding/binary"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/mem"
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
// and one that is not attached to a stream.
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
