package grpcx

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"golang.org/x/net/http2"
)

// A scanner reports the same frames and gaps however the bytes are split.
func TestScannerIgnoresHowBytesAreSplit(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	data := bytes.NewBufferString(http2.ClientPreface)
	framer := http2.NewFramer(data, nil)
	var want []string
	for stream := range uint32(200) {
		kind, flags := http2.FrameType(random.IntN(10)), http2.Flags(random.IntN(8))
		start := data.Len()
		framer.WriteRawFrame(kind, flags, stream, bytes.Repeat([]byte{byte(stream)}, random.IntN(20)))
		gap := flags.Has(http2.FlagHeadersEndHeaders) || kind != http2.FrameHeaders && kind != http2.FrameContinuation
		want = append(want, fmt.Sprintf("%d %x %t", stream, data.Bytes()[start:min(data.Len(), start+FrameHeaderSize+8)], gap))
	}

	for size := 1; size <= 100; size++ {
		s := NewFrameScanner(true)
		var got []string
		for piece := range slices.Chunk(data.Bytes(), size) {
			s.Scan(piece, func(h http2.FrameHeader) {
				got = append(got, fmt.Sprintf("%d %x %t", h.StreamID, s.Start(), s.AtGap()))
			})
		}
		if !slices.Equal(got, want) {
			t.Fatalf("in pieces of %d bytes: got %q, want %q", size, got, want)
		}
	}
}

// A stream is open from the client's first headers until the server ends it or either side resets it, up to the limit.
func TestStreamsFollowAModel(t *testing.T) {
	const limit = 5
	random := rand.New(rand.NewPCG(1, 0))
	var got int
	streams := NewOpenStreams(limit, func(open int) { got = open })
	streams.Received([]byte(http2.ClientPreface))

	var requests, responses bytes.Buffer
	client, server := http2.NewFramer(&requests, nil), http2.NewFramer(&responses, nil)
	open := map[uint32]bool{}
	for id := uint32(1); id < 2000; id += 2 {
		_ = client.WriteHeaders(http2.HeadersFrameParam{StreamID: id, EndHeaders: true})
		_ = client.WriteData(id, true, []byte("the client's end leaves the stream open"))
		_ = server.WriteHeaders(http2.HeadersFrameParam{StreamID: id, EndHeaders: true})
		if len(open) < limit {
			open[id] = true
		}

		for other := uint32(1); other <= id; other += 2 {
			if !open[other] || random.IntN(5) > 0 {
				continue
			}
			delete(open, other)
			switch random.IntN(3) {
			case 0:
				_ = client.WriteRSTStream(other, http2.ErrCodeCancel)
			case 1:
				_ = server.WriteRSTStream(other, http2.ErrCodeRefusedStream)
			default:
				_ = server.WriteHeaders(http2.HeadersFrameParam{StreamID: other, EndHeaders: true, EndStream: true})
			}
		}

		for piece := range slices.Chunk(requests.Next(requests.Len()), 1+random.IntN(30)) {
			streams.Received(piece)
		}
		for piece := range slices.Chunk(responses.Next(responses.Len()), 1+random.IntN(30)) {
			streams.Sent(piece)
		}
		if got != len(open) {
			t.Fatalf("after stream %d: got %d open streams, want %d", id, got, len(open))
		}
	}
}

// The requests are complete while no open stream awaits more from the client, unless a stream was beyond the limit.
func TestRequestsComplete(t *testing.T) {
	streams := NewOpenStreams(3, func(int) {})
	streams.Received([]byte(http2.ClientPreface))
	var requests, responses bytes.Buffer
	client, server := http2.NewFramer(&requests, nil), http2.NewFramer(&responses, nil)
	headers := func(id uint32, ends bool) http2.HeadersFrameParam {
		return http2.HeadersFrameParam{StreamID: id, EndHeaders: true, EndStream: ends}
	}
	check := func(after string, err error, want bool) {
		t.Helper()
		streams.Received(requests.Next(requests.Len()))
		streams.Sent(responses.Next(responses.Len()))
		if got := streams.RequestsComplete(); got != want || err != nil {
			t.Errorf("after %s: got %t (%v), want %t", after, got, err, want)
		}
	}

	check("headers", client.WriteHeaders(headers(1, false)), false)
	check("a message", client.WriteData(1, false, []byte("m")), false)
	check("a whole request beside it", client.WriteHeaders(headers(3, true)), false)
	check("a second end of that request", client.WriteData(3, true, nil), false)
	check("the response to that request", server.WriteHeaders(headers(3, true)), false)
	check("the last message", client.WriteData(1, true, []byte("m")), true)

	check("headers", client.WriteHeaders(headers(5, false)), false)
	check("the client's reset", client.WriteRSTStream(5, http2.ErrCodeCancel), true)
	check("headers", client.WriteHeaders(headers(7, false)), false)
	check("an early response", server.WriteHeaders(headers(7, true)), true)

	check("a second open stream", client.WriteHeaders(headers(9, true)), true)
	check("a third open stream", client.WriteHeaders(headers(11, true)), true)
	check("a stream beyond the limit", client.WriteHeaders(headers(13, false)), false)
}
