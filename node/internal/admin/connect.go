package admin

import (
	"cmp"
	"errors"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// A peerStatus is the status of a call to another member, which the client receives unchanged.
type peerStatus struct{ error }

// Connect carries one connection to a TCP service.
func (s *service) Connect(stream adminpb.Admin_ConnectServer) error {
	first, err := stream.Recv() // err is reported below, together with the errors of validation
	var list config.AllowList
	if len(first.GetAllow()) > 0 {
		list = config.Allow(first.GetAllow()...)
	}
	_, selectorErr := pki.ParseSelector(first.GetService())
	if err := cmp.Or(selectorErr, list.Validate(), err); err != nil {
		return invalidf("connect: %w", err)
	}

	tunnel, check, err := s.node.Services.Tunnel(stream.Context(), proxy.Target{Service: first.GetService(), Allow: list})
	if check != (health.Check{}) {
		_ = stream.Send(&adminpb.ConnectResponse{Path: checkOf(check)}) // a failure ends the stream's context
	}

	if err == nil {
		defer tunnel.Close()
		err = carry(stream, first, tunnel)
	}
	if status.Code(err) != codes.Unknown && err != nil {
		return peerStatus{err}
	}
	return err
}

// carry copies data both ways between a client and its tunnel, and returns the status of the tunnel.
// The caller has already received the client's first request, whose data is written first.
func carry(stream adminpb.Admin_ConnectServer, request *adminpb.ConnectRequest, t *proxy.Tunnel) error {
	go func() {
		var err error
		for ; err == nil; request, err = stream.Recv() {
			_, _ = t.Write(request.GetData()) // Wait reports why the tunnel has ended
		}
		if errors.Is(err, io.EOF) {
			_ = t.CloseWrite()
		}
	}()
	for buffer := make([]byte, 32<<10); ; {
		n, err := t.Read(buffer)
		response := &adminpb.ConnectResponse{Data: buffer[:n], Eof: errors.Is(err, io.EOF)}
		if response.GetEof() {
			// The tunnel counts as open until Wait, which must therefore not leave data in the node.
			_ = grpcx.SendAndFlush(stream, response) // a failure ends the stream's context
		} else if err == nil {
			err = stream.Send(response)
		}
		if err != nil {
			return t.Wait()
		}
	}
}
