package proxy

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"net"
	"sync"
	"sync/atomic"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/inflight"
)

const (
	frameHead = 9
	maxFrame  = 16 << 10 // HTTP/2's initial limit
	tableSize = 4 << 10  // HPACK's initial limit
	maxBlock  = 1 << 20  // bytes of a header block, encoded or decoded
)

var errFrames = status.Error(codes.InvalidArgument, "the connection is not valid gRPC, or has headers of more than 1 MiB")

// isRejection reports whether a filter has rejected its input with err, as opposed to failing to write it.
func isRejection(err error) bool {
	return errors.Is(err, errFrames) || errors.Is(err, inflight.ErrHeaderMemory)
}

// A block is a decoded header block.
type block struct {
	stream   uint32
	last     bool // it ends its direction of the stream
	fields   []hpack.HeaderField
	size     uint32 // as HTTP/2 counts it
	injected bool   // this node has written it
}

// A filter rewrites the header blocks in one direction of an HTTP/2 connection, and removes all extensions.
// The two ends do their own flow control. It is safe for concurrent use.
type filter struct {
	write   func(net.Buffers) error
	rewrite func(block) error            // calls emit to pass the block on
	drop    func(http2.FrameHeader) bool // may be nil
	claim   *inflight.HeaderClaim        // for large blocks; nil if the input is limited elsewhere

	// If a receiver asks for a small HPACK table, the filter that writes to it uses no table. On a route, the filter
	// of the opposite direction sees the request and sets noTable. A forward has no such filter, and sets noTable when
	// it decodes the size update that the route sends.
	opposite *filter // may be nil
	noTable  atomic.Bool

	settingsPassed atomic.Int64 // SETTINGS frames, without acknowledgments

	mu                sync.Mutex    // held while the functions above run
	framer            *http2.Framer // from in to out
	in, out, fragment bytes.Buffer
	decoder           *hpack.Decoder
	encoder           *hpack.Encoder // to fragment
	block             block
	encoded           []byte        // of block, until it is complete
	grown             bool          // a large block has grown the buffers
	accepted          uint32        // the last stream of the latest GOAWAY; math.MaxUint32 before the first
	violation         http2.ErrCode // what was wrong with the input, once pass has rejected it
}

// newFilter returns a filter that sends its output to write. Until rewrite is replaced, it leaves header fields
// unchanged.
func newFilter(write func(net.Buffers) error) *filter {
	f := &filter{write: write, accepted: math.MaxUint32, violation: http2.ErrCodeProtocol}
	f.encoder = hpack.NewEncoder(&f.fragment)
	f.framer = http2.NewFramer(&f.out, &f.in)
	f.rewrite = f.emit
	f.framer.SetReuseFrames()
	f.decoder = hpack.NewDecoder(tableSize, func(h hpack.HeaderField) {
		if f.block.size <= maxBlock {
			f.block.fields = append(f.block.fields, h)
			f.block.size += h.Size()
		}
	})
	return f
}

// pass filters the next bytes of the connection. It must not be called again after an error.
func (f *filter) pass(data net.Buffers) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, _ = data.WriteTo(&f.in) // a buffer does not fail
	for f.in.Len() >= frameHead {
		size := frameHead + payloadSize(f.in.Bytes())
		if size > f.in.Len() && size <= frameHead+maxFrame {
			break // wait for the rest of the frame, unless it is too large anyway
		}
		if err := f.next(size); err != nil {
			return f.reject(err)
		}

		endsLargeBlock := f.grown && len(f.encoded) == 0
		if endsLargeBlock || f.out.Len() > 4*maxFrame { // HPACK can expand its input a thousandfold
			if err := f.flush(); err != nil {
				return err
			}
		}
		if endsLargeBlock {
			f.shrink()
		}
	}
	return f.flush()
}

// reject notes the HTTP/2 error code for a frame that has failed with err, and returns the error of pass.
func (f *filter) reject(err error) error {
	if errors.Is(err, inflight.ErrHeaderMemory) {
		f.violation = http2.ErrCodeInternal
		return err
	}
	if code, ok := errors.AsType[http2.ConnectionError](err); ok {
		f.violation = http2.ErrCode(code)
	}
	return errFrames
}

// payloadSize returns the length in the first three bytes of a frame header.
func payloadSize(head []byte) int { return int(binary.BigEndian.Uint32(head) >> 8) }

// next filters the first frame of f.in, which has size bytes.
func (f *filter) next(size int) error {
	if size > frameHead+maxFrame {
		return http2.ConnectionError(http2.ErrCodeFrameSize)
	}

	raw := f.in.Bytes()[:size]
	frame, err := f.framer.ReadFrame()
	if err != nil {
		return err
	}

	switch frame := frame.(type) {
	case *http2.HeadersFrame:
		f.block = block{stream: frame.StreamID, last: frame.StreamEnded(), fields: f.block.fields[:0]}
		return f.decode(frame.HeaderBlockFragment(), frame.HeadersEnded())
	case *http2.ContinuationFrame:
		return f.decode(frame.HeaderBlockFragment(), frame.HeadersEnded())
	case *http2.SettingsFrame:
		if !frame.IsAck() {
			return f.settings(frame)
		}
	case *http2.GoAwayFrame:
		f.accepted = min(f.accepted, frame.LastStreamID)
	case *http2.PushPromiseFrame:
		return errFrames
	}

	// Frame types beyond CONTINUATION are extensions. They are dropped, because they could carry metadata.
	if h := frame.Header(); h.Type < http2.FrameContinuation && (f.drop == nil || !f.drop(h)) {
		f.out.Write(raw)
	}
	return nil
}

