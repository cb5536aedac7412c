package e2e

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// TestSessionsSurviveAChangeOfNetworks moves the caller's host and then the provider's behind another NAT, while an SSH
// session, PostgreSQL transactions and a gRPC stream are open between them.
func TestSessionsSurviveAChangeOfNetworks(t *testing.T) {
	testenv.Long(t)
	testenv.NeedRoot(t, "create network namespaces")
	testenv.NeedPrograms(t, "psql")
	parallel(t)
	db := startSharedDatabase(t)

	// Goroutines run both cases at once, whatever -parallel is.
	var cases sync.WaitGroup
	for path, mover := range map[outagePath]string{pathNATs: "caller", pathRelay: "provider"} {
		cases.Go(func() {
			t.Run(mover, func(t *testing.T) {
				n := startOutageNetwork(t, path, db)
				n.checkMove(mover, append(n.openSessions(), n.openStream()))
			})
		})
	}
	cases.Wait()
}

// TestSessionsSurviveAResetAtTheProvidersRouter makes the NAT in front of a relayed provider forget its connections, and
// reset each when it is next used. That breaks the provider's link to its relay together with the sessions.
func TestSessionsSurviveAResetAtTheProvidersRouter(t *testing.T) {
	testenv.Long(t)
	testenv.NeedRoot(t, "create network namespaces")
	testenv.NeedPrograms(t, "psql")
	t.Parallel() // without a slot, because the test mostly waits
	n := startOutageNetwork(t, pathRelay, startSharedDatabase(t))
	sessions := append(n.openSessions(), n.openStream())

	n.uplinks["provider"].sh(`nft -f - <<-END
		table ip forget {
			chain forward {
				type filter hook forward priority -1;
				tcp flags & (syn | ack) == syn ct mark set 1
				meta l4proto tcp ct mark != 1 reject with tcp reset
			}
		}
	END`)
	began := time.Now()
	for _, s := range sessions {
		s.write()
	}
	n.finishAll(sessions, began)
	if !t.Failed() {
		n.checkNewSessions()
	}
}

// openStream opens a gRPC stream through a route and a forward, whose backend echoes each message.
func (n *outageNetwork) openStream() outageSession {
	const service = "lab.Echo"
	dir := n.t.TempDir()
	backend, forward := filepath.Join(dir, "b"), filepath.Join(dir, "f")
	l, err := net.Listen("unix", backend)
	if err != nil {
		n.t.Fatal(err)
	}
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		if method, _ := grpc.Method(s.Context()); !strings.HasPrefix(method, "/"+service) {
			return status.Error(codes.Unimplemented, "unknown method")
		}
		for m := new(wrapperspb.StringValue); ; {
			if err := s.RecvMsg(m); err != nil {
				return err
			}
			_ = s.SendMsg(m) // if this fails, so does the next read
		}
	}))
	go func() { _ = server.Serve(l) }()
	n.t.Cleanup(server.Stop)

	n.provider.run("route", "add", service, "--backend", "unix:"+backend, "--allow", "*")
	n.caller.awaitProviders(service, 1)
	n.caller.run("forward", "add", service, "--listen", "unix:"+forward, "--allow", "*")
	stream, err := dialGRPC(n.t, "unix:"+forward).NewStream(n.t.Context(), bidirectional, "/"+service+"/Stream")
	if err != nil {
		n.t.Fatal(err)
	}

	send := func() { _ = stream.SendMsg(wrapperspb.String("hello")) } // if this fails, so does the next read
	receive := func() error { return stream.RecvMsg(new(wrapperspb.StringValue)) }
	if send(); receive() != nil {
		n.t.Fatal("the gRPC stream does not work")
	}
	return outageSession{name: "the gRPC stream", write: send, finish: receive}
}

// checkMove unplugs one node's host, and plugs it into a new network once the caller has noticed. All sessions must
// continue, and new ones must work.
func (n *outageNetwork) checkMove(mover string, sessions []outageSession) {
	n.hosts[mover].sh("ip link delete eth0")
	for _, s := range sessions {
		s.write()
	}
	pollUntil(n.t, clitest.Timeout, func() error {
		if out := n.caller.run("why", "provider"); !strings.Contains(out, "1 session of ssh to provider: no path for ") {
			return fmt.Errorf("g2g why does not list the SSH session as waiting:\n%s", out)
		}
		return nil
	})

	n.addRouter("192.168.3").attach(n.hosts[mover])
	began := time.Now()
	n.finishAll(sessions, began)
	if !n.t.Failed() {
		n.checkNewSessions()
	}
}
