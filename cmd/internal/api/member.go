package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// InspectRole lets a member use --on.
const InspectRole = "g2g.inspect"

// A Member is another member that a command inspects through the local node. Nil stands for the local node, and the
// exported methods accept it.
type Member struct {
	ID   string
	Name string

	argument string // what the user has called it
	atDir    string // the --dir of suggested commands, if any
}

// DialMember is like [OpenDir], but the client's calls go to the member with the given name, ID or ID prefix. The local node
// resolves that once, so all calls reach the same identity. atDir is the --dir of suggested commands, if any.
func DialMember(ctx context.Context, dir, peer, atDir string) (*Client, error) {
	local, err := OpenDir(ctx, dir)
	if err != nil {
		return nil, err
	}

	m := &Member{argument: naming.FoldName(peer), atDir: atDir}
	if err := m.resolve(ctx, local); err != nil {
		local.Close()
		return nil, err
	}
	return m.through(local), nil
}

// Dial is like [OpenDir], but the client's calls go to the member.
func (m *Member) Dial(ctx context.Context, dir string) (*Client, error) {
	local, err := OpenDir(ctx, dir)
	if err != nil || m == nil {
		return local, err
	}
	return m.through(local), nil
}

// through returns a client whose calls go to the member. It takes over the connection of local.
func (m *Member) through(local *Client) *Client {
	return &Client{Conn: local.Conn, RPC: adminpb.NewAdminClient(memberConn{local, m}), Dir: local.Dir, On: m}
}

// findMember has the node identify a member that it can inspect, without calling that member.
func (c *Client) findMember(ctx context.Context, peer string) (found *adminpb.InspectResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, findTime)
	defer cancel()
	err = each(ctx, c.RPC.Inspect, &adminpb.InspectRequest{Peer: peer}, func(r *adminpb.InspectResponse) error {
		found = r
		return nil
	})
	return found, err
}

// resolve sets the member's ID and name.
func (m *Member) resolve(ctx context.Context, local *Client) error {
	found, err := local.findMember(ctx, m.argument)
	switch status.Code(err) {
	case codes.OK:
		m.ID = found.GetId()
		m.Name = found.GetName()
		return nil
	case codes.DeadlineExceeded:
		return TimeoutError(local.Dir)
	case codes.NotFound:
		return m.notFound(ctx, local)
	}
	if isLocalFailure(err) {
		return err
	}
	return fmt.Errorf("cannot inspect %s: %w", m.argument, err)
}

// notFound explains why the local node has found no server that matches. It knows only its own clients, so this asks the
// network for the others.
func (m *Member) notFound(ctx context.Context, local *Client) error {
	members, _ := local.Members(ctx, &adminpb.MembersRequest{Peer: m.argument}) // empty after an error
	if slices.ContainsFunc(members.Peers, func(p PeerView) bool { return p.Mode == ModeClient }) {
		return fmt.Errorf("cannot inspect %s: a client-mode member cannot be inspected, because it accepts no connections", m.argument)
	}
	if peer, err := Resolve(members.Peers, m.argument); err == nil {
		return &cli.Failure{Why: fmt.Errorf("cannot inspect %s: its state is %s", m.argument, Describe(peer)), Code: cli.ExitUnreachable}
	}
	if len(local.absent(ctx, m.argument)) > 0 {
		return &cli.Failure{Why: fmt.Errorf("cannot inspect %s: it is absent", m.argument), Code: cli.ExitUnreachable}
	}
	if !members.Exhaustive {
		return &cli.Failure{
			Why:  fmt.Errorf("no peer matches %q, but part of the network could not be searched", m.argument),
			Hint: "try again, or run g2g peers --all to see which members do not answer", Code: cli.ExitNobody,
		}
	}

	p, _ := local.Snapshot(ctx) // only for suggestions
	return NoSuchPeer(p.Peers, m.argument)
}

// Probe returns an error unless the node or the inspected member answers.
func (c *Client) Probe(ctx context.Context) error {
	if c.On == nil {
		return ping(ctx, c.RPC)
	}
	_, err := c.Seeds(ctx) // the smallest reply
	return err
}

// failure returns the error for a call to the member that has failed.
func (m *Member) failure(code int, why error) *cli.Failure {
	return &cli.Failure{Why: fmt.Errorf("cannot inspect %s: %w", m.Name, why), Code: code}
}

