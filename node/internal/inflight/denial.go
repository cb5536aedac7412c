package inflight

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// Grants is the request header in which a caller presents the grants that give it its roles.
const Grants = "g2g-grants-bin"

// roleDomain marks the detail of a status from a list that names a role. It must differ from the
// domain of grpcx.RefusalStatus, in which every reason means a loss of membership.
const roleDomain = "g2g.roles"

// authorize returns a caller's roles, and why the rule refuses it, or nil. The grants that it presents
// count too, because they may not have spread yet. The caller holds the lock, which authorize may
// release for a while. conn may be nil.
func (r *Rule) authorize(ctx context.Context, conn *Conn, from pki.Member, mayWait bool) (pki.Roles, *status.Status) {
	t := r.tracker
	catchingUp, why := r.hold(ctx, conn, from, mayWait)
	if why != nil {
		return pki.Roles{}, why
	}
	if presented := metadata.ValueFromIncomingContext(ctx, Grants); len(presented) > 0 && t.config.Learn != nil {
		t.mu.Unlock()
		t.config.Learn(ctx, from.Chain, []byte(presented[len(presented)-1])) // the caller's node appends its value last
		t.mu.Lock()
	}
	m := t.config.Identify(from.ID, from.Chain)
	m.Unsynchronized = m.Unsynchronized || catchingUp
	if m.Unsynchronized {
		m.Roles = pki.Roles{}
	}
	return m.Roles, r.denial(m)
}

// hold delays a new call while the node catches up on the records that govern it, and reports whether the node is
// still catching up afterward. The call also waits for the grants of roles, but only if mayWait is set, the allow list
// needs them, and the call has no other provider to try. The caller holds the lock, which hold may release for a
// while.
func (r *Rule) hold(ctx context.Context, conn *Conn, from pki.Member, mayWait bool) (catchingUp bool, why *status.Status) {
	t := r.tracker
	if t.config.CatchingUp == nil || !t.config.CatchingUp() {
		return false, nil
	}
	waitsForRoles := mayWait && (r.side == Client || !HasAlternative(ctx))
	// The allow list needs roles if it cannot decide about the caller without them.
	needsRoles := r.denial(allow.Member{ID: from.ID, Unsynchronized: true}).Code() == codes.Unavailable
	t.mu.Unlock()
	defer t.mu.Lock()
	defer t.held.Add(-1)
	// A call beyond the limit on held calls fails at once.
	err := allow.ErrUnsynchronized
	if t.held.Add(1) <= MaxPerMember {
		err = t.config.AwaitRecords(ctx, from, needsRoles && waitsForRoles, conn.restartNotice())
	}
	if err != nil {
		return true, status.Newf(codes.Unavailable, "%s: %v", r.service, err)
	}
	return t.config.CatchingUp(), nil
}

// denial returns why the rule refuses m, or nil. If the allow list names roles, a detail of the status holds the
// first; see [RequiredRole]. The caller holds the lock.
func (r *Rule) denial(m allow.Member) *status.Status {
	list := r.list
	// The member must also pass one of the other lists. If it passes none, the first of them gives the reason.
	if len(r.others) > 0 && !slices.ContainsFunc(r.others, func(l allow.List) bool { return l.Check(m) == nil }) {
		list = r.others[0]
	}

	var text string
	code := codes.PermissionDenied
	switch err := list.Check(m); {
	case err == nil:
		return nil
	case errors.Is(err, allow.ErrUnsynchronized):
		code, text = codes.Unavailable, fmt.Sprintf("%s: %v", r.service, err)
	case errors.Is(err, allow.ErrEvictedID):
		return status.Newf(code, reason.DeniedFormat, r.service, m.ID.String()+" is in the allow list, but its ID is evicted")
	case r.side == Server:
		text = fmt.Sprintf(reason.DeniedFormat, r.service, m.ID.String()+" is not in the provider's allow list"+list.Accepts())
	case m.ID.IsZero():
		return status.Newf(code, reason.ForwardFormat, r.service, "the allow list is empty")
	default:
		text = fmt.Sprintf(reason.ForwardFormat, r.service, fmt.Sprintf("provider %s is not in the forward's allow list%s", m.ID, list.Accepts()))
	}

	why := status.New(code, text)
	if roles := list.Roles(); len(roles) > 0 {
		info := &errdetails.ErrorInfo{Domain: roleDomain, Reason: "ROLE_REQUIRED", Metadata: map[string]string{"role": roles[0]}}
		why, _ = why.WithDetails(info) // fails only for OK and for invalid UTF-8
	}
	return why
}

// RequiredRole returns the first role in the allow list that caused err, or "".
func RequiredRole(err error) string {
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok && info.GetDomain() == roleDomain && pki.CheckName(info.GetMetadata()["role"]) == nil {
			return info.GetMetadata()["role"]
		}
	}
	return ""
}
