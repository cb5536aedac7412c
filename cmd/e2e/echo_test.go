package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
)

const echoUnary, echoStream = "/test.Echo/Unary", "/test.Echo/Stream"

// A loadView holds the results of the callers of one process.
type loadView struct {
	Calls, Failed, Messages   int64
	Certificates, Connections int      // distinct certificates and connections of incoming calls
	Failures                  []string // the first few
	LatestMS                  float64  // largest latency of a unary call, without the server's wait
}

// echoMain is a program that embeds a node, as a user would write it. It runs the node in --dir and serves test.Echo. The line
// "load NAME..." on stdin makes it call those peers continuously, with streams and with unary calls of 5 to 500 ms, without
// deadlines or retries. The line "end" stops the calls and prints a loadView.
func echoMain() {
	if err := echoRun(os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// echoRun runs the node in dir, with the directory's name as its own, until SIGTERM arrives or the node stops.
func echoRun(dir string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	cfg := config.Default()
	cfg.Name = dir[strings.LastIndexByte(dir, '/')+1:]
	cfg.Gossip.Listen, cfg.Register.Listen = "127.0.0.1:0", "127.0.0.1:0"
	cfg.Leaf.Life = time.Minute // the minimum: a connection lives for 10 s
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	l := &echoLoad{certificates: map[string]bool{}, connections: map[string]bool{}}
	setup := func(n *node.Node) error { l.node = n; return nil }
	lists := map[string]node.AllowList{"*": node.Allow("*")}
	n, err := node.Start(ctx, dir, cfg, node.Options{Log: log, Services: l.register, Allow: lists, Setup: setup})
	if err != nil {
		return err
	}
	fmt.Printf("ready name=%s gossip=%s\n", cfg.Name, n.Info().Gossip)
	go l.readCommands()
	select {
	case <-ctx.Done():
	case <-n.Done():
	}
	return n.Close()
}

// echoLoad serves echo and calls it.
type echoLoad struct {
	node    *node.Node
	callers sync.WaitGroup
	ended   context.Context //nolint:containedctx // it ends all callers
	end     context.CancelFunc

	mu           sync.Mutex
	seen         loadView
	certificates map[string]bool
	connections  map[string]bool
}

// readCommands executes the "load" and "end" lines on stdin, which echoMain describes.
func (l *echoLoad) readCommands() {
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		words := strings.Fields(lines.Text())
		switch {
		case len(words) > 1 && words[0] == "load":
			l.ended, l.end = context.WithCancel(context.Background())
			for _, name := range words[1:] {
				l.callers.Go(func() { l.call(name) })
				l.callers.Go(func() { l.stream(name) })
			}
		case len(words) == 1 && words[0] == "end":
			l.end()
			l.callers.Wait()
			l.mu.Lock()
			l.seen.Certificates, l.seen.Connections = len(l.certificates), len(l.connections)
			_ = json.NewEncoder(os.Stdout).Encode(l.seen)
			l.mu.Unlock()
		}
	}
}

// update calls f with l.mu held.
func (l *echoLoad) update(f func(*loadView)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(&l.seen)
}

// recordFailure counts a failure, and keeps the messages of the first five.
func (l *echoLoad) recordFailure(format string, args ...any) {
	l.update(func(v *loadView) {
		v.Failed++
		if len(v.Failures) < 5 {
			v.Failures = append(v.Failures, fmt.Sprintf(format, args...))
		}
	})
}

// call makes unary calls to a peer, one after another, until the load ends.
func (l *echoLoad) call(name string) {
	conn, err := l.node.Dial(context.Background(), name)
	if err != nil {
		l.recordFailure("dial %s: %v", name, err)
		return
	}
	for l.ended.Err() == nil {
		wait := 5*time.Millisecond + rand.N(495*time.Millisecond)
		out := new(durationpb.Duration)
		began := time.Now()
		err := conn.Invoke(context.Background(), echoUnary, durationpb.New(wait), out)
		if err == nil && out.AsDuration() != wait {
			err = errors.New("the reply differs from the request")
		}
		took := time.Since(began)
		if err != nil {
			l.recordFailure("call %s: %v after %s of %s", name, err, took, wait)
		}
		l.update(func(v *loadView) {
			v.Calls++
			v.LatestMS = max(v.LatestMS, (took-wait).Seconds()*1000)
		})
	}
}

// stream exchanges messages on one stream, which must stay open until the load ends.
func (l *echoLoad) stream(name string) {
	if err := l.converse(name); err != nil {
		l.recordFailure("stream to %s: %v", name, err)
	}
}

// converse opens a stream to the named peer, and exchanges messages until the load ends or the stream fails.
func (l *echoLoad) converse(name string) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	conn, err := l.node.Dial(ctx, name)
	if err != nil {
		return err
	}
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, echoStream)
	if err != nil {
		return err
	}
	for l.ended.Err() == nil {
		if err := s.SendMsg(durationpb.New(100 * time.Millisecond)); err != nil {
			return s.RecvMsg(new(durationpb.Duration)) // returns the stream's status
		}
		if err := s.RecvMsg(new(durationpb.Duration)); err != nil {
			return err
		}
		l.update(func(v *loadView) { v.Messages++ })
	}
	return nil
}

// answer echoes a request after waiting for the duration that it contains. It also records the caller's certificate and
// connection.
func (l *echoLoad) answer(ctx context.Context, in *durationpb.Duration) (*durationpb.Duration, error) {
	if p, ok := peer.FromContext(ctx); ok {
		info := p.AuthInfo.(credentials.TLSInfo)
		l.update(func(*loadView) {
			l.certificates[string(info.State.PeerCertificates[0].Raw)] = true
			l.connections[p.Addr.String()] = true
		})
	}
	select {
	case <-time.After(in.AsDuration()):
		return in, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (l *echoLoad) register(r grpc.ServiceRegistrar) {
	r.RegisterService(&grpc.ServiceDesc{
		ServiceName: "test.Echo",
		Methods: []grpc.MethodDesc{{MethodName: "Unary", Handler: func(_ any, ctx context.Context, decode func(any) error, wrap grpc.UnaryServerInterceptor) (any, error) {
			in := new(durationpb.Duration)
			if err := decode(in); err != nil {
				return nil, err
			}
			return wrap(ctx, in, &grpc.UnaryServerInfo{FullMethod: echoUnary}, func(ctx context.Context, in any) (any, error) {
				return l.answer(ctx, in.(*durationpb.Duration))
			})
		}}},
		Streams: []grpc.StreamDesc{{StreamName: "Stream", ServerStreams: true, ClientStreams: true, Handler: l.serveStream}},
	}, nil)
}

func (l *echoLoad) serveStream(_ any, s grpc.ServerStream) error {
	in := new(durationpb.Duration)
	for {
		if err := s.RecvMsg(in); err != nil {
			return err
		}
		out, err := l.answer(s.Context(), in)
		if err != nil {
			return err
		}
		if err := s.SendMsg(out); err != nil {
			return err
		}
	}
}
