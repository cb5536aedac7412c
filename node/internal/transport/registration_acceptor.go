package transport

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
	"github.com/g2g-net/g2g/proto/reason"
)

// registerTimeout bounds a whole registration. Until the token is verified, the gate allows far
// less.
const registerTimeout = 60 * time.Second

// An Acceptor is the node's side of the registration port.
type Acceptor interface {
	// Network returns the genesis record and the member record to present to an unauthenticated client.
	Network() (pki.Genesis, *view.MemberRecord, error)
	// Accept finds the nominator and returns its decision. proven reports whether the token was
	// verified, even if err is not nil. A refusal is a *pki.Refusal.
	Accept(ctx context.Context, reg wire.Registration, observed string) (chain pki.Chain, proven bool, err error)
	// Peers returns the member records to introduce to a joining node.
	Peers(ctx context.Context, joiner pki.ID) []*view.MemberRecord
	// DialBack receives the member record of a joining node whose ports are open. If that node is
	// in server mode, DialBack dials it, runs an exchange and then gossips the record.
	DialBack(ctx context.Context, record *view.MemberRecord, observed string) error
}

// RegistrationService implements the gRPC service on the registration port.
type RegistrationService struct {
	gossippb.UnimplementedRegistrationServer
	Gate     *wire.Gate
	Acceptor Acceptor
}

// AddTo registers the service with a server from NewRegistrationServer.
func (s *RegistrationService) AddTo(server *grpc.Server) {
	gossippb.RegisterRegistrationServer(server, s)
}

// registering is the acceptor's state for one registration.
type registering struct {
	*RegistrationService
	stream   grpc.BidiStreamingServer[gossippb.RegisterRequest, gossippb.RegisterResponse]
	record   *view.MemberRecord // the acceptor's own
	nonce    [pki.NonceSize]byte
	exporter [pki.ExporterSize]byte
	observed string
}

// Register serves the hello, claim and ready steps of a registration. Until the token is verified,
// all refusals that depend on it are identical.
func (s *RegistrationService) Register(stream grpc.BidiStreamingServer[gossippb.RegisterRequest, gossippb.RegisterResponse]) error {
	ctx, cancel := context.WithTimeout(stream.Context(), registerTimeout)
	defer cancel()
	r := &registering{RegistrationService: s, stream: stream, observed: ObservedHost(ctx)}
	if err := r.welcome(); err != nil {
		return err
	}
	reg, err := r.claim()
	if err != nil {
		return err
	}
	if err := r.decide(ctx, reg); err != nil {
		return err
	}
	return r.ready(ctx, reg)
}