// refusal returns the error for a member that denies access. It asks the local node for the command that grants the role,
// because that command replaces the roles that the node holds now.
func (m *Member) refusal(ctx context.Context, local *Client, memberSays string) error {
	found, _ := local.findMember(ctx, m.ID) // after an error, there is no command
	rolesCommand := found.GetRolesCommand()
	if rolesCommand == "" {
		f := m.failure(cli.ExitRefused, errors.New(m.Says(memberSays)))
		f.Hint = "the local node may have just lost the role " + InspectRole + " or its membership; run g2g status" + m.atDir
		return f
	}

	f := m.failure(cli.ExitRefused, errors.New("the local node lacks the role "+InspectRole))
	p, _ := local.Snapshot(ctx) // after an error, the hint only names another place
	needsFounderKey := strings.Contains(rolesCommand, " --founder-key ")
	purpose := "to let it read the state of every member, "
	if p.Self.Status.StandingToken != "" { // the token has the roles
		purpose = "to let it, and all present and future members of its standing token, read the state of every member, "
	}
	switch {
	case p.Self.Status.Depth == 1, needsFounderKey && p.Self.Mode == ModeServer:
		f.Hint = purpose + "run on this machine: " + rolesCommand + m.atDir
	case needsFounderKey:
		f.Hint = purpose + "run on a server-mode member: " + rolesCommand
	default:
		f.Hint = purpose + "run on its root, or on another ancestor that may grant the role: " + rolesCommand
	}
	return f
}

// Flags returns what a suggested read-only command needs in order to inspect the same member.
func (m *Member) Flags() string {
	if m == nil {
		return ""
	}
	return " --on " + cli.ShellWord(m.argument) + m.atDir
}

// Says returns advice about the member in a form that cannot be taken for advice about this machine.
func (m *Member) Says(advice string) string {
	if m == nil {
		return advice
	}
	return health.AdviceOf(m.Name, advice)
}

// Quote is like Says for a description, which needs a label only if it mentions a command.
func (m *Member) Quote(text string) string {
	if m == nil || !health.MentionsCommand(text) {
		return text
	}
	return m.Name + " says: " + text
}

// snapshotOf is [SnapshotOf] for a snapshot of the member. It labels everything that suggests a command.
func (m *Member) snapshotOf(s *adminpb.Snapshot) Snapshot {
	p := SnapshotOf(s)
	if m == nil {
		return p
	}

	p.On = m
	listings := strings.NewReplacer("g2g route list", "g2g route list"+m.Flags(), "g2g forward list", "g2g forward list"+m.Flags())
	for i := range p.Self.Status.Findings {
		f := &p.Self.Status.Findings[i]
		f.Message = m.Quote(listings.Replace(f.Message))
		f.Advice = m.Says(f.Advice)
	}
	for _, forward := range p.Self.Forwards {
		for i := range forward.Checks {
			c := &forward.Checks[i]
			c.Message = m.Quote(c.Message)
			c.Advice = m.Says(c.Advice)
		}
	}
	return p
}

// WarnIfUnsearched warns if p is that of an inspected member whose view is partial. The local node would search beyond its
// view instead.
func (p Snapshot) WarnIfUnsearched(a *cli.App) {
	if p.On != nil && p.Self.PartialView {
		a.Warn("%s knows only part of the network, and --on does not search the rest", p.On.Name)
	}
}

// maxEvent is several times the size of an event with the longest detail. Commands and the dashboard keep thousands.
const maxEvent = 8 << 10

// replyLimits holds the methods that a member serves, with the size limit of one reply.
var replyLimits = map[string]int{
	adminpb.Admin_Show_FullMethodName:     host.MaxAdminMessage,
	adminpb.Admin_Watch_FullMethodName:    host.MaxAdminMessage,
	adminpb.Admin_Why_FullMethodName:      host.MaxAdminMessage,
	adminpb.Admin_Services_FullMethodName: host.MaxAdminMessage,
	adminpb.Admin_Events_FullMethodName:   maxEvent,
}

// A memberConn carries the calls of an admin client through the local node to a member, so that commands print its state
// with their usual code. It is where that member's replies and errors are validated.
type memberConn struct {
	local  *Client
	member *Member
}

// Invoke implements [grpc.ClientConnInterface].
func (c memberConn) Invoke(ctx context.Context, method string, request, reply any, _ ...grpc.CallOption) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	stream, err := c.NewStream(ctx, nil, method)
	if err == nil {
		err = stream.SendMsg(request)
	}
	if err == nil {
		err = stream.RecvMsg(reply)
	}
	if errors.Is(err, io.EOF) {
		return c.member.failure(cli.ExitFailed, errors.New("it sent no reply"))
	}
	return err
}

