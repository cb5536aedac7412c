package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

const containerMiB = 128

// limitMemory makes the site's next process run in a new cgroup that is limited to containerMiB. Call the returned function
// once the node has started, so that later commands run outside the cgroup. If the test may not create a cgroup, the node
// instead gets the settings that it would derive from the limit.
func (s *site) limitMemory() (started func()) {
	own, _ := os.ReadFile("/proc/self/cgroup")
	parent, file := "/sys/fs/cgroup", "memory.max"
	for line := range strings.Lines(string(own)) {
		if _, path, v1 := strings.Cut(strings.TrimSpace(line), ":memory:"); v1 {
			parent, file = "/sys/fs/cgroup/memory"+path, "memory.limit_in_bytes"
			break
		} else if path, v2 := strings.CutPrefix(strings.TrimSpace(line), "0::"); v2 {
			parent = "/sys/fs/cgroup" + path
		}
	}
	group := ""
	_, err := os.Stat(filepath.Join(parent, "cgroup.procs"))
	if err == nil {
		group, err = os.MkdirTemp(parent, "g2g-test-")
	}
	if err == nil {
		s.t.Cleanup(func() { s.kill(); _ = os.Remove(group) })
		err = os.WriteFile(filepath.Join(group, file), []byte(strconv.Itoa(containerMiB<<20)), 0)
	}
	if err != nil {
		s.t.Logf("%s runs without a cgroup: %v", s.name, err)
		s.env = append(s.env, fmt.Sprintf("G2G_PROXY_MEMORY=%dMi", containerMiB/2), fmt.Sprintf("GOMEMLIMIT=%dMiB", containerMiB*2/3))
		return func() {}
	}
	s.enter = []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, group}
	return func() { s.enter = nil }
}

// slowTransfers are transfers of the same content, whose readers all pause early and resume together.
//
// The senders start together once all transfers are open. Their first burst can starve the delayed link,
// which runs in the same process, and a node does not open calls to a peer from which nothing arrives.
type slowTransfers struct {
	content []byte
	sent    atomic.Int64 // writes, by all senders
	paused  atomic.Int32 // readers
	opened  atomic.Int32 // transfers that have reached the backend
	start   chan struct{}
	resume  chan struct{}
}

// send waits for the common start, and then writes the content in pieces of the given size.
func (x *slowTransfers) send(size int, write func([]byte) error) error {
	<-x.start
	for rest := x.content; len(rest) > 0; rest = rest[min(size, len(rest)):] {
		if err := write(rest[:min(size, len(rest))]); err != nil {
			return err
		}
		x.sent.Add(1)
	}
	return nil
}

// receive reads the content and verifies it. It reads the first 256 KiB quickly, so that the flow control windows grow, and
// then pauses until x.resume is closed.
func (x *slowTransfers) receive(read func() ([]byte, error)) error {
	rest := x.content
	pause := sync.OnceFunc(func() { x.paused.Add(1); <-x.resume })
	defer pause() // a reader that fails early must also count as paused
	for {
		data, err := read()
		if !bytes.HasPrefix(rest, data) {
			return fmt.Errorf("wrong data with %d bytes left", len(rest))
		}
		rest = rest[len(data):]
		if errors.Is(err, io.EOF) && len(rest) == 0 {
			return nil
		} else if err != nil {
			return fmt.Errorf("%d bytes left: %w", len(rest), err)
		}
		if len(x.content)-len(rest) >= 256<<10 {
			pause()
		}
	}
}

// overTCP runs one end of a transfer.
func (x *slowTransfers) overTCP(conn net.Conn, sender bool) error {
	if !sender {
		buffer := make([]byte, 64<<10)
		err := x.receive(func() ([]byte, error) { n, err := conn.Read(buffer); return buffer[:n], err })
		if err == nil {
			_, err = conn.Write([]byte{1})
		}
		return err
	}
	err := x.send(64<<10, func(b []byte) error { _, err := conn.Write(b); return err })
	if err == nil {
		_ = conn.(*net.TCPConn).CloseWrite()
		_, err = io.ReadFull(conn, make([]byte, 1)) // the receiver's confirmation
	}
	return err
}

