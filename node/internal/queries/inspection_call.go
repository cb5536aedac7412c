package queries

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// An InspectionTarget is a member that this node can ask to be inspected.
type InspectionTarget struct {
	ID           pki.ID
	Name         string
	RolesCommand string // gives this node the role that it lacks; empty if it lacks none
}

// Target returns the member with the given name, ID or ID prefix, which may be this node. It fails if the member cannot be
// inspected, whatever roles this node holds.
func (in *Inspection) Target(ctx context.Context, peer string) (InspectionTarget, error) {
	id, err := in.Resolve(ctx, peer)
	switch {
	case errors.Is(err, core.ErrNoPort):
		return InspectionTarget{}, errors.New("a client-mode member cannot be inspected, because it accepts no connections")
	case errors.Is(err, core.ErrAmbiguous):
		return InspectionTarget{}, core.Also(err, core.ErrInvalid)
	case errors.Is(err, core.ErrNoPeer):
		return InspectionTarget{}, core.Also(err, gossip.ErrNoPeer)
	case err != nil:
		return InspectionTarget{}, err
	case id == in.Self.ID():
		return InspectionTarget{ID: id, Name: in.NameOf(id)}, nil
	}

	target := InspectionTarget{ID: id, RolesCommand: in.RolesCommand(pki.Chain{}, InspectRole)}
	err = core.Try(ctx, in.Loop.Do, func(now time.Time, m *gossip.Machine) error {
		if why := m.Evicted(now); why != "" {
			return core.NotMember(why)
		}
		e := m.Held(id)
		if e != nil {
			target.Name = e.Name
		}
		return checkTarget(e)
	})
	return target, err
}

// checkTarget returns why the member of a view entry, which may be nil, must not be called.
func checkTarget(e *view.Entry) error {
	switch {
	case e == nil:
		return core.Also(errors.New("it is no longer in this node's view"), core.ErrUnreachable)
	case e.State == view.Evicted:
		return errors.New("it was evicted")
	case e.State == view.Left:
		return core.Also(errors.New("it has stopped"), core.ErrUnreachable)
	}
	return nil
}

// Call calls a read-only admin method of a member that Target has just returned, and passes the parts of its replies to
// take. A failure of the call is a gRPC status, whose text that member may have chosen.
func (in *Inspection) Call(ctx context.Context, id pki.ID, method string, request []byte, take func(transport.ReplyPart) error) error {
	if id == in.Self.ID() { // a user of the admin socket already has full access to this node
		return in.stream(ctx, method, request, take)
	}

	addresses := func(ctx context.Context) []string { return in.AddressesOf(ctx, id) }
	channel := in.Self.Member().Pool.Channel(id, addresses(ctx), addresses)
	received := false
	ask := func() error {
		return transport.AskInspect(ctx, channel, method, request, func(part transport.ReplyPart) error {
			received = true
			return take(part)
		})
	}

	// gRPC fails a call with the result of its last dial, which may predate a restart of the member.
	began := time.Now()
	err := ask()
	staleFailure := transport.Unreached(err) && !received && time.Since(began) < keepaliveTime
	if staleFailure && channel.Reconnect(ctx, began) {
		err = ask()
	}
	return plainStatus(err)
}

// plainStatus returns the status of a call without its details, and with a short text. Commands take details for
// statements of the local node, and a cancellation for that of the user.
func plainStatus(err error) error {
	if err == nil {
		return nil
	}
	code := status.Code(err)
	if code == codes.Canceled {
		return status.Error(codes.Unavailable, "the connection was closed")
	}
	text := base.DialError(status.Error(code, core.PlainError(err)))
	return status.Error(code, fmt.Sprintf("%.512s", text))
}