// settings passes on a SETTINGS frame without the table size, the frame size and any extensions. Those would change
// the encoding of the other direction, which a filter must be able to decode too.
func (f *filter) settings(frame *http2.SettingsFrame) error {
	var kept []http2.Setting
	for i := range frame.NumSettings() {
		s := frame.Setting(i)
		if err := s.Valid(); err != nil {
			return err
		}
		if s.ID > http2.SettingHeaderTableSize && s.ID <= http2.SettingMaxHeaderListSize && s.ID != http2.SettingMaxFrameSize {
			kept = append(kept, s)
		} else if s.ID == http2.SettingHeaderTableSize && s.Val < tableSize && f.opposite != nil {
			f.opposite.noTable.Store(true)
		}
	}
	f.settingsPassed.Add(1)
	return f.framer.WriteSettings(kept...)
}

// decode collects a fragment of a header block. After the last fragment, it decodes the block and passes it to
// rewrite.
func (f *filter) decode(fragment []byte, last bool) error {
	f.encoded = append(f.encoded, fragment...)
	if err := f.admit(len(f.encoded)); err != nil || !last {
		return err
	}

	if _, err := f.decoder.Write(f.encoded); err != nil || f.decoder.Close() != nil {
		return http2.ConnectionError(http2.ErrCodeCompression)
	}
	if err := f.admit(max(len(f.encoded), int(f.block.size))); err != nil {
		return err
	}
	if len(f.encoded) > 0 && f.encoded[0]>>5 == 1 { // a size update (RFC 7541, section 6.3)
		f.noTable.Store(true)
	}
	f.encoded = f.encoded[:0]
	return f.rewrite(f.block)
}

// admit checks the size of the current block, and claims the memory for a large one.
func (f *filter) admit(size int) error {
	if size > maxBlock {
		return errFrames
	}
	if size <= ordinaryBlock {
		return nil
	}

	f.grown = true
	if f.claim == nil {
		return nil
	}
	return f.claim.Resize(costPerBlockByte * size)
}

// shrink frees the buffers that a large block has grown, once that block has been written.
func (f *filter) shrink() {
	f.block.fields = nil
	f.encoded = nil
	f.out = bytes.Buffer{}
	f.fragment = bytes.Buffer{}
	f.encoder = hpack.NewEncoder(&f.fragment) // it merely forgets the fields that the receiver has in its table

	f.grown = false
	if f.claim != nil {
		_ = f.claim.Resize(0) // it shrinks
	}
}

// emit encodes a block. The caller holds the lock.
func (f *filter) emit(b block) error {
	if f.noTable.Load() {
		f.encoder.SetMaxDynamicTableSizeLimit(0)
	}
	for _, h := range b.fields {
		_ = f.encoder.WriteField(h) // a buffer does not fail
	}
	first := f.fragment.Next(maxFrame)
	err := f.framer.WriteHeaders(http2.HeadersFrameParam{StreamID: b.stream, BlockFragment: first, EndStream: b.last, EndHeaders: f.fragment.Len() == 0})
	for err == nil && f.fragment.Len() > 0 {
		next := f.fragment.Next(maxFrame)
		err = f.framer.WriteContinuation(b.stream, f.fragment.Len() == 0, next)
	}
	return err
}

// flush writes the pending output. The caller holds the lock.
func (f *filter) flush() error {
	if f.out.Len() == 0 {
		return nil
	}
	return f.write(net.Buffers{f.out.Next(f.out.Len())})
}

// inject sends the frames that add writes. The sender's first SETTINGS must have been passed on.
func (f *filter) inject(add func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	add()
	_ = f.flush() // the next pass fails too
}

// goAway asks the client to finish its calls, and to make further ones on a new connection. Its GOAWAY names the
// highest possible stream, so it is sent only if no GOAWAY came before: a later one must not name a higher stream.
func (f *filter) goAway() {
	f.inject(func() {
		if f.accepted > math.MaxInt32 {
			f.accepted = math.MaxInt32
			_ = f.framer.WriteGoAway(f.accepted, http2.ErrCodeNo, nil)
		}
	})
}

// end sends the final GOAWAY, unless the client would learn nothing from it, and discards all later output. The client
// may repeat the calls above lastStream, so none of them must ever reach the backend (RFC 9113, section 6.8).
func (f *filter) end(lastStream uint32, code http2.ErrCode, reason string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.settingsPassed.Load() == 0 { // a connection must begin with SETTINGS
		_ = f.framer.WriteSettings()
	}
	if lastStream < f.accepted || code != http2.ErrCodeNo {
		_ = f.framer.WriteGoAway(min(lastStream, f.accepted), code, []byte(reason))
	}
	_ = f.flush()
	f.write = func(net.Buffers) error { return nil }
}
