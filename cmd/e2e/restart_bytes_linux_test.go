package e2e

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// Whatever its entrance, its pace and its half-closes, a connection carries every byte once and in order while either node
// restarts, or both at once. No new connection fails, and no node counts a failure. RESTART_SEED selects other connections.
func TestRestartKeepsEveryByte(t *testing.T) {
	testenv.Long(t)
	seed := uint64(envInt(t, "RESTART_SEED", 1)) //nolint:gosec // any value will do
	random := rand.New(rand.NewPCG(seed, 0))
	far, near := pair(t)
	m := &byteModel{t: t, flows: map[uint32]*modelFlow{}}
	m.finishing, m.finish = context.WithCancel(t.Context())
	entrances := m.openEntrances(far, near)

	for _, enter := range entrances {
		m.start(enter, modelDirection{}, modelDirection{size: 900_000, stalled: true}) // its stream ends before it is read
		for range 3 {
			m.start(enter, randomDirection(random), randomDirection(random))
		}
	}
	stopNew := m.keepConnecting(entrances)

	// The provider restarts last, because it counts the attempts that a restarting caller has canceled.
	rounds := [][]*site{{far, near}, {near}, {far}}
	for i := range testenv.ByTier(3, 3, 30) {
		var restarts sync.WaitGroup
		for _, s := range rounds[i%len(rounds)] {
			restarts.Go(func() {
				if result, messages := s.restart(); result.Cut > 0 {
					t.Errorf("restart %d of %s: got %+v and %q, want nothing cut", i, s.name, result, messages)
				}
			})
		}
		restarts.Wait()
	}

	stopNew()
	m.finish()
	m.running.Wait()
	for _, s := range []*site{far, near} {
		if _, failed := s.finishedCalls(); failed > 0 {
			t.Errorf("%s counts %d failed calls, want none", s.name, failed)
		}
	}
}

// A modelDirection is how one end of a connection writes, and how the other reads that.
type modelDirection struct {
	size     int           // bytes until the half-close; negative to write until the restarts are over
	writeGap time.Duration // between two writes
	readGap  time.Duration
	stalled  bool // nothing is read until the restarts are over
}

func randomDirection(random *rand.Rand) modelDirection {
	const slow = 20 * time.Millisecond
	return modelDirection{
		size:     []int{-1, -1, -1, 0, 300_000}[random.IntN(5)],
		writeGap: []time.Duration{0, slow, time.Hour}[random.IntN(3)],
		readGap:  []time.Duration{time.Millisecond, slow}[random.IntN(2)],
		stalled:  random.IntN(3) == 0,
	}
}

// A modelFlow is one connection. Its client sends the flow's number first.
type modelFlow struct {
	up, down modelDirection
	accepted chan net.Conn
}

type byteModel struct {
	t         *testing.T
	finishing context.Context //nolint:containedctx // ends when the restarts are over
	finish    context.CancelFunc
	running   sync.WaitGroup

	mu    sync.Mutex
	flows map[uint32]*modelFlow
}

// An entrance is one way to connect to the model's backend.
type entrance struct {
	name string
	dial func() (net.Conn, error)
}

// openEntrances starts the backend, and returns every kind of connection to it that can pause.
func (m *byteModel) openEntrances(far, near *site) []entrance {
	backend := listenLoopback(m.t)
	go m.accept(backend)

	port := connect(far, near, "tcp", "bytes", backend.Addr().String())
	socket := filepath.Join(testenv.ShortTempDir(m.t), "bytes.sock")
	near.run("forward", "add", "bytes", "--protocol", "tcp", "--listen", "unix:"+socket, "--allow", far.name)
	proxy := near.run("forward", "add", "*", "--protocol", "http-proxy", "--listen", "127.0.0.1:0", "--allow", far.name, "-o", "name")
	far.run("route", "add", "own", "--protocol", "tcp", "--backend", backend.Addr().String(), "--allow", "*")
	own := far.run("forward", "add", "own", "--protocol", "tcp", "--listen", "127.0.0.1:0", "--allow", "*", "--local", "-o", "name")

	return []entrance{
		{"a port", func() (net.Conn, error) { return net.Dial("tcp", port) }},
		{"a Unix socket", func() (net.Conn, error) { return net.Dial("unix", socket) }},
		{"CONNECT to a service", func() (net.Conn, error) { return dialConnect(proxy, "bytes.g2g:1") }},
		{"CONNECT to a member", func() (net.Conn, error) { return dialConnect(proxy, "bytes.far.g2g:1") }},
		{"the node's own route", func() (net.Conn, error) { return net.Dial("tcp", own) }},
	}
}

