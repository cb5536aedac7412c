package proxy

import (
	"context"
	"errors"
	"io"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"

	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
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
// Further tuning of this code gains little. A proxy on grpc-go without any features reaches 0.69 of HAProxy's rate, and one on
// net/http 0.36. Profile-guided optimization makes no difference, and all stats handlers together cost at most 7%. With
// one call at a time, a third of the CPU time goes to waking threads as gRPC's goroutines hand the call on. The time is
// spread over many small steps, most of them in gRPC and the Go runtime. A tunnel, in contrast, spends most of its time
// in the kernel and Go's scheduler.
type passthrough struct {
	source    source
	method    string
	headers   metadata.MD // of the outbound call
	subtype   string      // how the messages are encoded; usually empty, for protobuf
	limits    limits
	encodings encodings // of a call to an application
	memory    metadataClaim

	announcedComplete bool // the caller has sent completeKey
}

// newPassthrough returns the passthrough for in, which is a call to an application or to one gRPC service. The caller
// must close the result.
func newPassthrough(in grpc.ServerStream, call *inflight.Call, method string, l limits) *passthrough {
	requests := grpcx.InboundReader(in.Context())
	p := &passthrough{
		source: source{in: in, reader: requests, call: call, limits: l, pace: pacer{call: call}},
		method: method, limits: l,
	}
	p.memory.call = call
	p.source.attached.L = &p.source.mu
	requests.SplitAbove(l.maxMessage)
	call.Watch(inflight.Request, requests)
	p.headers, _ = metadata.FromIncomingContext(in.Context())
	for _, value := range p.headers["content-type"] {
		_, p.subtype, _ = strings.Cut(value, "+")
	}
	if l.application {
		p.encodings = encodingsOf(in.Context(), p.headers)
		requests.KeepCompressed()
	}
	p.announcedComplete = len(p.headers[completeKey]) > 0
	p.headers = strip(p.headers)
	p.encodings.addTo(p.headers)
	return p
}

func (p *passthrough) close() {
	p.source.close()
	p.memory.release()
}

// run makes the call on conn and carries it to its end. The trailers are for the caller, unless the
// call is tried again. gRPC compresses the requests to a single service with compression, unless that is empty.
func (p *passthrough) run(ctx context.Context, conn grpc.ClientConnInterface, seen *inflight.Attempt, compression string) (metadata.MD, error) {
	ctx = metadata.NewOutgoingContext(ctx, p.headers)
	// A complete source can neither fail nor block, so its outbound stream can simply end with the inbound call.
	cancel := func() {}
	if !p.source.complete {
		ctx, cancel = context.WithCancel(ctx)
	}
	defer cancel()

	responses, readerOption := grpcx.OutboundReader()
	responses.SplitAbove(p.limits.maxMessage)
	p.source.call.Watch(inflight.Response, responses)
	options := append(make([]grpc.CallOption, 0, 6), rawCodec, readerOption, grpc.MaxCallRecvMsgSize(p.limits.maxMessage))
	if p.subtype != "" {
		options = append(options, grpc.CallContentSubtype(p.subtype))
	}
	switch {
	case !p.limits.application && compression != "":
		options = append(options, grpc.UseCompressor(compression))
	case seen.Backend && p.encodings.request != "":
		options = append(options, grpc.PerRPCCredentials(backendEncoding(p.encodings.request)))
	}

	seen.WatchEncoding()
	out, err := conn.NewStream(inflight.WithAttempt(ctx, seen), bidiStream, p.method, options...)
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
func (p *passthrough) passResponse(out grpc.ClientStream, reader *grpcx.WindowReader, seen *inflight.Attempt) (metadata.MD, error) {
	in, call := p.source.in, p.source.call
	header, _ := out.Header() // RecvMsg reports any error
	compression := ""
	decompressed := "" // the encoding that the node undoes
	if header != nil {
		p.source.settle() // the call was accepted, so it will not be tried again
		header = strip(header)
		if size := sizeOf(header); size > maxHeaders {
			return nil, headersTooLarge("response headers", size)
		}
		if err := p.memory.add(header); err != nil {
			return nil, err
		}

		compression = seen.ResponseEncoding(in.Context())
		if decompresses := p.setResponseEncoding(reader, compression); decompresses {
			decompressed = compression
		}
		if err := in.SendHeader(addPeerID(header, seen)); err != nil {
			return nil, err
		}
	}

	var f frame
	pace := pacer{call: call}
	for {
		if err := f.receive(out, reader); err != nil {
			trailer, err := p.endResponse(out, reader, seen, decompressed, err)
			if header == nil { // there were no headers to carry the peer's ID
				trailer = addPeerID(trailer, seen)
			}
			return trailer, err
		}
		if err := p.limits.checkSize(&f, inflight.Response); err != nil {
			return nil, err // the stream has not ended, so it has no trailers
		}

		marked := pace.mark(&f)
		m := f.message()
		// A message that arrived uncompressed in a compressed stream stays so. The backend may have left it uncompressed
		// to protect a secret.
		if !f.isPiece() && compression != "" && seen.Uncompressed() {
			prepared, err := grpcx.Uncompressed(&f)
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

// endResponse returns the trailers, which are never nil, and the status for a response whose RecvMsg has failed with err.
// decompressed is the encoding that the node undoes, if any.
func (p *passthrough) endResponse(out grpc.ClientStream, reader *grpcx.WindowReader, seen *inflight.Attempt, decompressed string, err error) (metadata.MD, error) {
	// Trailers can overtake a message that gRPC then rejects, so their arrival does not show that err came with them.
	if reader.InMessage() || !seen.Ended() {
		if own := p.limits.explainRejection(err, decompressed); own != nil {
			return metadata.MD{}, own
		}
	}

	trailer := out.Trailer()
	fromBackend := len(trailer[backendErrorKey]) > 0
	trailer = strip(trailer)
	if errors.Is(err, io.EOF) {
		return trailer, nil
	}
	return trailer, p.limits.explainStatus(err, trailer, fromBackend)
}

// setResponseEncoding chooses the encoding of the response to the caller, given the one in which it arrives. It reports
// whether the node will decompress the messages.
func (p *passthrough) setResponseEncoding(reader *grpcx.WindowReader, arriving string) (decompresses bool) {
	ctx := p.source.in.Context()
	if p.limits.application && p.encodings.canPass(arriving) && announceEncoding(ctx, arriving) {
		reader.KeepCompressed()
		return false
	}
	// Compress the response again if the caller accepts gzip.
	compresses := arriving == "gzip" && grpc.SetSendCompressor(ctx, "gzip") == nil
	// Otherwise, gRPC would use the request's encoding. If that has none, an explicit one would only add a header.
	if !compresses && inflight.Compression(ctx) != "" {
		_ = grpc.SetSendCompressor(ctx, encoding.Identity)
	}
	return arriving != ""
}
