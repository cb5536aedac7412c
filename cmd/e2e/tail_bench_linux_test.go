package e2e

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

const (
	tailSpacing = 2 * time.Millisecond // between calls, so that the nodes fall idle in between
	tailTime    = 3 * time.Second
)

// BenchmarkTailLatency measures small calls through two nodes while those do other work. Run it with
// -benchtime 1x.
//
// A run has only about 1,500 calls for each kind of work, so its p99.9 varies widely. The published figures are the
// medians of seven runs.
func BenchmarkTailLatency(b *testing.B) {
	for _, procs := range []int{1, 2} {
		b.Run(fmt.Sprint("GOMAXPROCS=", procs), func(b *testing.B) { benchmarkTail(b, procs) })
	}
}

// benchmarkTail measures small calls through two nodes with GOMAXPROCS=procs: at rest, and beside each kind of other work.
func benchmarkTail(b *testing.B, procs int) {
	far, near := newSite(b, "far"), newSite(b, "near")
	far.env = []string{fmt.Sprint("GOMAXPROCS=", procs)}
	near.env = far.env
	network(b, []*site{far, near})
	far.run("config", "set", "data.rate", "64MiB")
	near.run("config", "set", "data.rate", "0")
	backend, samples := startLoadServer(b).address, writeSamples(b, 60_000, 256)
	small := dialGRPC(b, connect(far, near, "tcp", "small", backend))
	large := dialGRPC(b, connect(far, near, "grpc", loadService, backend))
	// Connect before measuring.
	echoBytes(b, small, 1)
	echoBytes(b, large, 1)

	measureTail(b, small, "rest", func() { repeatFor(tailTime, func() {}) })
	measureTail(b, small, "handshakes", func() { repeatFor(tailTime, func() { handshakes(b, far.ready["register"]) }) })
	measureTail(b, small, "garbage", func() { repeatFor(tailTime, func() { echoBytes(b, large, 3<<20) }) })
	measureTail(b, small, "load", func() { far.run("data", "load", samples) })
	near.run("config", "set", "data.rate", "64MiB")
	pollUntil(b, time.Minute, func() error {
		if near.snapshot().Self.Status.Signature.Count == 0 {
			return errors.New("replication has not started")
		}
		return nil
	})
	measureTail(b, small, "replication", func() { repeatFor(tailTime, func() {}) })
}

// measureTail reports the latency of calls that start at a fixed rate for as long as work runs. A call
// does not wait for earlier ones, which would hide most of a stall.
func measureTail(b *testing.B, conn *grpc.ClientConn, name string, work func()) {
	var mu sync.Mutex
	var took []time.Duration
	var calls sync.WaitGroup
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	calls.Go(func() {
		for tick := time.Tick(tailSpacing); ctx.Err() == nil; <-tick {
			calls.Go(func() {
				began := time.Now()
				echoBytes(b, conn, 100)
				mu.Lock()
				defer mu.Unlock()
				took = append(took, time.Since(began))
			})
		}
	})
	work()
	stop()
	calls.Wait()
	slices.Sort(took)
	b.ReportMetric(1e3*took[len(took)*99/100].Seconds(), name+"-p99-ms")
	b.ReportMetric(1e3*took[len(took)*999/1000].Seconds(), name+"-p99.9-ms")
}

// repeatFor calls f ten times a second for the given time.
func repeatFor(d time.Duration, f func()) {
	for tick, began := time.Tick(100*time.Millisecond), time.Now(); time.Since(began) < d; <-tick {
		f()
	}
}

// echoBytes makes one echo call with a request of the given size.
func echoBytes(b *testing.B, conn *grpc.ClientConn, size int) {
	if err := conn.Invoke(b.Context(), echoMethod, wrapperspb.Bytes(make([]byte, size)), new(wrapperspb.BytesValue)); err != nil {
		b.Error(err)
	}
}

// handshakes makes concurrent TLS handshakes with a node, as joining nodes do.
func handshakes(b *testing.B, address string) {
	const perAddress = 4 // the limit of unauthenticated connections
	var all sync.WaitGroup
	for range perAddress {
		all.Go(func() {
			conn, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
			if err != nil {
				b.Error(err)
				return
			}
			_ = conn.Close()
		})
	}
	all.Wait()
}

// writeSamples returns the path of a new .fvecs file of random samples.
func writeSamples(b *testing.B, count, dimension int) string {
	var data []byte
	for range count {
		data = binary.LittleEndian.AppendUint32(data, uint32(dimension))
		for range dimension {
			data = binary.LittleEndian.AppendUint32(data, math.Float32bits(rand.Float32()))
		}
	}
	path := filepath.Join(b.TempDir(), "samples.fvecs")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		b.Fatal(err)
	}
	return path
}
