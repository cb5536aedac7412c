package inflight

import (
	"context"
	"log/slog"
	"time"

	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/audit"
)

// Audit logs the caller of a gRPC service, once for each connection and again if its roles change.
// Other calls do not allocate or lock.
func (c *Call) Audit(ctx context.Context) {
	if last, _ := c.conn.audited.Load(c.rule); last == c.Roles {
		return
	}
	// Of several concurrent calls, only the one that changes the entry logs.
	if last, _ := c.conn.audited.Swap(c.rule, c.Roles); last != c.Roles {
		c.logUse(ctx, "service called")
	}
}

// AuditTunnel logs the start of an inbound tunnel. Pass the result of [Call.End] to ended.
func (c *Call) AuditTunnel(ctx context.Context) (ended func(error)) {
	k, written := c.logUse(ctx, "tunnel opened")
	opened := time.Now() // later than c.began if the call was held
	return func(err error) {
		trail := c.rule.tracker.config.Trail
		received, sent := c.BytesReceived.Load(), c.BytesSent.Load()
		if !written { // the start was only counted, so the end adds its bytes to that count
			trail.AddBytes(k, received, sent)
			return
		}
		trail.Write(audit.Key{Action: "tunnel closed", Peer: k.Peer, Service: k.Service},
			slog.Duration("duration", time.Since(opened).Round(time.Millisecond)),
			slog.Int64("received", received), slog.Int64("sent", sent), slog.String("reason", status.Convert(err).Message()))
	}
}

// logUse writes an audit record with the caller's roles and address, unless the trail does not admit it. It returns
// the key of the record, and whether it was written.
func (c *Call) logUse(ctx context.Context, action string) (k audit.Key, written bool) {
	k = audit.Key{Action: action, Peer: c.peer, Service: c.rule.service}
	trail := c.rule.tracker.config.Trail
	if !trail.Admit(k) {
		return k, false
	}

	from, _ := peer.FromContext(ctx) // every inbound call has one
	attrs := []slog.Attr{slog.String("roles", c.Roles.String()), slog.String("address", from.Addr.String())}
	if c.MemberAddress.IsValid() {
		attrs = append(attrs, slog.String("member_address", c.MemberAddress.String()))
	}
	trail.Write(k, attrs...)
	return k, true
}
