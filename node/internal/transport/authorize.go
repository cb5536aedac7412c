package transport

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
	"github.com/g2g-net/g2g/proto/reason"
)

// A Rule says who may call a method. Anything that no rule allows is refused.
type Rule struct {
	Method    string // full name
	Anonymous bool   // an unauthenticated client, on the registration port only
	Client    bool   // a client-mode member, on the gossip port
	Server    bool   // a server-mode member, on the gossip port
}

// Table returns the rules for all methods in the reserved packages g2g and g2g.*, in the order of
// docs/internals/threats.md. Other methods belong to applications, and every member may call them on the
// gossip port.
func Table() []Rule {
	return []Rule{
		{Method: gossippb.Registration_Register_FullMethodName, Anonymous: true},
		{Method: gossippb.Gossip_Join_FullMethodName, Client: true, Server: true},
		{Method: gossippb.Gossip_Exchange_FullMethodName, Client: true, Server: true},
		{Method: gossippb.Gossip_Ping_FullMethodName, Client: true, Server: true},
		{Method: gossippb.Gossip_Probe_FullMethodName, Client: true, Server: true},
		{Method: gossippb.Gossip_Follow_FullMethodName, Server: true},
		{Method: gossippb.Gossip_Hint_FullMethodName, Server: true},
		{Method: gossippb.Gossip_Signature_FullMethodName, Client: true, Server: true},
		{Method: gossippb.Gossip_Query_FullMethodName, Client: true, Server: true},
		{Method: gossippb.Gossip_Rulings_FullMethodName, Client: true, Server: true},
		{Method: gossippb.Gossip_Revocations_FullMethodName, Client: true, Server: true},
		{Method: gossippb.Gossip_Grants_FullMethodName, Client: true, Server: true},
		{Method: gossippb.Gossip_Broadcasts_FullMethodName, Client: true, Server: true},
		{Method: gossippb.Gossip_Inspect_FullMethodName, Client: true, Server: true},
		{Method: gossippb.Gossip_Push_FullMethodName, Server: true},
		{Method: gossippb.Gossip_Nominations_FullMethodName, Server: true},
		{Method: gossippb.Gossip_Transfer_FullMethodName, Server: true},
		{Method: gossippb.Gossip_Offer_FullMethodName, Server: true},
		{Method: gossippb.Gossip_Claim_FullMethodName, Server: true},
		{Method: gossippb.Gossip_Reach_FullMethodName, Server: true},
		{Method: gossippb.Gossip_Relay_FullMethodName, Server: true},
	}
}

func (r Rule) allows(m pki.Mode) bool {
	switch m {
	case pki.Client:
		return r.Client
	case pki.Server:
		return r.Server
	}
	return false
}

// authorizer checks every call on one port before its handler runs.
type authorizer struct {
	ServerConfig
	byMethod map[string]Rule
	admit    func(ctx context.Context, rule Rule, open *connection) (context.Context, error)
}

func newAuthorizer(c ServerConfig) *authorizer {
	a := &authorizer{ServerConfig: c, byMethod: make(map[string]Rule)}
	for _, rule := range Table() {
		a.byMethod[rule.Method] = rule
	}
	a.admit = a.admitMember
	return a
}

// unary refuses the call, or passes it to the handler with the caller in its context.
func (a *authorizer) unary(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	ctx, err := a.authorize(ctx, info.FullMethod)
	if err != nil {
		return nil, err
	}
	return handler(ctx, request)
}

// stream is like unary for streaming calls.
func (a *authorizer) stream(server any, s grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	ctx, err := a.authorize(s.Context(), info.FullMethod)
	if err != nil {
		return err
	}
	return handler(server, streamWith{ServerStream: s, ctx: ctx})
}

// streamWith is a stream with a replaced context, which identifies the caller.
type streamWith struct {
	grpc.ServerStream
	ctx context.Context
}

func (s streamWith) Context() context.Context { return s.ctx }

// authorize checks a call against the current trust data. A refused caller receives the reason, and
// then its connection is closed.
func (a *authorizer) authorize(ctx context.Context, method string) (context.Context, error) {
	open, err := a.Registry.find(ctx)
	if err != nil {
		if errors.Is(err, errClosed) { // not a refusal: the call was never processed
			return nil, status.Error(codes.Unavailable, err.Error())
		}
		a.Registry.refused.Add(1)
		return nil, refuse(method, err.Error())
	}
	rule := a.rule(method)
	ctx, err = a.admit(ctx, rule, open)
	if err != nil {
		a.Registry.refused.Add(1)
		open.endSoon()
		return nil, err
	}
	return ctx, nil
}

// rule returns the rule for a method. Every member may call an application's method. Nobody may
// call a reserved method that is not in the table.
func (a *authorizer) rule(method string) Rule {
	rule, listed := a.byMethod[method]
	rule.Method = method
	if !listed && !reserved(method) {
		rule.Client, rule.Server = true, true
	}
	return rule
}

// admitMember authorizes a call on the gossip port.
func (a *authorizer) admitMember(ctx context.Context, rule Rule, open *connection) (context.Context, error) {
	now := time.Now()
	open.lastCall.Store(now.UnixNano())
	member, err := open.verifyMember(a.Source.Trust(), now)
	if _, revoked := errors.AsType[*pki.RevokedCertificate](err); revoked {
		return nil, grpcx.RefusalStatus(codes.Unauthenticated, "refused "+rule.Method+": "+err.Error(), err) // a newer certificate would be accepted
	}
	if err != nil {
		// A caller that was evicted, or whose membership expired, is reported to the node.
		if lostMembership(err) && a.Evicted != nil {
			a.Evicted(open.claims.Chain)
		}
		return nil, grpcx.RefusalStatus(codes.PermissionDenied, "refused "+rule.Method+": "+err.Error(), err)
	}
	// Join decides from the member record in its request, which also tells the node that the caller still runs.
	isJoin := rule.Method == gossippb.Gossip_Join_FullMethodName
	if !isJoin && a.OldRelease != nil && a.OldRelease(open.claims) {
		return nil, refuse(rule.Method, "the caller "+reason.OldRelease.Error())
	}
	if a.Accepted != nil {
		open.announced.Do(func() { a.Accepted(member.Chain) })
	}
	if !rule.allows(member.Mode()) {
		return nil, refuse(rule.Method, "not allowed in "+member.Mode().String()+" mode")
	}
	return &memberContext{Context: ctx, open: open, member: member}, nil
}

func refuse(method, why string) error {
	return status.Error(codes.PermissionDenied, "refused "+method+": "+why)
}

type memberKey struct{}

// A memberContext is the context of a call that a member may make. It takes one allocation, where context.WithValue would
// take three.
type memberContext struct {
	context.Context
	open   *connection
	member pki.Member
}

func (c *memberContext) Value(key any) any {
	switch key.(type) {
	case openKey:
		return c.open
	case memberKey:
		return &c.member
	}
	return c.Context.Value(key)
}

// MemberFrom returns the caller of a method on the gossip port, as verified for this call.
func MemberFrom(ctx context.Context) (pki.Member, bool) {
	if member, ok := ctx.Value(memberKey{}).(*pki.Member); ok {
		return *member, true
	}
	return pki.Member{}, false
}

// RolesFrom returns the present roles of the caller that [MemberFrom] returns.
func RolesFrom(ctx context.Context) pki.Roles {
	if member, ok := MemberFrom(ctx); ok {
		return connectionFrom(ctx).rolesOf(member.Chain)
	}
	return pki.Roles{}
}
