package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/text"
	"github.com/g2g-net/g2g/pki"
)

// TokenLife is the default lifetime of a token.
const TokenLife = 30 * time.Minute

// A Dialer opens connections and knows the node's own addresses. Package network documents it.
type Dialer interface {
	Dial(ctx context.Context, address string) (net.Conn, error)
	DialFor(observed string) transport.Dialer
	DialRegistration(ctx context.Context, address string, network pki.Pin) (*grpc.ClientConn, pki.CertificateClaims, error)
	CheckAddress(address, observed string) error
	GossipAddresses(cfg *config.Config, bound string) []string
	RegisterAddresses(core.Listeners) []string
}

// EnrollerConfig lists what an Enroller needs.
type EnrollerConfig struct {
	Dir      *store.Dir
	Loop     *core.Loop
	Life     *core.Life
	Self     *core.Self
	Events   *core.EventLog
	Log      *slog.Logger
	Alerts   *slog.Logger // Log, or the default logger if the program has set none
	Settings func() *config.Config
	Random   io.Reader
	Dialer   Dialer

	// Renew, if set, returns the latest standing token.
	Renew func() (string, error)

	// Listen binds the ports of a node in the given mode.
	Listen func(pki.Mode) (core.Listeners, error)

	// BecomeMember starts the membership that the data directory now holds, even if ctx ends. On
	// success, it calls started in the same turn of the event loop.
	BecomeMember func(ctx context.Context, g pki.Genesis, c pki.Chain, p core.Listeners, started core.LoopFunc) error

	// Rotate replaces the node's certificate.
	Rotate core.Operation

	// TokenAddresses returns the registration addresses that a new token should carry.
	TokenAddresses func(context.Context) []string
}

// An Enroller joins networks and admits nodes. It implements [transport.Acceptor], and is safe for
// concurrent use.
type Enroller struct {
	EnrollerConfig
	joining   chan struct{}         // holds a value while the node joins or creates a network
	joinRetry atomic.Pointer[error] // why the join in progress is being retried
	standing  standingToken
}

// NewEnroller returns an Enroller. It starts no goroutines.
func NewEnroller(cfg EnrollerConfig) *Enroller {
	return &Enroller{EnrollerConfig: cfg, joining: make(chan struct{}, 1)}
}

// Hooks watches for a newer standing token, and for the loss of the membership.
func (e *Enroller) Hooks() core.Hooks {
	return core.Hooks{Periodic: e.watchMembership, Observe: e.alertEvicted}
}

// alertEvicted logs this node's own eviction to Alerts, so that a program without a logger still learns of it.
// If Alerts is the same as Log, the event is in the log already.
func (e *Enroller) alertEvicted(effects gossip.Effects) {
	for _, event := range effects.Events {
		if event.Kind == gossip.KindEvicted && event.Severity == gossip.Error && e.Alerts != e.Log {
			e.Alerts.Error(string(event.Kind), "detail", event.Detail)
		}
	}
}

// Nominate issues a token, and returns it together with its public record.
func (e *Enroller) Nominate(ctx context.Context, req gossip.NominateRequest) (token pki.Token, nomination pki.Nomination, err error) {
	if req.Standing && (req.Uses > 1 || !req.For.IsZero()) {
		return token, nomination, fmt.Errorf(
			"nominate: %w: a standing token cannot be limited to one node or to a number of uses", core.ErrInvalid)
	}
	if err := text.CheckPortable(req.Label); err != nil {
		return token, nomination, core.Also(fmt.Errorf("nominate: label %w", err), core.ErrInvalid)
	}
	if _, err := e.Self.Require(); err != nil {
		return token, nomination, fmt.Errorf("nominate: %w", err)
	}
	if err := e.prepareRoles(ctx, req); err != nil {
		return token, nomination, fmt.Errorf("nominate: %w", err)
	}

	if len(req.Addresses) == 0 {
		req.Addresses = e.TokenAddresses(ctx)
	}
	req.Mode = cmp.Or(req.Mode, pki.Server)
	req.Life = cmp.Or(req.Life, TokenLife)
	req.Uses = cmp.Or(req.Uses, 1)

	var refusal error
	err = e.Loop.Durably(ctx, e.Loop.Do, func(now time.Time, m *gossip.Machine) error {
		token, nomination, refusal = m.Nominate(now, req)
		return refusal
	})
	switch {
	case refusal != nil || errors.Is(err, store.ErrNoRoom):
		return pki.Token{}, pki.Nomination{}, core.Also(err, core.ErrRefused)
	case err != nil:
		return pki.Token{}, pki.Nomination{}, fmt.Errorf("nominate: %w", err)
	}
	return token, nomination, nil
}

// prepareRoles checks the roles of a request, and waits until this node knows which it may grant.
func (e *Enroller) prepareRoles(ctx context.Context, req gossip.NominateRequest) error {
	switch {
	case req.Roles.IsZero() && req.MayGrant.IsZero():
		return nil
	case req.Roles.Has(pki.AnyRole):
		return fmt.Errorf("%w: %q is not a role that a member can hold", core.ErrInvalid, pki.AnyRole)
	case !req.MayGrant.IsZero() && (req.Standing || req.NoNominate || req.Mode == pki.Client):
		return fmt.Errorf("%w: only a member that may nominate can grant roles, so may-grant does not apply to "+
			"a standing token, to client mode or with no-nominate", core.ErrInvalid)
	}
	return e.Self.AwaitRoles(ctx)
}
