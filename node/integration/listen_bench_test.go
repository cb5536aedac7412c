package integration

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// acknowledge answers each request of a connection with one byte. A request begins with its size.
func acknowledge(l net.Listener) {
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
		go func() {
			defer conn.Close()
			for size := int32(0); binary.Read(conn, binary.BigEndian, &size) == nil; {
				_, _ = io.CopyN(io.Discard, conn, int64(size)-4) // after a failure, the next read fails too
				_, _ = conn.Write([]byte{1})
			}
		}()
	}
}

// A listenLoad is the work of one iteration of BenchmarkListen.
type listenLoad struct {
	name            string
	conns, requests int // one after another
	size            int // of a request
}

// apply returns the time that the load takes.
func (l listenLoad) apply(b *testing.B, dial dialFunc) time.Duration {
	chunk, answer := make([]byte, min(l.size, 64<<10)), make([]byte, 1)
	binary.BigEndian.PutUint32(chunk, uint32(l.size))
	began := time.Now()
	for range l.conns {
		conn := testutil.Must(dial(b.Context()))
		for range l.requests {
			for range l.size / len(chunk) {
				testutil.Must(conn.Write(chunk))
			}
			testutil.Must(io.ReadFull(conn, answer))
		}
		testutil.NoError(b, conn.Close())
	}
	return time.Since(began)
}

// BenchmarkListen compares connections between two nodes with plain crypto/tls connections that
// authenticate both ends. Each iteration measures both, and the results are the median times of a request.
//
// Requests are sent in writes of up to 64 KiB. Every TLS connection makes a full TLS 1.3 handshake with Ed25519
// certificates, whereas only g2g's first dial makes one.
func BenchmarkListen(b *testing.B) {
	far, near := benchNode(b, "far", instance.Options{}, func(*config.Config) {}), benchNode(b, "near", instance.Options{}, func(*config.Config) {})
	token, _, err := far.Nominate(b.Context(), node.NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 1})
	testutil.NoError(b, err)
	testutil.Must(near.Join(b.Context(), token, ""))
	static := staticTLS(b)
	ours, plain := testutil.Must(far.Listen("bench", node.Allow("*"))), testutil.Must(tls.Listen("tcp", "127.0.0.1:0", static))
	defer plain.Close()
	go acknowledge(ours)
	go acknowledge(plain)

	dials := [2]dialFunc{
		func(ctx context.Context) (net.Conn, error) { return near.DialContext(ctx, "tcp", ours.Addr().String()) },
		func(context.Context) (net.Conn, error) { return tls.Dial("tcp", plain.Addr().String(), static) },
	}
	for _, load := range []listenLoad{
		{name: "connect", conns: 200, requests: 1, size: 4},
		{name: "request=100B", conns: 1, requests: 2000, size: 100},
		{name: "request=1kB", conns: 1, requests: 2000, size: 1000},
		{name: "bulk=25MiB", conns: 1, requests: 1, size: 25 << 20},
		{name: "bulk=250MiB", conns: 1, requests: 1, size: 250 << 20},
	} {
		b.Run(load.name, func(b *testing.B) {
			results := map[string][]float64{}
			for b.Loop() {
				var micros [2]float64
				for i, dial := range dials {
					micros[i] = load.apply(b, dial).Seconds() * 1e6 / float64(load.conns*load.requests)
				}
				for unit, value := range map[string]float64{"g2g-µs": micros[0], "tls-µs": micros[1], "ratio": micros[0] / micros[1]} {
					results[unit] = append(results[unit], value)
				}
			}
			for unit, values := range results {
				slices.Sort(values)
				b.ReportMetric(values[len(values)/2], unit)
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}