type messageStream interface {
	SendMsg(any) error
	RecvMsg(any) error
}

// overGRPC runs one end of a transfer in messages of the given size.
func (x *slowTransfers) overGRPC(s messageStream, sender bool, size int) error {
	if sender {
		return x.send(size, func(b []byte) error { return s.SendMsg(wrapperspb.Bytes(b)) })
	}
	return x.receive(func() ([]byte, error) { m := new(wrapperspb.BytesValue); err := s.RecvMsg(m); return m.GetValue(), err })
}

// throughTunnel returns a function that runs one transfer through a new TCP route and forward.
func (x *slowTransfers) throughTunnel(t *testing.T, far, near *site) func(upload bool) error {
	l := listenLoopback(t)
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go func() {
				defer conn.Close()
				// The client sends 't' (true) for an upload, and 'f' (false) for a download, in which the backend is the
				// sender.
				var kind [1]byte
				if _, err := conn.Read(kind[:]); err == nil { // a health check sends nothing
					x.opened.Add(1)
					_ = x.overTCP(conn, kind[0] == 'f') // the client sees any failure
				}
			}()
		}
	}()
	address := connect(far, near, "tcp", "files", l.Addr().String())
	return func(upload bool) error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(10 * clitest.Timeout))
		_, _ = io.WriteString(conn, strconv.FormatBool(upload)[:1])
		return x.overTCP(conn, upload)
	}
}

// throughGRPC is like throughTunnel, for a gRPC service whose messages have the given size.
func (x *slowTransfers) throughGRPC(t *testing.T, far, near *site, size int, flags ...string) func(upload bool) error {
	l := listenLoopback(t)
	server := grpc.NewServer(grpc.StaticStreamWindowSize(64<<10), grpc.StaticConnWindowSize(4<<20),
		grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
			method, _ := grpc.Method(s.Context())
			if !strings.HasPrefix(method, "/lab.") {
				return status.Error(codes.Unimplemented, "unknown method")
			}
			x.opened.Add(1)
			// The method is "true" for an upload, and "false" for a download, in which the backend is the sender.
			return x.overGRPC(s, strings.HasSuffix(method, "/false"), size)
		}))
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	service := fmt.Sprint("lab.Files", size)
	conn := dialGRPC(t, connect(far, near, "grpc", service, l.Addr().String(), flags...),
		grpc.WithStaticStreamWindowSize(64<<10), grpc.WithStaticConnWindowSize(4<<20))
	return func(upload bool) error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*clitest.Timeout)
		defer cancel()
		s, err := conn.NewStream(ctx, bidirectional, fmt.Sprintf("/%s/%t", service, upload))
		if err != nil {
			return err
		}
		err = x.overGRPC(s, upload, size)
		if !upload {
			return err
		}
		// An upload has succeeded only if the backend ends the stream without an error.
		_ = s.CloseSend()
		if end := s.RecvMsg(new(wrapperspb.BytesValue)); !errors.Is(end, io.EOF) {
			return end
		}
		return err
	}
}

// Each node has the memory of a small sidecar, and carries 100 uploads and 100 downloads whose readers stall. All transfers
// must complete, and no node may exceed its memory. The soak tier transfers 12 MB each, and also tries each kind of transfer
// alone.
func TestSlowReadersWithinAMemoryLimit(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	if testenv.Race {
		t.Skip("the race detector multiplies the memory of a node")
	}
	kinds := []string{"tunnel", "64KiB", "1MB", "3MB"}
	t.Run("mixed", func(t *testing.T) { transferToSlowReaders(t, false, kinds...) })
	t.Run("cut off", func(t *testing.T) { transferToSlowReaders(t, true, kinds...) })
	for _, kind := range testenv.ByTier(nil, nil, append(kinds, "connection")) {
		t.Run(kind, func(t *testing.T) { transferToSlowReaders(t, false, kind) })
	}
}

