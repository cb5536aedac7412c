package proxy

import (
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// A writeRecorder is a connection that records each write.
type writeRecorder struct {
	net.Conn
	mu     sync.Mutex
	writes []string
}

func (r *writeRecorder) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writes = append(r.writes, string(b))
	return len(b), nil
}

// take returns the writes since its last call.
func (r *writeRecorder) take() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	writes := r.writes
	r.writes = nil
	return writes
}

// Only the acknowledgments of frequent pings wait for another write, and for no longer than ackDelay.
func TestAcksOfFrequentPingsShareAWrite(t *testing.T) {
	ack := string(pingAckHead) + "12345678"
	large := strings.Repeat("x", maxCombined+1)
	steps := []struct {
		name, write string
		pause       time.Duration // after the write
		want        []string
	}{
		{name: "a first ping", write: ack, pause: pingGap, want: []string{ack}},
		{name: "an occasional ping", write: ack, want: []string{ack}},
		{name: "a frequent ping", write: ack},
		{name: "a frame after it", write: "data", want: []string{ack + "data"}},
		{name: "a ping with a frame", write: ack + "data", want: []string{ack + "data"}},
		{name: "another frequent ping", write: ack},
		{name: "a large frame after it", write: large, want: []string{ack, large}},
		{name: "a third frequent ping", write: ack},
		{name: "a ping after it", write: ack, want: []string{ack + ack}},
		{name: "a ping that nothing follows", write: ack, pause: ackDelay, want: []string{ack}},
		{name: "a ping after a pause", write: ack, want: []string{ack}},
		{name: "a frequent ping after the timer has fired", write: ack, pause: ackDelay, want: []string{ack}},
	}

	testutil.Bubble(t, func(t *testing.T) {
		recorder := new(writeRecorder)
		conn := combineAcks(recorder)
		for _, step := range steps {
			if n, err := conn.Write([]byte(step.write)); n != len(step.write) || err != nil {
				t.Fatalf("%s: wrote %d bytes (%v), want %d", step.name, n, err, len(step.write))
			}
			time.Sleep(step.pause)
			synctest.Wait()
			if got := recorder.take(); !slices.Equal(got, step.want) {
				t.Errorf("%s: got the writes %.40q, want %.40q", step.name, got, step.want)
			}
		}
	})
}
