package integration

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/internal/instance"
)

// BenchmarkQuery compares complete queries on eight nodes with plain gRPC calls over mTLS to the
// seven other hosts in parallel. Both echo 100 bytes. The two alternate, so that a busy machine
// affects them alike. See docs/reference/performance.md for results.
//
// The published figures are the medians of three runs.
func BenchmarkQuery(b *testing.B) {
	const size = 8
	ctx, payload := context.Background(), make([]byte, 100)
	asker := queryNodes(b, size)[0]
	query := func() error {
		r, err := asker.Query(ctx, node.Query{Name: "echo", Question: payload})
		if err == nil && len(r.Answers) != size {
			err = fmt.Errorf("%d answers", len(r.Answers))
		}
		return err
	}
	creds := credentials.NewTLS(staticTLS(b))
	conns := make([]*grpc.ClientConn, size-1)
	for i := range conns {
		conns[i] = benchDial(b, benchServer(b, creds), creds)
	}
	plain := func() error {
		errs := make(chan error, len(conns))
		for _, conn := range conns {
			go func() {
				errs <- conn.Invoke(ctx, "/"+benchRouted+"/Call", wrapperspb.Bytes(payload), &wrapperspb.BytesValue{})
			}()
		}
		var err error
		for range conns {
			err = cmp.Or(<-errs, err)
		}
		return err
	}
	for _, callers := range []int{1, 16} {
		b.Run(fmt.Sprintf("callers=%d", callers), func(b *testing.B) {
			const batch = 20
			// timed returns how long it takes for every caller to run do batch times.
			timed := func(do func() error) time.Duration {
				var all sync.WaitGroup
				began := time.Now()
				for range callers {
					all.Go(func() {
						for range batch {
							if err := do(); err != nil {
								b.Error(err)
							}
						}
					})
				}
				all.Wait()
				return time.Since(began)
			}
			timed(query) // opens the connections
			timed(plain)
			var queryTime, plainTime time.Duration
			for b.Loop() {
				queryTime += timed(query)
				plainTime += timed(plain)
			}
			rounds := float64(b.N * callers * batch)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(rounds/queryTime.Seconds(), "queries/s")
			b.ReportMetric(rounds/plainTime.Seconds(), "plain/s")
			b.ReportMetric(plainTime.Seconds()/queryTime.Seconds(), "ratio")
		})
	}
}

// queryNodes starts a network on loopback whose nodes answer the query "echo".
func queryNodes(b *testing.B, size int) []*host.Node {
	ctx := context.Background()
	nodes := []*host.Node{benchNode(b, "far", instance.Options{}, func(*config.Config) {})}
	token, _, err := nodes[0].Nominate(ctx, node.NominateRequest{Uses: uint32(size)})
	for i := 1; i < size && err == nil; i++ {
		nodes = append(nodes, benchNode(b, fmt.Sprint("n", i), instance.Options{}, func(*config.Config) {}))
		_, err = nodes[i].Join(ctx, token, "")
	}
	for _, n := range nodes {
		err = cmp.Or(err, n.HandleQuery("echo", node.Allow("*"), func(_ context.Context, payload []byte) ([]byte, error) { return payload, nil }))
	}
	if err != nil {
		b.Fatal(err)
	}
	return nodes
}
