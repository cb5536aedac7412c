package e2e

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A stream or a TCP session of a shop carries shopMessages messages, one every shopInterval.
const shopMessages, shopInterval = 6, 50 * time.Millisecond

// shopClientKey is the request header in which a client of a shop names itself. A TCP client sends its name as a line.
const shopClientKey = "shop-client"

// A shop is a backend with a gRPC and a TCP server. It listens on Unix sockets, so that it can restart at the same addresses.
type shop struct {
	t          *testing.T
	grpcSocket string
	tcpSocket  string
	stop       func() // ends all calls and sessions abruptly

	mu      sync.Mutex
	clients map[string]bool // those that have begun a call or a session
	denied  string          // a method that fails with PERMISSION_DENIED
}

func startShop(t *testing.T) *shop {
	dir := testenv.ShortTempDir(t)
	s := &shop{t: t, grpcSocket: filepath.Join(dir, "grpc"), tcpSocket: filepath.Join(dir, "tcp"), clients: map[string]bool{}}
	s.start()
	t.Cleanup(func() { s.stop() })
	return s
}

func (s *shop) start() {
	listen := func(socket string) net.Listener {
		l, err := net.Listen("unix", socket)
		if err != nil {
			s.t.Fatal(err)
		}
		return l
	}
	calls, sessions := listen(s.grpcSocket), listen(s.tcpSocket)
	server := grpc.NewServer(grpc.UnknownServiceHandler(s.serveCall))
	running, cancel := context.WithCancel(context.Background())
	s.stop = func() {
		cancel()
		server.Stop()
		_ = calls.Close()
		_ = sessions.Close()
	}
	go func() { _ = server.Serve(calls) }()
	go func() {
		for {
			conn, err := sessions.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(running, func() { _ = conn.Close() })
			go s.serveSession(conn)
		}
	}()
}

func (s *shop) record(client string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clients[client] = true
}

// takeClients returns the clients that have begun a call or a session since the previous takeClients.
func (s *shop) takeClients() map[string]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	clients := s.clients
	s.clients = map[string]bool{}
	return clients
}

func (s *shop) deny(method string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.denied = method
}

func (s *shop) denies(method string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.denied == method
}

// serveSession echoes lines.
func (s *shop) serveSession(conn net.Conn) {
	defer conn.Close()
	lines := bufio.NewScanner(conn)
	for first := true; lines.Scan(); first = false {
		if first {
			s.record(lines.Text())
		}
		fmt.Fprintln(conn, lines.Text())
	}
}

// serveCall implements every service. Watch is a server stream, Upload answers the last of its requests, and all other methods
// echo each request.
func (s *shop) serveCall(_ any, stream grpc.ServerStream) error {
	method, _ := grpc.Method(stream.Context())
	client := metadata.ValueFromIncomingContext(stream.Context(), shopClientKey)
	if len(client) == 0 { // a route's health check
		return status.Error(codes.Unimplemented, "unknown method")
	}
	s.record(client[0])
	if s.denies(method) {
		return status.Error(codes.PermissionDenied, "the secret is wrong")
	}
	last := new(wrapperspb.Int32Value)
	for {
		request := new(wrapperspb.Int32Value)
		err := stream.RecvMsg(request)
		switch {
		case errors.Is(err, io.EOF) && path.Base(method) == "Upload":
			return stream.SendMsg(last)
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case path.Base(method) == "Watch":
			return paced(func(i int32) error { return stream.SendMsg(wrapperspb.Int32(i)) })
		case path.Base(method) != "Upload":
			if err := stream.SendMsg(request); err != nil {
				return err
			}
		}
		last = request
	}
}

// paced calls step with the numbers from 1 to shopMessages, one every shopInterval, until it fails.
func paced(step func(int32) error) error {
	ticks := time.NewTicker(shopInterval)
	defer ticks.Stop()
	for i := int32(1); i <= shopMessages; i++ {
		<-ticks.C
		if err := step(i); err != nil {
			return err
		}
	}
	return nil
}

