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

	"github.com/g2g-net/g2g/pki"
)

// methodName excludes whatever a backend could resolve to another path, such as .., %2f or a query.
var methodName = regexp.MustCompile(`^\w[\w.-]*$`)

func field(name, value string) hpack.HeaderField { return hpack.HeaderField{Name: name, Value: value} }

// newResponseFilter returns a filter that replaces the reserved keys of each response with add. It reports
// each block to observe, with the status of a call that it ends.
func newResponseFilter(write func(net.Buffers) error, observe func(first bool, code codes.Code), add ...hpack.HeaderField) *filter {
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
		observe(first, codes.Code(code))
		return f.emit(b)
	}
	return f
}

// A requestFilter passes on only the calls to one service, with the caller's identity. It answers other
// calls itself, and the backend sees none of their frames.
type requestFilter struct {
	*filter
	responses          *filter
	service, authority string
	identity           []hpack.HeaderField
	judge              func() (pki.Roles, *status.Status) // called once for each call

	latest  uint32        // stream
	passed  atomic.Uint32 // no later stream has been written to the backend
	refused []uint32      // the latest such streams, in order
	fields  []hpack.HeaderField
	acks    int64 // of SETTINGS, passed to the client; guarded by the lock of responses
}

// start completes r, and returns its input. The client's preface is not passed on.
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
	preface := http2.ClientPreface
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

// surplusAck reports whether a frame of the backend acknowledges more SETTINGS than the client has sent. That
// removes the acknowledgment of clientPreface, if there is one: Go's server sends one for several frames.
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

func (r *requestFilter) request(b block) error {
	if b.stream <= r.latest || b.stream%2 == 0 { // gRPC requests have no trailers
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
	path, kind := only(b.fields, ":path"), only(b.fields, "content-type")
	if base, _, _ := strings.Cut(strings.ReplaceAll(kind, ";", "+"), "+"); base != "application/grpc" || only(b.fields, ":method") != "POST" {
		return status.New(codes.Internal, "the request is not a gRPC call")
	}
	if serviceOf(path) != r.service || !methodName.MatchString(path[len(r.service)+2:]) {
		return status.New(codes.Unimplemented, "unknown method: this connection only carries calls to "+r.service)
	}
	r.fields = append(r.fields[:0], field(":method", "POST"), field(":scheme", "http"), field(":path", path), field(":authority", r.authority), field("te", "trailers"))
	for _, h := range b.fields {
		switch {
		case h.Name != "content-type" && !strings.HasPrefix(h.Name, "grpc-") && !passes(h.Name):
		case !httpguts.ValidHeaderFieldName(h.Name) || h.Name != strings.ToLower(h.Name) || !httpguts.ValidHeaderFieldValue(h.Value):
			return status.New(codes.Internal, "the request has an invalid header")
		default:
			r.fields = append(r.fields, h)
		}
	}
	return nil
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
	r.refused = append(r.refused[max(0, len(r.refused)-maxStreams):], b.stream)
	r.responses.inject(func() {
		_ = r.responses.rewrite(block{stream: b.stream, last: true, fields: []hpack.HeaderField{ // the stream is valid
			field(":status", "200"), field("content-type", "application/grpc"),
			field("grpc-status", strconv.Itoa(int(why.Code()))), field("grpc-message", why.Message()),
		}})
		if !b.last {
			_ = r.responses.framer.WriteRSTStream(b.stream, http2.ErrCodeNo)
		}
	})
}

// discard reports whether a frame belongs to a refused call, and returns its flow-control credit.
func (r *requestFilter) discard(h http2.FrameHeader) bool {
	_, refused := slices.BinarySearch(r.refused, h.StreamID)
	if refused && h.Type == http2.FrameData && h.Length > 0 {
		r.responses.inject(func() { _ = r.responses.framer.WriteWindowUpdate(0, h.Length) })
	}
	return refused
}
