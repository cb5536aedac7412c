package e2e

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

const countMethod = "/lab.Tallied/Call"

// A countingBackend counts each call on arrival, and answers it 5 ms later.
type countingBackend struct {
	at string

	mu    sync.Mutex
	calls map[uint64]int
}

func newCountingBackend(t *testing.T) *countingBackend {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &countingBackend{at: l.Addr().String(), calls: map[uint64]int{}}
	server := grpc.NewServer()
	server.RegisterService(&grpc.ServiceDesc{ServiceName: "lab.Tallied", Streams: []grpc.StreamDesc{{StreamName: "Call", Handler: c.call}}}, nil)
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	t.Cleanup(func() {
		server.Stop()
		<-served
	})
	return c
}

func (c *countingBackend) call(_ any, s grpc.ServerStream) error {
	in := &wrapperspb.UInt64Value{}
	if err := s.RecvMsg(in); err != nil {
		return err
	}
	c.mu.Lock()
	c.calls[in.GetValue()]++
	c.mu.Unlock()
	select {
	case <-time.After(5 * time.Millisecond):
		return s.SendMsg(in)
	case <-s.Context().Done():
		return s.Context().Err()
	}
}

// arrived returns how often the call with the given number has arrived.
func (c *countingBackend) arrived(id uint64) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.calls[id]
}

// A callLoad makes numbered calls at a fixed rate, and records the result of each.
type callLoad struct {
	all    sync.WaitGroup
	mu     sync.Mutex
	errs   []error
	seenBy []string // by call: "[ID]" of the peer that answered the call, or may have seen it
}

// run makes n calls, spread evenly over the given time. It does not wait for their answers.
func (v *callLoad) run(conn grpc.ClientConnInterface, n int, over time.Duration) {
	began := time.Now()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for done := 0; done < n; {
		due := min(n, int(int64(n)*int64(time.Since(began))/int64(over))+1)
		for ; done < due; done++ {
			v.call(conn)
		}
		<-tick.C
	}
}

// call starts the next call in the background. Its result can be read after v.all.Wait.
func (v *callLoad) call(conn grpc.ClientConnInterface) {
	v.mu.Lock()
	id := len(v.errs)
	v.errs, v.seenBy = append(v.errs, nil), append(v.seenBy, "")
	v.mu.Unlock()
	v.all.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), clitest.Timeout)
		defer cancel()
		var head, trail metadata.MD
		in := wrapperspb.UInt64(uint64(id))
		err := conn.Invoke(ctx, countMethod, in, &wrapperspb.UInt64Value{}, grpc.Header(&head), grpc.Trailer(&trail))
		v.mu.Lock()
		defer v.mu.Unlock()
		v.errs[id], v.seenBy[id] = err, fmt.Sprint(append(head.Get("g2g-peer-id"), trail.Get("g2g-peer-id")...))
	})
}

// The preferred provider is killed during 1,000 calls a second. Only calls that were already sent to that provider may fail, and
// no call may arrive twice. FORWARD_CALLS sets the number of calls.
func TestForwardWhosePreferredPeerIsKilled(t *testing.T) {
	n, rate := envInt(t, "FORWARD_CALLS", 1000), 1000
	if testenv.Race {
		n, rate = n/10, rate/10
	}
	halfDuration := time.Duration(n) * time.Second / time.Duration(2*rate)
	sites := []*site{newSite(t, "one"), newSite(t, "two"), newSite(t, "near")}
	backends := map[string]*countingBackend{}
	var backendOfSite []*countingBackend
	for _, s := range sites[:2] {
		b := newCountingBackend(t)
		backendOfSite = append(backendOfSite, b)
		s.env = append(s.env, "G2G_ROUTE=lab.Tallied="+b.at+"?allow=*")
	}
	near := sites[2]
	near.env = append(near.env, "G2G_FORWARD=lab.Tallied=127.0.0.1:0?allow=*", "G2G_ORDER_REBUILD=1h")
	network(t, sites)
	near.awaitProviders("lab.Tallied", 2)
	for i, s := range sites[:2] {
		// The keys have the format of callLoad.seenBy.
		backends[fmt.Sprint([]string{s.ready["id"]})] = backendOfSite[i]
	}
	conn, err := grpc.NewClient(near.forwards("lab.Tallied"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var load callLoad
	load.run(conn, 1, time.Millisecond)
	load.all.Wait() // both ends are connected
	preferred := sites[0]
	if near.snapshot().Serving("lab.Tallied")[0].ID != preferred.ready["id"] {
		preferred = sites[1]
	}
	killedID := fmt.Sprint([]string{preferred.ready["id"]})
	// Kill the preferred provider after half of the calls, without pausing them.
	killed := make(chan struct{})
	load.run(conn, n/2, halfDuration)
	go func() { defer close(killed); preferred.kill() }()
	load.run(conn, n/2, halfDuration)
	<-killed
	load.callUntilFailover(conn, killedID)
	load.check(t, killedID, backends)
}

// callUntilFailover makes calls, one at a time, until a provider other than the killed one answers. On a busy machine, the
// kill can take effect only after the planned calls.
func (v *callLoad) callUntilFailover(conn grpc.ClientConnInterface, killedID string) {
	for end := time.Now().Add(clitest.Timeout); time.Now().Before(end); v.run(conn, 1, time.Millisecond) {
		v.all.Wait()
		if last := len(v.errs) - 1; v.errs[last] == nil && v.seenBy[last] != killedID {
			return
		}
	}
	v.all.Wait()
}

// check verifies that no call arrived twice, that calls failed only with Unavailable at the killed provider, and that the
// remaining provider answered some calls.
func (v *callLoad) check(t *testing.T, killedID string, backends map[string]*countingBackend) {
	t.Helper()
	failed, failedAfterArrival, failedOver := 0, 0, 0
	for id, err := range v.errs {
		arrivals := 0
		for _, b := range backends {
			arrivals += b.arrived(uint64(id))
		}
		peer := v.seenBy[id]
		switch {
		case arrivals > 1:
			t.Errorf("call %d arrived %d times", id, arrivals)
		case err == nil:
			if backends[peer] == nil || backends[peer].arrived(uint64(id)) != 1 {
				t.Errorf("call %d was answered by %s, where it did not arrive", id, peer)
			}
			if peer != killedID {
				failedOver++
			}
		case status.Code(err) != codes.Unavailable || peer != killedID || arrivals != backends[killedID].arrived(uint64(id)):
			t.Errorf("call %d failed with %v at %s, want only Unavailable at the killed peer", id, err, peer)
		default:
			failed++
			failedAfterArrival += arrivals
		}
	}
	t.Logf("%d calls, %d answered by the next peer, %d failed: all of them on the connection to the peer that was killed, %d had arrived at its backend",
		len(v.errs), failedOver, failed, failedAfterArrival)
	if failedOver == 0 {
		t.Error("the remaining provider answered no call")
	}
}
