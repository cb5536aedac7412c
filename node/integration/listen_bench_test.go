package integration

import (
	"crypto/tls"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// acknowledge reads each connection to its end, answers with one byte and closes it.
func acknowledge(l net.Listener) {
	buffers := sync.Pool{New: func() any { return new([32 << 10]byte) }}
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
		go func() {
			defer conn.Close()
			buffer := buffers.Get().(*[32 << 10]byte)
			defer buffers.Put(buffer)
			for err := error(nil); err == nil; {
				_, err = conn.Read(buffer[:])
			}
			_, _ = conn.Write([]byte{1})
		}()
	}
}

// BenchmarkListen compares connections between two nodes with plain crypto/tls connections that
// authenticate both ends. Each iteration measures both, and the results are medians.
//
// An iteration sends 256 MiB in writes of 64 KiB, or opens 200 connections that each carry one byte both ways. Every
// TLS connection makes a full TLS 1.3 handshake with Ed25519 certificates, whereas only g2g's first dial makes one.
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
	dials := [2]func() (net.Conn, error){
		func() (net.Conn, error) { return near.DialContext(b.Context(), "tcp", ours.Addr().String()) },
		func() (net.Conn, error) { return tls.Dial("tcp", plain.Addr().String(), static) },
	}
	for _, load := range []struct {
		name, unit          string
		conns, writes, size int
		amount              float64 // the work of one iteration, in megabytes or connections
	}{
		{"bulk", "MB/s", 1, 4096, 64 << 10, 4096 * 64 << 10 / 1e6},
		{"connect", "conns/s", 200, 1, 1, 200},
	} {
		b.Run(load.name, func(b *testing.B) {
			var rates [2][]float64 // in the order of dials: g2g, then TLS
			var ratios []float64
			data := make([]byte, load.size)
			for b.Loop() {
				for i, dial := range dials {
					began := time.Now()
					for range load.conns {
						conn := testutil.Must(dial())
						for range load.writes {
							testutil.Must(conn.Write(data))
						}
						testutil.NoError(b, conn.(interface{ CloseWrite() error }).CloseWrite())
						testutil.Must(io.ReadFull(conn, data[:1]))
						_ = conn.Close()
					}
					rates[i] = append(rates[i], load.amount/time.Since(began).Seconds())
				}
				iteration := len(ratios)
				ratios = append(ratios, rates[0][iteration]/rates[1][iteration])
			}
			for unit, values := range map[string][]float64{"g2g-" + load.unit: rates[0], "tls-" + load.unit: rates[1], "ratio": ratios} {
				slices.Sort(values)
				b.ReportMetric(values[len(values)/2], unit)
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}