// transferToSlowReaders runs 200 transfers of the given kinds between two nodes with limited memory. A kind is "tunnel" for
// TCP, a message size for gRPC, or "connection" for gRPC that is balanced per connection. If cut is set, the nodes
// then lose their connections for some time.
func transferToSlowReaders(t *testing.T, cut bool, kinds ...string) {
	const transfers = 200
	x := &slowTransfers{content: make([]byte, testenv.ByTier(0, 4_000_000, 12_000_000))}
	x.start, x.resume = make(chan struct{}), make(chan struct{})
	_, _ = rand.NewChaCha8([32]byte{}).Read(x.content)
	far, near := newSite(t, "far"), newSite(t, "near")
	link := distantPair(t, far, near, 25*time.Millisecond, func(s *site) {
		defer s.limitMemory()()
		s.start()
	})
	var ways []func(upload bool) error
	for _, kind := range kinds {
		switch kind {
		case "tunnel":
			ways = append(ways, x.throughTunnel(t, far, near))
		case "connection":
			ways = append(ways, x.throughGRPC(t, far, near, 1_000_000, "--balance", "connection"))
		default:
			ways = append(ways, x.throughGRPC(t, far, near, map[string]int{"64KiB": 64 << 10, "1MB": 1_000_000, "3MB": 3_000_000}[kind]))
		}
	}
	results := make(chan error, transfers)
	for i := range transfers {
		// Each kind in turn gets one upload and one download.
		go func() { results <- ways[i/2%len(ways)](i%2 == 0) }()
	}
	ticker := time.NewTicker(500 * time.Millisecond)
	defer ticker.Stop()
	for deadline := time.Now().Add(clitest.Timeout); x.opened.Load() < transfers && time.Now().Before(deadline); {
		<-ticker.C
	}
	if opened := x.opened.Load(); opened < transfers {
		t.Errorf("only %d of %d transfers have reached the backend", opened, transfers)
	}
	close(x.start)
	// Wait until all readers have paused and the senders have made no progress for one tick, which means that all buffers are
	// full. The node checks its memory several times per tick. A result at this point is a failure, and ends the wait.
	for before := int64(-1); len(results) == 0 && (x.paused.Load() < transfers || before != x.sent.Load()); {
		before = x.sent.Load()
		<-ticker.C
	}
	close(x.resume)
	if cut {
		cutAtFullSpeed(t, x, link, near)
	}
	var failures []error
	for range transfers {
		if err := <-results; err != nil {
			failures = append(failures, err)
		}
	}
	if len(failures) > 0 {
		t.Fatalf("%d of %d transfers failed, first with: %v", len(failures), transfers, failures[0])
	}
	for _, s := range []*site{near, far} {
		peak := s.peakMemory()
		t.Logf("%s: peak resident memory %d MiB", s.name, peak)
		if peak > containerMiB {
			t.Errorf("%s used %d MiB, want at most %d", s.name, peak, containerMiB)
		}
	}
}

// cutAtFullSpeed cuts the link once the transfers have resumed, and restores it when the caller has noticed that.
func cutAtFullSpeed(t *testing.T, x *slowTransfers, link *cuttable, caller *site) {
	paused := x.sent.Load()
	pollUntil(t, clitest.Timeout, func() error {
		if x.sent.Load() < paused+100 {
			return errors.New("the transfers have not resumed")
		}
		return nil
	})

	defer link.cut()()
	pollUntil(t, clitest.Timeout, func() error {
		if len(caller.snapshot().Self.Status.Waiting) == 0 {
			return errors.New("no session is waiting")
		}
		return nil
	})
}
