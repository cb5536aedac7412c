package proxy

import (
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/pki"
)

// methodName excludes whatever a backend could resolve to another path, such as .., %2f or a query.
var methodName = regexp.MustCompile(`^\w[\w.-]*$`)

func field(name, value string) hpack.HeaderField { return hpack.HeaderField{Name: name, Value: value} }

// newResponseFilter returns a filter that removes the reserved keys from responses, and appends add to their headers.
// It calls observe for each header block. The first block of a response counts as the beginning of its call.
func newResponseFilter(write func(net.Buffers) error, observe func(inflight.Event), add ...hpack.HeaderField) *filter {
	f := newFilter(write)
	f.rewrite = func(b block) error {
		first := false
		var code uint64
		for _, h := range b.fields {
			switch h.Name {
			case ":status":
				first = true
			case "grpc-status":
				code, _ = strconv.ParseUint(h.Value, 10, 16)
			}
		}
		b.fields = slices.DeleteFunc(b.fields, func(h hpack.HeaderField) bool { return reserved(h.Name) })
		if first {
			b.fields = append(b.fields, add...)
		}
		observe(inflight.Event{Begins: first, Ends: b.last, Code: codes.Code(code), Refused: b.injected})
		return f.emit(b)
	}
	return f
}

// A requestFilter passes on only the calls to one service or application, with the caller's identity. It answers other
// calls itself, and the backend sees none of their frames. Rewriting their paths would not do, because a backend
// with a catch-all handler would accept them.
type requestFilter struct {
	*filter
	responses          *filter
	service, authority string
	application        bool // any valid service may be called
	identity           []hpack.HeaderField
	judge              func() (pki.Roles, *status.Status) // called once for each call

	latest  uint32        // the highest stream that the client has opened
	passed  atomic.Uint32 // no later stream has been written to the backend
	refused []uint32      // the latest streams that the filter has answered itself, in order
	fields  []hpack.HeaderField
	acks    int64 // of SETTINGS, passed to the client; guarded by the lock of responses
}

// start links r to its response filter and to write, which sends to the backend. It returns the function that takes
// the client's bytes. That function checks the client's preface, and does not pass it on.
func (r *requestFilter) start(write func(net.Buffers) error) func(net.Buffers) error {
	r.filter = newFilter(func(data net.Buffers) error {
		r.passed.Store(r.latest)
		return write(data)
	})
	r.rewrite = r.request
	r.drop = r.discard
	r.opposite = r.responses
	r.responses.opposite = r.filter
	r.responses.drop = r.surplusAck
	preface := http2.ClientPreface // the part that has yet to arrive
	return func(data net.Buffers) error {
		for i := 0; preface != "" && i < len(data); i++ {
			n := min(len(preface), len(data[i]))
			if string(data[i][:n]) != preface[:n] {
				return errFrames
			}
			preface, data[i] = preface[n:], data[i][n:]
		}
		return r.pass(data)
	}
}

// surplusAck reports whether a frame from the backend is an acknowledgment of SETTINGS that the client does not
// expect. The backend also acknowledges the route's own clientPreface. Acknowledgments are counted instead of dropping
// the first, because Go's server may send one for several frames.
func (r *requestFilter) surplusAck(h http2.FrameHeader) bool {
	if h.Type != http2.FrameSettings {
		return false
	}
	surplus := r.acks == r.settingsPassed.Load()
	if !surplus {
		r.acks++
	}
	return surplus
}

// request handles the headers of a new call. It either refuses the call, or passes it on with the caller's identity.
func (r *requestFilter) request(b block) error {
	if b.stream <= r.latest || b.stream%2 == 0 { // a request must open a new, odd stream; gRPC requests have no trailers
		return errFrames
	}
	r.latest = b.stream
	roles, why := r.judge()
	if why == nil {
		why = r.rebuild(b)
	}
	if why != nil {
		r.refuse(b, why)
		return nil
	}
	r.fields = append(r.fields, r.identity...)
	if !roles.IsZero() {
		r.fields = append(r.fields, field(PeerRoles, roles.String()))
	}
	b.fields = r.fields
	return r.emit(b)
}

// rebuild sets r.fields to what the backend may see of a request, or returns why it must see nothing.
func (r *requestFilter) rebuild(b block) *status.Status {
	if b.size > maxHeaders {
		return status.Convert(headersTooLarge("request headers", int(b.size)))
	}
	path, contentType := only(b.fields, ":path"), only(b.fields, "content-type")
	// The content type may have a suffix, as in application/grpc+proto, or parameters after a semicolon.
	base, _, _ := strings.Cut(strings.ReplaceAll(contentType, ";", "+"), "+")
	if base != "application/grpc" || only(b.fields, ":method") != "POST" {
		return status.New(codes.Internal, "the request is not a gRPC call")
	}
	if !r.carries(path) {
		return status.New(codes.Unimplemented, "unknown method: this connection only carries calls to "+r.service)
	}
	r.fields = append(r.fields[:0], field(":method", "POST"), field(":scheme", "http"), field(":path", path), field(":authority", r.authority), field("te", "trailers"))
	for _, h := range b.fields {
		switch {
		case h.Name != "content-type" && !strings.HasPrefix(h.Name, "grpc-") && !passes(h.Name): // dropped
		case !httpguts.ValidHeaderFieldName(h.Name) || h.Name != strings.ToLower(h.Name) || !httpguts.ValidHeaderFieldValue(h.Value):
			return status.New(codes.Internal, "the request has an invalid header")
		default:
			r.fields = append(r.fields, h)
		}
	}
	return nil
}

// carries reports whether the backend may get a call with the given path.
func (r *requestFilter) carries(path string) bool {
	service := serviceOf(path)
	allowed := service == r.service
	if r.application {
		allowed = isApplicationMethod(path)
	}
	return allowed && methodName.MatchString(path[len(service)+2:])
}

// only returns the value of a field, or "" unless it appears exactly once.
func only(fields []hpack.HeaderField, name string) string {
	named := func(h hpack.HeaderField) bool { return h.Name == name }
	if i := slices.IndexFunc(fields, named); i >= 0 && !slices.ContainsFunc(fields[i+1:], named) {
		return fields[i].Value
	}
	return ""
}

// refuse answers a request in place of the backend.
func (r *requestFilter) refuse(b block, why *status.Status) {
	// Only the latest refused streams are remembered, so that a client cannot grow the list.
	r.refused = append(r.refused[max(0, len(r.refused)-maxStreams):], b.stream)
	r.responses.inject(func() {
		// Writing fails only for an invalid stream ID, which request has ruled out.
		_ = r.responses.rewrite(block{stream: b.stream, last: true, injected: true, fields: []hpack.HeaderField{
			field(":status", "200"), field("content-type", "application/grpc"),
			field("grpc-status", strconv.Itoa(int(why.Code()))), field("grpc-message", why.Message()),
		}})
		if !b.last { // ask the client to stop sending
			_ = r.responses.framer.WriteRSTStream(b.stream, http2.ErrCodeNo)
		}
	})
}

// discard reports whether a frame belongs to a refused call. For a DATA frame, it gives the client its flow-control
// credit back, because the backend never sees the frame.
func (r *requestFilter) discard(h http2.FrameHeader) bool {
	_, refused := slices.BinarySearch(r.refused, h.StreamID)
	if refused && h.Type == http2.FrameData && h.Length > 0 {
		r.responses.inject(func() { _ = r.responses.framer.WriteWindowUpdate(0, h.Length) })
	}
	return refused
}