// A shopClient makes calls of one gRPC service through a forward. It does not retry.
type shopClient struct {
	name    string
	conn    *grpc.ClientConn
	service string
}

func (c shopClient) context() (context.Context, context.CancelFunc) {
	return context.WithTimeout(metadata.AppendToOutgoingContext(context.Background(), shopClientKey, c.name), clitest.Timeout)
}

// call makes a unary call.
func (c shopClient) call(method string) error {
	ctx, cancel := c.context()
	defer cancel()
	return c.conn.Invoke(ctx, "/"+c.service+"/"+method, wrapperspb.Int32(1), new(wrapperspb.Int32Value))
}

// stream opens a stream and passes it to use. It then half-closes the stream, which must end after the given responses.
func (c shopClient) stream(method string, responses []int32, use func(grpc.ClientStream) error) error {
	ctx, cancel := c.context()
	defer cancel()
	stream, err := c.conn.NewStream(ctx, bidirectional, "/"+c.service+"/"+method)
	if err != nil {
		return err
	}
	err = use(stream)
	if err != nil && !errors.Is(err, io.EOF) { // after io.EOF, RecvMsg returns the status
		return err
	}
	_ = stream.CloseSend()
	response := new(wrapperspb.Int32Value)
	for _, want := range responses {
		if err := stream.RecvMsg(response); err != nil {
			return err
		}
		if response.GetValue() != want {
			return fmt.Errorf("got the response %d, want %d", response.GetValue(), want)
		}
	}
	if err := stream.RecvMsg(response); !errors.Is(err, io.EOF) {
		return fmt.Errorf("got %v, want the end of the stream", err) //nolint:errorlint // it can be nil
	}
	return nil
}

func (c shopClient) watch() error {
	var all []int32
	for i := range int32(shopMessages) {
		all = append(all, i+1)
	}
	return c.stream("Watch", all, func(s grpc.ClientStream) error { return s.SendMsg(wrapperspb.Int32(0)) })
}

func (c shopClient) upload() error {
	return c.stream("Upload", []int32{shopMessages}, func(s grpc.ClientStream) error {
		return paced(func(i int32) error { return s.SendMsg(wrapperspb.Int32(i)) })
	})
}

// uploadInBulk sends 1 MiB without a pause, so that much of it is on its way before a refusal can arrive. The shop reads each
// message as the number 0.
func (c shopClient) uploadInBulk() error {
	chunk := wrapperspb.Bytes(make([]byte, 64<<10))
	return c.stream("Upload", []int32{0}, func(s grpc.ClientStream) error {
		for range 16 {
			if err := s.SendMsg(chunk); err != nil {
				return err
			}
		}
		return nil
	})
}

// A conversation decides how long a session lasts. Each call of exchange sends a message and waits for its echo.
type conversation func(exchange func() error) error

// converse holds a conversation on a bidirectional stream.
func (c shopClient) converse(talk conversation) error {
	return c.stream("Echo", nil, func(s grpc.ClientStream) error {
		return talk(func() error {
			_ = s.SendMsg(wrapperspb.Int32(1)) // RecvMsg returns the status
			if err := s.RecvMsg(new(wrapperspb.Int32Value)); err != nil {
				return fmt.Errorf("the stream ended early: %v", err) //nolint:errorlint // io.EOF is a failure here
			}
			return nil
		})
	})
}

// converseOverTCP holds a conversation on a new TCP connection.
func converseOverTCP(name, address string, talk conversation) error {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(clitest.Timeout))
	echoes := bufio.NewReader(conn)
	return talk(func() error {
		fmt.Fprintln(conn, name)
		echo, err := echoes.ReadString('\n')
		if err == nil && strings.TrimSpace(echo) != name {
			return fmt.Errorf("got the echo %q, want %q", echo, name)
		}
		return err
	})
}
