package e2e

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/tui/ptytest"
)

// A busyNode is a fake node with many peers, whose measurements change in every snapshot.
type busyNode struct {
	clitest.FakeNode
	snapshot *adminpb.Snapshot
	sent     chan struct{}
}

// withManyPeers returns a copy of a snapshot, expanded to the given number of peers.
func withManyPeers(few *adminpb.Snapshot, peers int) *adminpb.Snapshot {
	s := proto.Clone(few).(*adminpb.Snapshot)
	s.History, s.Peers, s.Self.Order = nil, nil, nil
	for _, g := range s.Self.Groups {
		g.Members = nil
	}
	for i := range peers {
		p := proto.Clone(few.Peers[i%len(few.Peers)]).(*adminpb.Peer)
		p.Id, p.Name, p.Position = fmt.Sprintf("%s%04d", p.Id[:len(p.Id)-4], i), fmt.Sprintf("node-%d", i), uint32(i+1)
		g := s.Self.Groups[i%len(s.Self.Groups)]
		p.Group = g.Letter
		g.Members = append(g.Members, &adminpb.Member{Id: p.Id, Name: p.Name, LatencyMs: g.LabelMs})
		s.Peers = append(s.Peers, p)
		s.Self.Order = append(s.Self.Order, &adminpb.Place{Position: p.Position, Id: p.Id, Name: p.Name, Group: g.Letter, GroupLabelMs: g.LabelMs, LatencyMs: g.LabelMs})
	}
	return s
}

// Watch sends a snapshot with new measurements at every interval, and signals each interval on n.sent.
func (n *busyNode) Watch(r *adminpb.WatchRequest, stream grpc.ServerStreamingServer[adminpb.Snapshot]) error {
	random := rand.New(rand.NewPCG(1, 2))
	tick := time.NewTicker(time.Duration(r.GetIntervalMs()) * time.Millisecond)
	defer tick.Stop()
	for {
		n.snapshot.TimeMs += r.GetIntervalMs()
		for _, p := range n.snapshot.Peers {
			p.AgeMs = random.Int64N(3000)
			latency := p.GetLatencyMs() * (0.9 + 0.2*random.Float64())
			p.LatencyMs = &latency
			p.Sequence++
		}
		if err := stream.Send(n.snapshot); err != nil {
			return err
		}
		select {
		case <-tick.C:
			n.sent <- struct{}{}
		case <-stream.Context().Done():
			return nil
		}
	}
}

// BenchmarkTop measures the CPU share and the peak memory of `g2g top` on a 120x36 terminal, for a node with 200 peers that sends
// a snapshot every second. Each iteration is one snapshot.
func BenchmarkTop(b *testing.B) {
	g2g := buildG2G(b)
	n := &busyNode{snapshot: withManyPeers(clitest.LastSnapshot(b, "../../tui/testdata/well.jsonl"), 200), sent: make(chan struct{})}
	n.Shows = []*adminpb.Snapshot{n.snapshot}
	clitest.ServeAdmin(b, &n.FakeNode, n)
	term := ptytest.Open(b, 120, 36)
	top := exec.Command(g2g, "top", "--dir", n.Dir)
	top.Stdin, top.Stdout, top.Stderr = term.Inner, term.Inner, term.Inner
	top.SysProcAttr = term.Attach()
	if err := top.Start(); err != nil {
		b.Fatal(err)
	}
	for range 3 { // exclude the startup
		<-n.sent
	}
	before := cpuTime(b, top.Process.Pid)
	for b.Loop() {
		<-n.sent
	}
	used := cpuTime(b, top.Process.Pid) - before
	b.ReportMetric(100*used.Seconds()/b.Elapsed().Seconds(), "%core")
	b.ReportMetric(peakMemory(b, top.Process.Pid), "MB")
	_ = top.Process.Kill()
	_ = top.Wait()
}

// BenchmarkReplay measures `g2g top --once --replay`, which prints the last screen of a 500 MB recording.
func BenchmarkReplay(b *testing.B) {
	g2g, path := buildG2G(b), filepath.Join(b.TempDir(), "long.jsonl")
	writeLongRecording(b, path, 500e6)
	var peakKiB int64
	for b.Loop() {
		top := exec.Command(g2g, "top", "--once", "--replay", path)
		if out, err := top.CombinedOutput(); err != nil {
			b.Fatalf("%v: %s", err, out)
		}
		peakKiB = max(peakKiB, int64(top.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)) //nolint:unconvert // an int32 on 32-bit CPUs
	}
	b.ReportMetric(float64(peakKiB)*1024/1e6, "MB")
}

// writeLongRecording writes a recording that repeats one snapshot at intervals of a second. It streams the data, because this
// process's memory counts toward the peak RSS of the children that it starts.
func writeLongRecording(b *testing.B, path string, size int) {
	b.Helper()
	s := clitest.LastSnapshot(b, "../../tui/testdata/well.jsonl")
	snapshot, err := protojson.Marshal(s)
	if err != nil {
		b.Fatal(err)
	}
	now := []byte(strconv.FormatInt(s.TimeMs, 10))
	line := slices.Concat([]byte(`{"snapshot":`), bytes.ReplaceAll(snapshot, []byte(" "), nil), []byte("}\n"))
	file, err := os.Create(path)
	if err != nil {
		b.Fatal(err)
	}
	defer file.Close()
	for written := 0; written < size; written += len(line) {
		s.TimeMs += 1000
		if _, err := file.Write(bytes.Replace(line, now, []byte(strconv.FormatInt(s.TimeMs, 10)), 1)); err != nil {
			b.Fatal(err)
		}
	}
}

// buildG2G builds the real g2g binary and returns its path.
func buildG2G(b *testing.B) string {
	b.Helper()
	g2g := filepath.Join(b.TempDir(), "g2g")
	build := exec.Command("go", "build", "-tags", "grpcnotrace", "-buildvcs=false", "-o", g2g, "../..") // the tag of .ci/release
	if out, err := build.CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	return g2g
}

// cpuTime returns the CPU time that a process has used so far.
func cpuTime(b *testing.B, pid int) time.Duration {
	b.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		b.Fatal(err)
	}
	// The fields after the program's name, which is in parentheses and may contain spaces.
	fields := strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:]))
	user, err1 := strconv.Atoi(fields[11])
	system, err2 := strconv.Atoi(fields[12])
	if err1 != nil || err2 != nil {
		b.Fatalf("no times in %q", text)
	}
	const tick = 10 * time.Millisecond // USER_HZ is 100 on all current Linux architectures
	return time.Duration(user+system) * tick
}

// peakMemory returns the peak resident memory of a process, in MB.
func peakMemory(b *testing.B, pid int) float64 {
	b.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		b.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if rest, is := strings.CutPrefix(line, "VmHWM:"); is {
			kib, err := strconv.Atoi(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(rest), "kB")))
			if err != nil {
				b.Fatal(err)
			}
			return float64(kib) * 1024 / 1e6
		}
	}
	b.Fatal("no VmHWM")
	return 0
}