// dialConnect opens a tunnel through an HTTP proxy to a backend that does not speak first.
func dialConnect(proxy, host string) (net.Conn, error) {
	conn, err := net.Dial("tcp", proxy)
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(conn, "CONNECT %s HTTP/1.1\r\nHost: %[1]s\r\n\r\n", host)
	response, err := http.ReadResponse(bufio.NewReader(conn), nil) //nolint:bodyclose // the body is the tunnel
	if err == nil && response.StatusCode != http.StatusOK {
		reason, _ := io.ReadAll(response.Body)
		err = fmt.Errorf("%s: %s", response.Status, reason)
	}
	if err != nil {
		_ = conn.Close()
	}
	return conn, err
}

// accept passes each connection to its flow. The node's health checks send no number.
func (m *byteModel) accept(l net.Listener) {
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
		go func() {
			var number uint32
			if binary.Read(conn, binary.BigEndian, &number) != nil {
				_ = conn.Close()
				return
			}
			m.mu.Lock()
			defer m.mu.Unlock()
			m.flows[number].accepted <- conn
		}()
	}
}

// start opens a connection, and checks both of its directions in the background.
func (m *byteModel) start(enter entrance, up, down modelDirection) {
	flow := &modelFlow{up: up, down: down, accepted: make(chan net.Conn, 1)}
	m.mu.Lock()
	number := uint32(len(m.flows)) //nolint:gosec // few
	m.flows[number] = flow
	m.mu.Unlock()

	fail := func(err error) {
		if err != nil {
			m.t.Errorf("connection %d through %s, up %+v, down %+v: %v", number, enter.name, up, down, err)
		}
	}
	client, err := enter.dial()
	if err != nil {
		fail(err)
		return
	}
	_ = binary.Write(client, binary.BigEndian, number) // the backend then never gets it

	select {
	case server := <-flow.accepted:
		m.running.Go(func() {
			defer client.Close()
			defer server.Close()
			upErr := make(chan error, 1)
			go func() { upErr <- m.carry(client, server, up, 2*number) }()
			fail(errors.Join(m.carry(server, client, down, 2*number+1), <-upErr))
		})
	case <-time.After(clitest.Timeout):
		fail(errors.New("it has not reached the backend"))
	}
}

// carry writes a stream of random bytes to one connection, and checks that the other reads all of it and then its end.
func (m *byteModel) carry(from, to net.Conn, d modelDirection, stream uint32) error {
	var seed [32]byte
	binary.BigEndian.PutUint32(seed[:], stream)
	written := make(chan int, 1)
	go func() { written <- m.write(from, d, rand.NewChaCha8(seed)) }()

	if d.stalled {
		<-m.finishing.Done()
	}
	expected, got, want := rand.NewChaCha8(seed), make([]byte, 64<<10), make([]byte, 64<<10)
	for total := 0; ; cli.Pause(m.finishing, d.readGap) {
		_ = to.SetReadDeadline(time.Now().Add(5 * clitest.Timeout))
		n, err := to.Read(got)
		_, _ = expected.Read(want[:n])
		if !bytes.Equal(got[:n], want[:n]) {
			return fmt.Errorf("wrong bytes after %d", total)
		}
		total += n
		if err == nil {
			continue
		}
		if !errors.Is(err, io.EOF) {
			return fmt.Errorf("after %d bytes: %w", total, err)
		}
		if sent := <-written; total != sent {
			return fmt.Errorf("a clean end after %d of %d bytes", total, sent)
		}
		return nil
	}
}

// write writes as d says, half-closes the connection, and returns the number of bytes, or -1 after an error.
func (m *byteModel) write(to net.Conn, d modelDirection, source io.Reader) (total int) {
	chunk := make([]byte, 30_000)
	for total != d.size && (d.size >= 0 || m.finishing.Err() == nil) {
		_, _ = source.Read(chunk)
		if _, err := to.Write(chunk); err != nil {
			return -1
		}
		total += len(chunk)
		cli.Pause(m.finishing, d.writeGap)
	}
	_ = to.(interface{ CloseWrite() error }).CloseWrite() // the reader notices a failure
	return total
}

// keepConnecting opens short connections through all entrances in turn, until stop is called.
func (m *byteModel) keepConnecting(entrances []entrance) (stop func()) {
	ctx, cancel := context.WithCancel(m.t.Context())
	var loops sync.WaitGroup
	for _, enter := range entrances {
		loops.Go(func() {
			for ; ctx.Err() == nil; cli.Pause(ctx, 30*time.Millisecond) {
				m.start(enter, modelDirection{size: 30_000}, modelDirection{size: 30_000})
			}
		})
	}
	return func() {
		cancel()
		loops.Wait()
	}
}
