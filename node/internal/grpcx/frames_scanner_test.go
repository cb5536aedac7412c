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
