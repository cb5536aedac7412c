package transport

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"net"
	"testing"
)

// A tape is a connection that records what is written to it.
type tape struct {
	net.Conn
	written *bytes.Buffer
}

func (t tape) Write(b []byte) (int, error) { return t.written.Write(b) }

// However gRPC splits its writes, a signal goes only between frames, and not into a header block.
func TestSignalsKeepFramesIntact(t *testing.T) {
	for seed := range uint64(50) {
		random, client := rand.New(rand.NewPCG(seed, 0)), seed%2 == 0
		var stream []byte
		if client {
			stream = make([]byte, clientPreface)
		}
		gaps := map[int]bool{len(stream): true}
		frame := func(kind, flags byte) {
			size := random.Uint32N(3) * random.Uint32N(40)
			stream = append(stream, binary.BigEndian.AppendUint32(nil, size)[1:]...)
			stream = append(append(stream, kind, flags, 0, 0, 0, 1), bytes.Repeat([]byte{headersFrame}, int(size))...)
		}
		for range 40 {
			if random.IntN(3) > 0 {
				frame(0, 0)
			} else {
				frame(headersFrame, 0)
				frame(continuationFrame, 0)
				frame(continuationFrame, endHeadersFlag)
			}
			gaps[len(stream)] = true
		}
		var out bytes.Buffer
		conn := acknowledge(tape{written: &out}, client)
		for at := 0; at < len(stream); {
			n, _ := conn.Write(stream[at:min(len(stream), at+1+random.IntN(30))])
			at += n
			out.Reset()
			if conn.signal(); bytes.Equal(out.Bytes(), pingAck) != gaps[at] {
				t.Fatalf("seed %d: at offset %d, a signal wrote %x", seed, at, out.Bytes())
			}
		}
	}
}