// NewStream implements [grpc.ClientConnInterface]. A method that is not served fails with Unimplemented, which lookups
// treat as finding nothing. It never reaches the local node instead.
func (c memberConn) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	limit, served := replyLimits[method]
	if !served {
		return nil, status.Errorf(codes.Unimplemented, "%s is not available for another member", path.Base(method))
	}
	return &memberStream{memberConn: c, ctx: ctx, method: path.Base(method), replyLimit: limit}, nil
}

// A memberStream is one call to a member. Generated clients use only the methods that it declares.
type memberStream struct {
	grpc.ClientStream // nil
	memberConn
	ctx        context.Context
	method     string
	replyLimit int

	parts   adminpb.Admin_InspectClient
	follows bool // the replies have no natural end
	replies int
}

// SendMsg starts the call, and waits until the local node has found the member.
func (s *memberStream) SendMsg(request any) error {
	encoded, err := proto.Marshal(request.(proto.Message))
	if err != nil {
		return err
	}
	events, isEvents := request.(*adminpb.EventsRequest)
	s.follows = !isEvents || events.GetFollow()

	s.parts, err = s.local.RPC.Inspect(s.ctx, &adminpb.InspectRequest{Peer: s.member.ID, Method: s.method, Request: encoded})
	if err == nil {
		_, err = s.parts.Recv()
	}

	if isLocalFailure(err) {
		return s.explain(err)
	}
	switch status.Code(err) {
	case codes.OK:
		return nil
	case codes.NotFound: // it was found before, so it may return
		return s.member.failure(cli.ExitUnreachable, errors.New("the local node no longer finds it"))
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return s.explain(err)
	}
	return s.member.failure(cli.CodeOf(err), errors.New(cli.Reason(err)))
}

// CloseSend does nothing, because every served method has a single request.
func (s *memberStream) CloseSend() error { return nil }

// RecvMsg reassembles and validates the next reply.
func (s *memberStream) RecvMsg(reply any) error {
	var encoded []byte
	for end := false; !end; {
		part, err := s.parts.Recv()
		switch {
		case errors.Is(err, io.EOF) && len(encoded) == 0:
			return io.EOF
		case errors.Is(err, io.EOF):
			return s.invalid(errors.New("it is incomplete"))
		case err != nil:
			return s.explain(err)
		case len(encoded)+len(part.GetData()) > s.replyLimit:
			return s.invalid(fmt.Errorf("it exceeds %d bytes", s.replyLimit))
		}
		encoded = append(encoded, part.GetData()...)
		end = part.GetEnd()
	}

	s.replies++
	if !s.follows && s.replies > host.MaxEvents {
		return s.invalid(fmt.Errorf("it has more than %d events", host.MaxEvents))
	}
	if err := decodeReply(encoded, reply.(proto.Message), s.member.ID); err != nil {
		return s.invalid(err)
	}
	return nil
}

func (s *memberStream) invalid(why error) error {
	return s.member.failure(cli.ExitFailed, fmt.Errorf("invalid reply: %w", why))
}

// explain converts the status of a failed call. The member may have chosen its code and text, so the result wraps neither.
func (s *memberStream) explain(err error) error {
	text := cli.Printable(status.Convert(err).Message())
	switch code := status.Code(err); {
	case errors.Is(s.ctx.Err(), context.Canceled):
		return context.Cause(s.ctx)
	case s.ctx.Err() != nil:
		return s.unreachable("timed out")
	case isLocalFailure(err):
		return err
	case code == codes.PermissionDenied:
		return s.member.refusal(s.ctx, s.local, text)
	case code == codes.Unavailable, code == codes.DeadlineExceeded, code == codes.ResourceExhausted:
		if localErr := s.localFailure(); localErr != nil {
			return localErr
		}
		return s.unreachable(s.member.Quote(text))
	}
	return s.member.failure(cli.ExitFailed, errors.New(s.member.Says(text)))
}

func (s *memberStream) unreachable(why string) error {
	f := s.member.failure(cli.ExitUnreachable, errors.New(why))
	f.Hint = "run g2g why " + cli.ShellWord(s.member.argument) + s.member.atDir + " to see how the local node reaches it"
	return f
}

// localFailure returns an error if the local node has stopped, which ends a call with the same code as a member that cannot
// be reached.
func (s *memberStream) localFailure() error {
	return probeSocket(s.ctx, s.local.Dir)
}
