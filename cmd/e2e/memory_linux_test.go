package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A load that outgrows the virtual memory limit fails, and the node carries on with its old data.
func TestLoadBeyondTheVirtualMemoryLimit(t *testing.T) {
	testenv.Long(t)
	if testenv.Race {
		t.Skip("the race detector needs unlimited virtual memory")
	}
	s := newSite(t, "a")
	s.env = []string{"MALLOC_ARENA_MAX=1"} // otherwise, glibc reserves 128 MiB for a new thread
	s.found()
	s.start()
	// The database's memory map needs at least 128 MiB for the kept samples. The headroom lets the heap grow, but does not let
	// that map double.
	const kept, headroom = 20_000, 112 << 20
	if _, err := loadSeries(s, 0, kept); err != nil {
		t.Fatal(err)
	}
	limitVirtualMemory(t, s.process.Process.Pid, headroom)

	if _, err := loadSeries(s, kept, 70_000); err == nil || !strings.Contains(err.Error(), "ulimit -v") {
		t.Fatalf("got %v, want an error that names the limit", err)
	}
	// The failed load has stored nothing, and a small one still succeeds.
	if count, err := loadSeries(s, kept, 10); err != nil || count != kept+10 {
		t.Fatalf("next load: got %d samples, error %v; want %d", count, err, kept+10)
	}
	deadline, poll := time.Now().Add(clitest.Timeout), time.NewTicker(50*time.Millisecond)
	defer poll.Stop()
	for s.snapshot().Self.Status.Signature.Count != kept+10 {
		if time.Now().After(deadline) {
			t.Fatal("the node no longer publishes its data signature")
		}
		<-poll.C
	}
	s.stop()
	s.start()
	// These samples are already stored, so the load only reports the count.
	if count, err := loadSeries(s, 0, 10); err != nil || count != kept+10 {
		t.Errorf("after a restart: got %d samples, error %v; want %d", count, err, kept+10)
	}
}

// limitVirtualMemory lets a process map only headroom more bytes than it has mapped now.
func limitVirtualMemory(t *testing.T, pid int, headroom uint64) {
	t.Helper()
	var pages uint64
	statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err == nil {
		_, err = fmt.Sscan(string(statm), &pages)
	}
	if err == nil {
		limit := pages*uint64(os.Getpagesize()) + headroom
		err = unix.Prlimit(pid, unix.RLIMIT_AS, &unix.Rlimit{Cur: limit, Max: limit}, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// loadSeries loads n distinct samples of 768 values, numbered from first, and returns how many samples the node then has.
func loadSeries(s *site, first, n int) (count uint32, err error) {
	s.ask(func(ctx context.Context, c *api.Client) error {
		stream, openErr := c.RPC.LoadData(ctx)
		if openErr != nil {
			return openErr
		}
		for i := range n {
			values := make([]float32, 768)
			values[0] = float32(first + i)
			err := stream.Send(&adminpb.LoadDataRequest{Samples: []*adminpb.Sample{{Values: values}}, Commit: i == n-1})
			if errors.Is(err, io.EOF) {
				break // CloseAndRecv has the cause
			} else if err != nil {
				return err
			}
		}
		var reply *adminpb.LoadDataResponse
		reply, err = stream.CloseAndRecv()
		count = reply.GetStat().GetCount()
		return nil
	})
	return count, err
}
