package proxy

import (
	"context"
	"errors"
	"io"
	"math"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base/libtext"
	"github.com/g2g-net/g2g/node/internal/call/attempt"
	"github.com/g2g-net/g2g/node/internal/call/inflight"
	"github.com/g2g-net/g2g/node/internal/conn/codec"
	"github.com/g2g-net/g2g/node/internal/conn/flowctl"
	"github.com/g2g-net/g2g/proto/reason"
)

// bidiStream describes a call of any kind, because all kinds are the same on the wire.
var bidiStream = &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}

var rawCodec = grpc.ForceCodecV2(Codec())

// A passthrough passes one gRPC call on, and its response back.
//
// Calls go through grpc-go, although a proxy at the level of HTTP/2 frames would avoid gRPC's work and be faster.
// Such a proxy would be a third data path of about 4,000 lines beside calls and tunnels, and each path has to get
// access checks, failover and memory limits right. It would also need its own flow control and flood protection,
// next to the gRPC server that Go services use and that existing callers expect. A service that needs the rate can
// use connection mode.
//
// Tuning this code gains little. A proxy on grpc-go without any features reaches 0.69 of HAProxy's rate, and one on
// net/http 0.36. Profile-guided optimization makes no difference.
type passthrough struct {
	source     source
	method     string
	headers    metadata.MD // of the outbound call
	subtype    string      // how the messages are encoded; usually empty, for protobuf
	maxMessage int         // the largest message that the node holds whole

	// The messages of an application can have any size, and stay compressed.
	application bool
	encodings   encodings
}

// newPassthrough returns the passthrough for in, which is a call to an application or to one gRPC service. The caller
// must close the result.
func newPassthrough(in grpc.ServerStream, call *inflight.Call, method string, maxMessage int, application bool) *passthrough {
	requests := flowctl.Inbound(in.Context())
	p := &passthrough{
		source: source{in: in, reader: requests, call: call, maxMessage: maxMessage, pace: pacer{call: call}},
		method: method, maxMessage: maxMessage, application: application,
	}
	p.source.attached.L = &p.source.mu
	p.split(requests)
	call.Watch(inflight.Request, requests)
	p.headers, _ = metadata.FromIncomingContext(in.Context())
	for _, value := range p.headers["content-type"] {
		_, p.subtype, _ = strings.Cut(value, "+")
	}
	if application {
		p.source.maxMessage = math.MaxInt32
		p.encodings = encodingsOf(in.Context(), p.headers)
		requests.KeepCompressed()
	}
	p.headers = strip(p.headers)
	p.encodings.addTo(p.headers)
	return p
}

// split lets a reader return large messages in pieces.
func (p *passthrough) split(reader *flowctl.Reader) {
	if p.application {
		reader.SplitAbove(p.maxMessage)
	} else {
		reader.Split()
	}
}

func (p *passthrough) close() { p.source.close() }

// run makes the call on conn and carries it to its end. The trailers are for the caller, unless the
// call is tried again. gRPC compresses the requests to a single service with compression, unless that is empty.
func (p *passthrough) run(ctx context.Context, conn grpc.ClientConnInterface, seen *attempt.Attempt, compression string) (metadata.MD, error) {
	ctx, cancel := context.WithCancel(metadata.NewOutgoingContext(ctx, p.headers))
	defer cancel()

	responses, readerOption := flowctl.Outbound()
	p.split(responses)
	p.source.call.Watch(inflight.Response, responses)
	options := append(make([]grpc.CallOption, 0, 6), rawCodec, readerOption, grpc.MaxCallRecvMsgSize(p.maxMessage))
	if p.subtype != "" {
		options = append(options, grpc.CallContentSubtype(p.subtype))
	}
	switch {
	case !p.application && compression != "":
		options = append(options, grpc.UseCompressor(compression))
	case seen.Backend && p.encodings.request != "":
		options = append(options, grpc.PerRPCCredentials(backendEncoding(p.encodings.request)))
	}

	seen.WatchEncoding()
	out, err := conn.NewStream(attempt.NewContext(ctx, seen), bidiStream, p.method, options...)
	if err == nil {
		err = seen.CheckAllowed()
	}
	if err != nil {
		return nil, err
	}

	p.source.attach(out, cancel)
	trailer, err := p.passResponse(out, responses, seen)
	cancel() // unblocks the source
	if sourceErr := p.source.detach(); sourceErr != nil {
		return nil, sourceErr
	}
	return fitTrailers(trailer, err)
}

