package integration

import (
	"context"
	"fmt"
	"net"
	"os"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// rulesOfAbsentNode gives the commands that edit rules something to change. It takes the path of a program.
const rulesOfAbsentNode = `name = "old"

[[route]]
service = "db"
protocol = "tcp"
backend = "127.0.0.1:2"
allow = ["*"]

[[forward]]
service = "db"
protocol = "tcp"
listen = "127.0.0.1:3"
allow = ["*"]

[[on]]
event = ["alive"]
run = [%q]
`

var (
	falseCause = regexp.MustCompile(`(?i)rpc error|context (deadline|cancel)|preface|goaway|transport|EOF|connection (error|reset)|` +
		`broken pipe|dial unix|rejected|interrupted`)
	trueCause = regexp.MustCompile(`(has|is) stopped|no node is running|timed out waiting for the node|not running|no response`)
)

// errNodeStopped is the answer of a node that is stopping.
func errNodeStopped() error {
	s, _ := status.New(codes.Unknown, "the node is stopped").WithDetails(&errdetails.ErrorInfo{Domain: "g2g.admin", Reason: "stopped"})
	return s.Err()
}

// absentNode returns a data directory with an admin socket that nothing serves yet.
func absentNode(t *testing.T) (dir string, socket net.Listener) {
	dir = testenv.ShortTempDir(t)
	if err := clitest.WriteFile(dir, config.FileName, fmt.Sprintf(rulesOfAbsentNode, must(os.Executable()))); err != nil {
		t.Fatal(err)
	}
	socket, err := net.Listen("unix", host.AdminSocket(dir))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })
	return dir, socket
}

// stopAtFirstCall serves a node that passes the check of its release, and then ends with last at the first real call.
func stopAtFirstCall(t *testing.T, socket net.Listener, last func(*grpc.Server, grpc.ServerStream) error) {
	var server *grpc.Server
	server = grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		var request adminpb.InspectRequest
		method, _ := grpc.MethodFromServerStream(stream)
		if method == adminpb.Admin_Inspect_FullMethodName && stream.RecvMsg(&request) == nil && request.GetPeer() == "" {
			return status.Error(codes.InvalidArgument, "inspect: a peer is required")
		}
		return last(server, stream)
	}))
	go func() { _ = server.Serve(socket) }()
	t.Cleanup(server.Stop)
}

func crash(server *grpc.Server, stream grpc.ServerStream) error {
	go server.Stop()
	<-stream.Context().Done()
	return nil
}

func refuse(server *grpc.Server, _ grpc.ServerStream) error {
	go server.GracefulStop()
	return errNodeStopped()
}

// No command shows a library's error, or claims a rejection, if the node stops or hangs.
func TestCommandsNameAnAbsentNode(t *testing.T) {
	for name, last := range map[string]func(*grpc.Server, grpc.ServerStream) error{"crashes": crash, "stops": refuse, "is frozen": nil} {
		t.Run(name, func(t *testing.T) {
			isFrozen := last == nil
			if isFrozen {
				testenv.Long(t)
			}
			t.Parallel()

			key, _ := clitest.ServeEvictor(t, nil).FounderKey(t)
			var commands sync.WaitGroup
			for _, line := range append([]string{"leave", "config check"}, nodeCommands...) {
				line = strings.Replace(line, "wait --for", "wait --timeout 1s --for", 1)
				line = strings.NewReplacer(" add db", " add other", " add alive", " add dead").Replace(line)
				follows := strings.HasSuffix(line, "--follow") || strings.HasSuffix(line, "--watch")
				if follows && !isFrozen {
					continue // it waits a minute for the node to return
				}
				if line == "join -" {
					continue // it fails for lack of a token before it calls the node
				}
				if line == "restart" && runtime.GOOS == "windows" {
					continue // it fails there before it calls the node
				}
				dir, socket := absentNode(t)
				outputs := t.TempDir()
				if !isFrozen {
					stopAtFirstCall(t, socket, last)
				}

				commands.Go(func() {
					stdin, args := expandCommand(line, key, outputs)
					got := runUntil(t.Context(), stdin, []string{"G2G_DIR=" + dir}, args...)
					said := strings.ReplaceAll(got.out+got.err, dir, "DIR")
					if falseCause.MatchString(said) || (got.code != cli.ExitDone && !trueCause.MatchString(said)) {
						t.Errorf("g2g %s: got exit status %d and %q, want the true cause", line, got.code, said)
					}
				})
			}
			commands.Wait()
		})
	}
}

// A restartingNode fails its first real call as an old program does, and then answers as the new one.
type restartingNode struct {
	*clitest.FakeNode
	calls atomic.Int32
}

func (n *restartingNode) failFirst() error {
	if n.calls.Add(1) == 1 {
		return errNodeStopped()
	}
	return nil
}

func (n *restartingNode) Reload(context.Context, *adminpb.ReloadRequest) (*adminpb.ReloadResponse, error) {
	return &adminpb.ReloadResponse{}, n.failFirst()
}

func (n *restartingNode) Events(*adminpb.EventsRequest, adminpb.Admin_EventsServer) error {
	return n.failFirst()
}

func (n *restartingNode) Rotate(context.Context, *adminpb.RotateRequest) (*adminpb.RotateResponse, error) {
	return &adminpb.RotateResponse{}, n.failFirst()
}

// A call that a restart has failed is repeated only if that can do no harm.
func TestOnlySafeCallsAreRepeated(t *testing.T) {
	t.Parallel()
	var commands sync.WaitGroup
	for _, c := range []struct {
		line  string
		code  int
		calls int32
	}{
		{"reload", cli.ExitDone, 2},
		{"events", cli.ExitDone, 2},
		{"cert rotate", cli.ExitUnreachable, 1},
	} {
		node := &restartingNode{FakeNode: &clitest.FakeNode{Shows: []*adminpb.Snapshot{clitest.FakeSnapshot()}}}
		clitest.ServeAdmin(t, node.FakeNode, node)
		commands.Go(func() {
			got := run(t, "", []string{"G2G_DIR=" + node.Dir}, strings.Fields(c.line)...)
			if got.code != c.code || node.calls.Load() != c.calls {
				t.Errorf("g2g %s: got %+v after %d calls, want exit status %d after %d", c.line, got, node.calls.Load(), c.code, c.calls)
			}
		})
	}
	commands.Wait()
}
