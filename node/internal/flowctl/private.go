package flowctl

import (
	"encoding/binary"
	"reflect"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
)

// This file has everything that depends on gRPC's private fields. gRPC has no API for the window of one
// stream, or for a part of a message. Each field is checked by name and type before it is used. If one is
// missing, streams keep their initial windows and messages stay whole.

// field follows a path of field names through pointers and interfaces, and returns the last field in a
// form that can be set. The result is invalid if there is no such field.
func field(v reflect.Value, names ...string) reflect.Value {
	for _, name := range names {
		for v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
			v = v.Elem()
		}
		if v.Kind() != reflect.Struct {
			return reflect.Value{}
		}
		v = v.FieldByName(name)
	}
	if !v.CanAddr() {
		return reflect.Value{}
	}
	return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem()
}

// fieldOf returns a pointer to a field of v, or nil if v has none of that name and type.
func fieldOf[T any](v reflect.Value, name string) *T {
	f := field(v, name)
	if !f.IsValid() {
		return nil
	}
	p, _ := reflect.TypeAssert[*T](f.Addr())
	return p
}

// A messageReader is an HTTP/2 stream, as gRPC's message parser sees it.
type messageReader interface {
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
}

// A parserSlot is the field in which a parser holds its messageReader.
type parserSlot struct{ reflect.Value }

// serverParser returns the slot of a server stream's parser. The slot is invalid if gRPC lacks the field.
func serverParser(s grpc.ServerStream) parserSlot {
	return parserSlot{field(reflect.ValueOf(s), "p", "r")}
}

// clientParser is like serverParser, for a client stream whose headers have arrived.
func clientParser(s grpc.ClientStream) parserSlot {
	return parserSlot{field(reflect.ValueOf(s), "ClientStream", "attempt", "parser", "r")}
}

// swap stores next and returns the previous value. If it returns nil, it has changed nothing.
func (s parserSlot) swap(next messageReader) messageReader {
	if !s.IsValid() || !reflect.TypeOf(next).AssignableTo(s.Type()) {
		return nil
	}
	previous, ok := reflect.TypeAssert[messageReader](s.Value)
	if ok {
		s.Set(reflect.ValueOf(next))
	}
	return previous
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
	fc := field(reflect.ValueOf(stream), "Stream", "fc")
	f := inFlow{
		mu:            fieldOf[sync.Mutex](fc, "mu"),
		limit:         fieldOf[uint32](fc, "limit"),
		pendingData:   fieldOf[uint32](fc, "pendingData"),
		pendingUpdate: fieldOf[uint32](fc, "pendingUpdate"),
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
	header = fieldOf[[]byte](v, "hdr")
	data = fieldOf[mem.BufferSlice](v, "encodedData")
	payload = fieldOf[mem.BufferSlice](v, "payload")
	return header, data, payload, header != nil && data != nil && payload != nil
}

var canSendPieces = sync.OnceValue(func() bool {
	_, _, _, ok := preparedFields(new(grpc.PreparedMsg))
	return ok
})

// Prepare returns the argument for one SendMsg that writes the bytes of p as they are. Only the first piece
// gets a header, which announces the whole message. The caller keeps its own reference to the bytes.
func (p Piece) Prepare(bytes mem.BufferSlice) *grpc.PreparedMsg {
	m := new(grpc.PreparedMsg)
	header, data, payload, _ := preparedFields(m) // a Reader makes pieces only if canSendPieces has found the fields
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