// passResponse passes on the response, and returns its trailers and status.
func (p *passthrough) passResponse(out grpc.ClientStream, reader *flowctl.Reader, seen *attempt.Attempt) (metadata.MD, error) {
	in, call := p.source.in, p.source.call
	header, _ := out.Header() // RecvMsg reports any error
	compression := ""
	limited := !p.application // whether proxy.max_message can be why the call fails
	if header != nil {
		p.source.settle() // the call was accepted, so it will not be tried again
		header = strip(header)
		if size := sizeOf(header); size > maxHeaders {
			return nil, headersTooLarge("response headers", size)
		}

		compression = seen.ResponseEncoding(in.Context())
		if decompresses := p.setResponseEncoding(reader, compression); decompresses {
			limited = true
		}
		if err := in.SendHeader(addPeerID(header, seen)); err != nil {
			return nil, err
		}
	}

	var f frame
	pace := pacer{call: call}
	for {
		if err := f.receive(out, reader, p.source.maxMessage); errors.As(err, new(attempt.SizeError)) {
			return nil, err // the stream has not ended, so it has no trailers
		} else if err != nil {
			trailer := strip(out.Trailer())
			if header == nil { // there were no headers to carry the peer's ID
				trailer = addPeerID(trailer, seen)
			}
			if errors.Is(err, io.EOF) {
				err = nil
			}
			if limited {
				err = explainSize(err)
			}
			return trailer, err
		}

		marked := pace.mark(&f)
		m := f.message()
		// A message that arrived uncompressed in a compressed stream stays so. The backend may have left it uncompressed
		// to protect a secret.
		if !f.isPiece() && compression != "" && seen.Uncompressed() {
			prepared, err := codec.Uncompressed(&f)
			if err != nil { // possible only with another version of gRPC
				f.free()
				return nil, err
			}
			m = prepared
		}
		err := call.Respond(in, m, f.data.Len())
		f.free()
		if err != nil {
			return nil, err
		}

		if marked {
			pace.wait(in.Context(), inflight.Response, 0)
		}
	}
}

// setResponseEncoding chooses the encoding of the response to the caller, given the one in which it arrives. It reports
// whether the node will decompress the messages.
func (p *passthrough) setResponseEncoding(reader *flowctl.Reader, arriving string) (decompresses bool) {
	ctx := p.source.in.Context()
	if p.application && p.encodings.canPass(arriving) && announceEncoding(ctx, arriving) {
		reader.KeepCompressed()
		return false
	}
	// Compress the response again if the caller accepts gzip.
	if arriving != "gzip" || grpc.SetSendCompressor(ctx, "gzip") != nil {
		_ = grpc.SetSendCompressor(ctx, encoding.Identity)
	}
	return arriving != ""
}

// explainSize adds the name of the setting to gRPC's error for a message that is too large. The
// error does not show whether a node or the backend rejected the message.
func explainSize(err error) error {
	if !libtext.MessageTooLarge(err) {
		return err
	}

	// Add the hint only once, and not to a status with details, which the new error would lose.
	s := status.Convert(err)
	if _, explained := reason.Match(reason.TooLargeFormat, s.Message()); explained || len(s.Details()) > 0 {
		return err
	}
	return status.Errorf(codes.ResourceExhausted, reason.TooLargeFormat, s.Message())
}
