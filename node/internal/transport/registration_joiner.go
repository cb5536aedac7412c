package transport

import (
	"context"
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

// helloTimeout bounds the dial with its handshake, and separately the wait for the welcome, so that
// a tarpit at one of a token's addresses does not keep a joining node from trying the next.
const helloTimeout = 5 * time.Second

// ErrRefused means that the acceptor refused the registration, or is not in the network that the
// token names. The local node is unchanged.
var ErrRefused = errors.New("refused")

// ErrUndecided is an ErrRefused for a valid token whose nominator could not be asked. A later
// attempt may succeed.
var ErrUndecided = fmt.Errorf("%w", ErrRefused)

// Joining holds the joining node's inputs to a registration.
type Joining struct {
	Identity *pki.Identity
	Token    pki.Token
	// MemberRecord returns the node's member record, still without a chain. It is called once the
	// network is verified.
	MemberRecord func(genesis pki.Genesis) (*view.MemberRecord, error)
	// Admitted persists the admission, opens the gossip port and returns the member record with its
	// chain.
	Admitted func(ctx context.Context, in Admission) (*view.MemberRecord, error)
}

// Admission is what a joining node receives from the acceptor.
type Admission struct {
	Genesis  pki.Genesis
	Acceptor *view.MemberRecord
	wire.Admitted
}

// Outcome is the result of a successful registration.
type Outcome struct {
	Admission
	Warning string // why the acceptor could not dial back; the join is still valid
}

// Peek fetches an acceptor's genesis and member records without registering. An acceptor uses it to
// find a nominator that it does not know.
func Peek(ctx context.Context, conn *grpc.ClientConn, cert pki.CertificateClaims, network pki.Pin) (wire.Welcome, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	_, welcome, err := sendHello(ctx, conn, cert, network)
	return welcome, err
}

// sendHello sends the hello, which reveals nothing sensitive, and verifies the acceptor. It checks
// the genesis record against the pin, the chain against the genesis record, the certificate against
// the chain, and the member record against the certificate. It refuses an acceptor that runs a release before 0.8.
func sendHello(ctx context.Context, conn *grpc.ClientConn, cert pki.CertificateClaims, network pki.Pin) (gossippb.Registration_RegisterClient, wire.Welcome, error) {
	stream, err := gossippb.NewRegistrationClient(conn).Register(ctx)
	if err != nil {
		return nil, wire.Welcome{}, remote(err)
	}

	hello := &gossippb.RegisterHello{ProtocolMin: wire.ProtocolVersion, ProtocolMax: wire.ProtocolVersion}
	// Send can fail only with io.EOF. Recv returns the reason.
	_ = stream.Send(&gossippb.RegisterRequest{Step: &gossippb.RegisterRequest_Hello{Hello: hello}})
	resp, err := stream.Recv()
	if err != nil {
		return nil, wire.Welcome{}, remote(err)
	}

	welcome, err := wire.ParseWelcome(time.Now(), resp.GetWelcome(), network)
	if err != nil {
		return nil, wire.Welcome{}, fmt.Errorf("register: %w: %w", ErrRefused, err)
	}

	trust := &pki.Trust{Genesis: welcome.Genesis}
	acceptor, err := trust.Judge(cert)
	switch {
	case err != nil:
		err = fmt.Errorf("register: %w: cannot verify the remote node's membership: %w", ErrRefused, err)
	case acceptor.Mode() != pki.Server:
		err = fmt.Errorf("register: %w: the remote node is in %s mode and cannot admit nodes", ErrRefused, acceptor.Mode())
	case acceptor.ID != welcome.MemberRecord.ID:
		err = fmt.Errorf("register: %w: the remote node sent the member record of %s, but its certificate belongs to %s",
			ErrRefused, welcome.MemberRecord.ID.Short(), acceptor.ID.Short())
	case welcome.MemberRecord.OldRelease():
		err = fmt.Errorf("register: %w: %w", ErrRefused, welcome.MemberRecord.CheckRelease())
	}
	return stream, welcome, err
}

// Register runs the joining node's side of a registration, on a connection whose certificate has
// been verified. It sends nothing sensitive until it has verified the acceptor's membership.
func Register(ctx context.Context, conn *grpc.ClientConn, cert pki.CertificateClaims, j Joining) (Outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()

	helloTimer := time.AfterFunc(helloTimeout, cancel)
	stream, welcome, err := sendHello(ctx, conn, cert, j.Token.Network)
	if !helloTimer.Stop() { // the timer has fired
		err = markCrowded(fmt.Errorf("register: %w: no response within %s", ErrUnreachable, helloTimeout))
	}
	if err != nil {
		return Outcome{}, err
	}

	admission, err := claim(stream, welcome, j)
	if err != nil {
		return Outcome{}, explainClock(err, welcome.Time)
	}
	record, err := j.Admitted(ctx, admission)
	if err != nil {
		return Outcome{}, fmt.Errorf("register: %w", err)
	}

	ready := &gossippb.RegisterReady{Contact: wire.Envelope(record.Envelope)}
	_ = stream.Send(&gossippb.RegisterRequest{Step: &gossippb.RegisterRequest_Ready{Ready: ready}})
	out := Outcome{Admission: admission}
	// The node has been admitted by now, so a failure from here on is only a warning.
	resp, err := stream.Recv()
	if err == nil {
		out.Warning, err = wire.ParseDone(resp.GetDone())
	}
	if err != nil {
		out.Warning = fmt.Sprintf("the remote node disconnected before confirming that this node is reachable: %v", err)
	}
	return out, nil
}

// claim signs the transcript with the token and the identity key, sends it and returns the
// decision.
func claim(stream gossippb.Registration_RegisterClient, welcome wire.Welcome, j Joining) (Admission, error) {
	record, err := j.MemberRecord(welcome.Genesis)
	if err != nil {
		return Admission{}, fmt.Errorf("register: %w", err)
	}

	exporter, err := Exporter(stream.Context())
	if err != nil {
		return Admission{}, fmt.Errorf("register: %w", err)
	}
	binding := wire.Bind(welcome.Genesis.Network(), welcome.MemberRecord.ID, exporter, welcome.Nonce, j.Token.ID(), record)
	tokenSignature, identitySignature, err := j.Token.Claim(j.Identity, binding)
	if err != nil {
		return Admission{}, fmt.Errorf("register: %w", err)
	}

	c := pki.Claim{Binding: binding, Nominator: j.Token.Nominator, TokenKey: j.Token.Key(), JoinerKey: j.Identity.Key(), TokenSignature: tokenSignature, IdentitySignature: identitySignature}
	_ = stream.Send(&gossippb.RegisterRequest{Step: &gossippb.RegisterRequest_Claim{Claim: wire.EncodeRegisterClaim(c, record, j.Token)}})
	resp, err := stream.Recv()
	if err != nil {
		return Admission{}, remote(err)
	}

	gate := wire.NewGate(welcome.Genesis)
	admitted, err := gate.Admitted(time.Now(), resp.GetAdmitted(), j.Identity.Key(), j.Token.Mode, j.Token.Nominator)
	if err != nil {
		return Admission{}, fmt.Errorf("register: %w: %w", ErrRefused, err)
	}
	return Admission{Genesis: welcome.Genesis, Acceptor: welcome.MemberRecord, Admitted: admitted}, nil
}

// remote converts the status of a registration to an error that callers can match.
func remote(err error) error {
	s := status.Convert(err)
	switch s.Code() {
	case codes.PermissionDenied, codes.InvalidArgument, codes.FailedPrecondition:
		// pki.ErrUniform has the same prefix as an undecided registration, but is a final refusal.
		if _, uniform := reason.Match(pki.ErrUniform, s.Message()); uniform {
			return fmt.Errorf("register: %w: %w", ErrRefused, reason.TokenRejected)
		}
		if args, undecided := reason.Match(reason.UndecidedFormat, s.Message()); undecided {
			return fmt.Errorf("register: %w: %s", ErrUndecided, args[0])
		}
		return fmt.Errorf("register: %w: %s", ErrRefused, s.Message())
	case codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted,
		codes.Canceled, codes.Internal, codes.Unknown: // gRPC also uses these for a connection that broke
		return markCrowded(fmt.Errorf("register: %w: %s", ErrUnreachable, s.Message()))
	}
	return fmt.Errorf("register: %w", err)
}

// markCrowded adds ErrCrowded to an ErrUnreachable. It is for connections that the remote node
// accepted and then abandoned.
func markCrowded(err error) error { return fmt.Errorf("%w (%w)", err, ErrCrowded) }

// explainClock adds both nodes' times to err if their clocks differ by more than pki.Tolerance.
func explainClock(err error, remoteTime time.Time) error {
	skew := time.Since(remoteTime).Round(time.Second)
	if skew.Abs() <= pki.Tolerance {
		return err
	}
	return fmt.Errorf("%w (clocks differ: local time is %s, remote time is %s)",
		err, time.Now().UTC().Format(time.RFC3339), remoteTime.UTC().Format(time.RFC3339))
}
