package grpcx

import (
	"encoding/binary"
	"reflect"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
)

// This file has everything that depends on gRPC's private fields. gRPC has no API for the window of one
// stream, or for a part of a message. Each field is checked by name and type before it is used. See
// window_selftest.go for the tests of their behavior.
//
// Credits in the tunnel protocol would not cover gRPC calls, local programs or peers that do not implement them.
// Rewriting HTTP/2 frames below gRPC would not reveal how much was read.

// The fields that lead from a gRPC stream to its HTTP/2 stream.
var (
	serverStreamParser  = field[opaque]{name: "p"}
	wrappedClientStream = field[opaque]{name: "ClientStream"}
	clientStreamAttempt = field[opaque]{name: "attempt"}
	attemptParser       = field[opaque]{name: "parser"}
	parserReader        = field[messageReader]{name: "r"}
)

// The fields that lead from an HTTP/2 stream to its window.
var (
	streamFlow        = field[opaque]{name: "fc"}
	flowLock          = field[sync.Mutex]{name: "mu"}
	flowLimit         = field[uint32]{name: "limit"}
	flowPendingData   = field[uint32]{name: "pendingData"}
	flowPendingUpdate = field[uint32]{name: "pendingUpdate"}
)

// The fields of a grpc.PreparedMsg.
var (
	preparedHeader  = field[[]byte]{name: "hdr"}
	preparedData    = field[mem.BufferSlice]{name: "encodedData"}
	preparedPayload = field[mem.BufferSlice]{name: "payload"}
)

// A messageReader is an HTTP/2 stream, as gRPC's message parser sees it.
type messageReader interface {
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
}

// serverParser returns the field in which the parser of a server stream holds its messageReader, or nil if gRPC lacks it.
func serverParser(s grpc.ServerStream) *messageReader {
	return parserReader.pointerIn(serverStreamParser.in(reflect.ValueOf(s)))
}

// clientParser is like serverParser, for a client stream whose headers have arrived.
func clientParser(s grpc.ClientStream) *messageReader {
	if wrapper, ok := s.(interface{ Unwrap() grpc.ClientStream }); ok {
		return clientParser(wrapper.Unwrap())
	}
	attempt := clientStreamAttempt.in(wrappedClientStream.in(reflect.ValueOf(s)))
	return parserReader.pointerIn(attemptParser.in(attempt))
}

// An inFlow points to gRPC's flow control state for the inbound data of a stream. The sender may send
// limit - pendingData - pendingUpdate more bytes. When gRPC next reads, it returns pendingUpdate to the
// sender if that is at least a quarter of limit. The zero value ignores all changes.
type inFlow struct {
	mu                                *sync.Mutex
	limit, pendingData, pendingUpdate *uint32
}

// inFlowOf returns the flow control state of a stream, or the zero inFlow if gRPC's type is not the expected one.
func inFlowOf(stream messageReader) *inFlow {
	// If a version of gRPC adds a field, it may compute the window differently, and resizing would be unsafe.
	const fields = 5
	fc := reflect.Indirect(streamFlow.in(reflect.ValueOf(stream)))
	f := inFlow{
		mu:            flowLock.pointerIn(fc),
		limit:         flowLimit.pointerIn(fc),
		pendingData:   flowPendingData.pointerIn(fc),
		pendingUpdate: flowPendingUpdate.pointerIn(fc),
	}
	if f.mu == nil || f.limit == nil || f.pendingData == nil || f.pendingUpdate == nil || fc.NumField() != fields {
		return new(inFlow)
	}
	return &f
}

// resize changes the window by up to n bytes, and returns the actual change. It never changes what the
// sender may already send: a window shrinks only by bytes that were read and not yet returned.
func (f *inFlow) resize(n int64) int64 {
	if f.mu == nil {
		return 0
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	n = max(n, -int64(*f.pendingUpdate))
	*f.limit += uint32(n)         //nolint:gosec // a negative n wraps as intended
	*f.pendingUpdate += uint32(n) //nolint:gosec // likewise
	return n
}

// unread returns the bytes that have arrived but not been read. The zero inFlow does not know that number.
func (f *inFlow) unread() (n int64, known bool) {
	if f.mu == nil {
		return 0, false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return int64(*f.pendingData), true
}

// preparedFields returns pointers to the parts of m. It reports false if one is missing.
func preparedFields(m *grpc.PreparedMsg) (header *[]byte, data, payload *mem.BufferSlice, ok bool) {
	v := reflect.ValueOf(m)
	header = preparedHeader.pointerIn(v)
	data = preparedData.pointerIn(v)
	payload = preparedPayload.pointerIn(v)
	return header, data, payload, header != nil && data != nil && payload != nil
}

// Prepare returns the argument for one SendMsg that writes the bytes of p as they are. Only the first piece
// gets a header, which announces the whole message. The caller keeps its own reference to the bytes.
func (p Piece) Prepare(bytes mem.BufferSlice) *grpc.PreparedMsg {
	m := new(grpc.PreparedMsg)
	header, data, payload, _ := preparedFields(m) // a WindowReader makes pieces only if testPieces has found the fields
	bytes.Ref()                                   // SendMsg frees data
	*data, *payload = bytes, bytes
	if p.first {
		*header = binary.BigEndian.AppendUint32(make([]byte, 1, headerSize), uint32(p.Total)) //nolint:gosec // it came from such a header
		if p.compressed {
			(*header)[0] = compressedFlag
		}
	}
	return m
}

// A field finds a private field of type T by its name. It remembers the position in the last struct type that it has
// seen, because a search by name is too slow for every call. It is safe for concurrent use.
type field[T any] struct {
	name   string
	cached atomic.Pointer[position]
}

// A position says where a struct type has a field.
type position struct {
	owner   reflect.Type
	index   []int // nil if owner has no such field
	hasType bool  // a pointer to the field can be converted to *T
}

// opaque is the type argument of a field whose type is private too. Such a field only leads to further fields.
type opaque struct{}

// in returns the field of the struct that v holds or points to. The result is invalid if there is no such field.
func (f *field[T]) in(v reflect.Value) reflect.Value {
	found, _ := f.find(v)
	return found
}

// pointerIn is like in, but returns a pointer to the field, or nil if it is missing or has another type.
func (f *field[T]) pointerIn(v reflect.Value) *T {
	found, hasType := f.find(v)
	if !hasType || !found.CanAddr() {
		return nil
	}
	return (*T)(found.Addr().UnsafePointer())
}

func (f *field[T]) find(v reflect.Value) (found reflect.Value, hasType bool) {
	for v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	if v.Kind() != reflect.Struct {
		return reflect.Value{}, false
	}
	at := f.cached.Load()
	if at == nil || at.owner != v.Type() {
		at = f.search(v.Type())
		f.cached.Store(at)
	}
	if at.index == nil {
		return reflect.Value{}, false
	}
	found, err := v.FieldByIndexErr(at.index) // fails behind an embedded nil pointer
	return found, err == nil && at.hasType
}

func (f *field[T]) search(owner reflect.Type) *position {
	found, ok := owner.FieldByName(f.name)
	if !ok {
		return &position{owner: owner}
	}
	return &position{owner: owner, index: found.Index, hasType: interchangeable(found.Type, reflect.TypeFor[T]())}
}

// interchangeable reports whether a and b are the same type, or interfaces with the same methods. Go allows a conversion
// between pointers to such types.
func interchangeable(a, b reflect.Type) bool {
	if a.Kind() == reflect.Interface && b.Kind() == reflect.Interface {
		return a.Implements(b) && b.Implements(a)
	}
	return a == b
}
