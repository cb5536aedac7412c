package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/cli"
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
