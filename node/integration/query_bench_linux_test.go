package integration

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"syscall"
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

// queryBenchSizes are the numbers of nodes among which queries and lists of peers are measured.
var queryBenchSizes = []int{8, 80}

// BenchmarkQuery compares complete queries with plain gRPC calls over mTLS to all other hosts in
// parallel. Both echo 100 bytes. The two alternate, so that a busy machine affects them alike, and the
// CPU time of both includes the network's gossip. See docs/reference/performance.md for results.
func BenchmarkQuery(b *testing.B) {
	for _, size := range queryBenchSizes {
		b.Run(fmt.Sprint("nodes=", size), func(b *testing.B) { benchmarkQuery(b, size) })
	}
}

func benchmarkQuery(b *testing.B, size int) {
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
			batch := 160 / size
			// timed has every caller run do batch times, and adds the cost to total.
			timed := func(total *roundCost, do func() error) {
				var all sync.WaitGroup
				began, cpuBefore := time.Now(), queryBenchCPU(b)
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
				total.wall += time.Since(began)
				total.cpu += queryBenchCPU(b) - cpuBefore
			}

			timed(new(roundCost), query) // opens the connections
			timed(new(roundCost), plain)
			var queries, calls roundCost
			for b.Loop() {
				timed(&queries, query)
				timed(&calls, plain)
			}

			rounds := float64(b.N * callers * batch)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(rounds/queries.wall.Seconds(), "queries/s")
			b.ReportMetric(rounds/calls.wall.Seconds(), "plain/s")
			b.ReportMetric(calls.wall.Seconds()/queries.wall.Seconds(), "ratio")
			b.ReportMetric(queries.cpu.Seconds()*1e6/rounds/float64(size), "cpu-µs/node")
			b.ReportMetric(queries.cpu.Seconds()/calls.cpu.Seconds(), "cpu-ratio")
		})
	}
}

// A roundCost is the time that rounds of queries or of plain calls have taken.
type roundCost struct{ wall, cpu time.Duration }

// queryBenchCPU returns the CPU time that the process has used.
func queryBenchCPU(b *testing.B) time.Duration {
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		b.Fatal(err)
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}

// BenchmarkPeers compares Node.Peers with the snapshot of the node that commands ask for. The allocations include those
// of the whole network's gossip.
func BenchmarkPeers(b *testing.B) {
	for _, size := range queryBenchSizes {
		b.Run(fmt.Sprint("nodes=", size), func(b *testing.B) {
			n := queryNodes(b, size)[0]
			measure := func(name string, list func() (peers int, err error)) {
				b.Run(name, func(b *testing.B) {
					b.ReportAllocs()
					for b.Loop() {
						if peers, err := list(); err != nil || peers != size-1 {
							b.Fatalf("got %d peers and %v, want %d", peers, err, size-1)
						}
					}
				})
			}
			measure("Peers", func() (int, error) {
				peers, err := n.Peers(b.Context())
				return len(peers), err
			})
			measure("snapshot", func() (int, error) {
				snapshot, err := n.Snapshot(b.Context())
				return len(snapshot.Gossip.Peers), err
			})
		})
	}
}

// queryNodes starts a network on loopback whose nodes answer the query "echo". It returns once the first node lists
// all others as alive, and the nodes have had time to measure each other.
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

	ticker := time.NewTicker(5 * time.Second)
	defer ticker.Stop()
	for range 12 {
		<-ticker.C
		if len(nodes[0].Order()) == size-1 {
			return nodes
		}
	}
	b.Fatalf("the first node can query %d peers, want %d", len(nodes[0].Order()), size-1)
	return nil
}