// welcome receives the hello, and answers it with the genesis record, the acceptor's member record and a new nonce.
func (r *registering) welcome() error {
	req, err := r.stream.Recv()
	if err != nil {
		return err
	}
	if req.GetHello() == nil {
		return status.Error(codes.InvalidArgument, "register: hello is the first word")
	}
	if err := wire.CheckHello(req.GetHello()); err != nil {
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	if r.exporter, err = Exporter(r.stream.Context()); err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	_, _ = rand.Read(r.nonce[:]) // never fails
	var genesis pki.Genesis
	if genesis, r.record, err = r.Acceptor.Network(); err != nil {
		return status.Error(codes.Internal, "register: internal error")
	}
	return r.stream.Send(&gossippb.RegisterResponse{Step: &gossippb.RegisterResponse_Welcome{Welcome: &gossippb.RegisterWelcome{
		Protocol: wire.ProtocolVersion, Genesis: genesis.Bytes(), Contact: wire.Envelope(r.record.Envelope),
		Nonce: r.nonce[:], TimeMs: time.Now().UnixMilli(),
	}}})
}

// claim receives the joining node's claim and validates it against this connection and the nonce of the welcome.
func (r *registering) claim() (wire.Registration, error) {
	req, err := r.stream.Recv()
	if err != nil {
		return wire.Registration{}, err
	}
	if req.GetClaim() == nil {
		return wire.Registration{}, status.Error(codes.InvalidArgument, "register: the claim follows the hello")
	}
	reg, err := r.Gate.RegisterClaim(time.Now(), req.GetClaim(), r.exporter, r.nonce, r.record.ID)
	if err != nil {
		return wire.Registration{}, status.Error(codes.InvalidArgument, err.Error())
	}
	if err := checkJoinerRelease(reg.MemberRecord); err != nil {
		return wire.Registration{}, status.Error(codes.FailedPrecondition, err.Error())
	}
	return reg, nil
}

// checkJoinerRelease returns an error if a joining node runs a release before 0.8. Such a node advises a new token
// after every refusal, so the error says that none is needed.
func checkJoinerRelease(joiner *view.MemberRecord) error {
	if err := joiner.CheckRelease(); err != nil {
		return fmt.Errorf("%w, and then join with the same token, which was not used", err)
	}
	return nil
}

// decide obtains the nominator's decision. If the node is admitted, decide marks the connection as authenticated and
// sends the admission chain and some peers.
func (r *registering) decide(ctx context.Context, reg wire.Registration) error {
	chain, proven, err := r.Acceptor.Accept(ctx, reg, r.observed)
	if err != nil {
		return registrationRefusal(err, proven)
	}
	if err := Proven(ctx); err != nil {
		return status.Error(codes.ResourceExhausted, err.Error())
	}
	admitted := &gossippb.RegisterAdmitted{Chain: chain.Bytes(), ObservedAddress: r.observed}
	for _, c := range r.Acceptor.Peers(ctx, reg.MemberRecord.ID) {
		admitted.Contacts = append(admitted.Contacts, wire.Envelope(c.Envelope))
	}
	return r.stream.Send(&gossippb.RegisterResponse{Step: &gossippb.RegisterResponse_Admitted{Admitted: admitted}})
}

// registrationRefusal converts err to the status that the joining node receives. proven says whether the token was
// verified. Only then does the status reveal the reason for a refusal.
func registrationRefusal(err error, proven bool) error {
	if errors.Is(err, ErrBusy) || status.Code(err) == codes.ResourceExhausted { // reveals nothing about the token
		return status.Error(codes.ResourceExhausted, ErrBusy.Error())
	}
	if refusal, ok := errors.AsType[*pki.Refusal](err); ok {
		proven = proven || refusal.Proven
		if proven {
			return status.Error(codes.PermissionDenied, refusal.Reason)
		}
	}
	if !proven {
		return status.Error(codes.PermissionDenied, pki.ErrUniform)
	}
	// The token is valid, but no decision was reached, so a later attempt may succeed.
	return status.Errorf(codes.PermissionDenied, reason.UndecidedFormat, err)
}

// ready receives the joining node's final member record and dials that node back. A failed dial is reported in the
// response, and does not fail the registration.
func (r *registering) ready(ctx context.Context, reg wire.Registration) error {
	req, err := r.stream.Recv()
	if err != nil {
		return err
	}
	if req.GetReady() == nil {
		return status.Error(codes.InvalidArgument, "register: ready follows the admission")
	}
	record, err := r.Gate.MemberRecord(time.Now(), req.GetReady().GetContact())
	if err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	if record.ID != reg.MemberRecord.ID {
		return status.Error(codes.InvalidArgument, "register: another node is ready than was admitted")
	}
	done := &gossippb.RegisterDone{}
	if err := r.Acceptor.DialBack(ctx, record, r.observed); err != nil {
		done.DialBackError = printable(err.Error())
	}
	return r.stream.Send(&gossippb.RegisterResponse{Step: &gossippb.RegisterResponse_Done{Done: done}})
}

// printable sanitizes and truncates s so that the receiver's validation accepts it.
func printable(s string) string {
	out := make([]rune, 0, len(s))
	for _, c := range s {
		if c < ' ' || c == 0x7f || c == 0xfffd { // a control character, DEL or invalid UTF-8
			c = ' '
		}
		if len(out) < 300 {
			out = append(out, c)
		}
	}
	return string(out)
}
