package members

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/pki"
)

// A certificate is renewed at a random point between 56% and 66% of its lifetime, so a healthy one
// always has a third left: 8 h of 24 h.
const (
	rotateFrom   = 0.56
	rotateSpread = 0.10
)

// RotatorConfig lists what a Rotator needs.
type RotatorConfig struct {
	Loop     *core.Loop
	Self     *core.Self
	Events   *core.EventLog
	Log      *slog.Logger
	Settings func() *config.Config
	Random   io.Reader
}

// A Rotator keeps a node's certificate current.
type Rotator struct {
	RotatorConfig
	renewal renewal // owned by the event loop
}

// NewRotator returns a Rotator. Call [Rotator.Issue] for the first certificate.
func NewRotator(cfg RotatorConfig) *Rotator { return &Rotator{RotatorConfig: cfg} }

// Hooks renews the certificate when it is due, or when the machine's epoch changes.
func (r *Rotator) Hooks() core.Hooks {
	return core.Hooks{
		Deadline: func() time.Time { return r.renewal.at },
		Timer: func(now time.Time, m *gossip.Machine) {
			if r.renewal.due(now) {
				_ = r.NextEpoch(now, m) // it logs a failure, and schedules another attempt
			}
		},
		Effects: func(m *gossip.Machine, _ gossip.Effects) { r.followEpoch(time.Now(), m) },
	}
}

// A renewal says when to renew a certificate. Its times have no monotonic reading, because that
// clock stops while the host sleeps, and certificates expire by the wall clock.
type renewal struct {
	begins time.Time // the start of the certificate's validity
	at     time.Time // when the renewal is due
}

// renewalOf schedules the renewal of a certificate that is issued now. The jitter, a random byte, keeps nodes
// from all renewing at once.
func renewalOf(now time.Time, cert pki.CertificateClaims, life time.Duration, jitter byte) renewal {
	fraction := rotateFrom + rotateSpread*float64(jitter)/255
	return renewal{begins: cert.NotBefore, at: now.Round(0).Add(time.Duration(float64(life) * fraction))}
}

// due reports whether the certificate is old enough, or the clock was set back to before its start.
func (r renewal) due(now time.Time) bool { return !now.Before(r.at) || now.Before(r.begins) }

// NextEpoch starts a new epoch with a new certificate. Open connections keep the old one until they
// are replaced. It runs in the event loop.
func (r *Rotator) NextEpoch(now time.Time, machine *gossip.Machine) error {
	r.renewal = renewal{begins: now.Round(0), at: now.Round(0).Add(time.Minute)} // the next attempt, if this one fails
	if _, err := machine.Rotate(now); err != nil {
		r.Log.Error("failed to rotate certificate", "error", err)
		return fmt.Errorf("renew certificate: %w", err)
	}
	r.Loop.Commit() // saves the epoch, then issues its certificate
	return r.Loop.Err()
}

// followEpoch issues a certificate if the machine's epoch has changed. That happens in a rotation,
// and when peers report a later epoch to a node that was restored from a backup.
func (r *Rotator) followEpoch(now time.Time, machine *gossip.Machine) {
	m := r.Self.Member()
	cert := r.Self.Certificate()
	epoch := machine.Epoch()
	if m == nil || cert == nil || cert.Claims.Epoch == epoch {
		return
	}
	if err := r.Issue(now, m.Genesis, m.Chain(), epoch); err != nil {
		r.Log.Error("failed to create certificate", "error", err)
		return
	}
	r.Events.Emit(gossip.Event{Kind: gossip.KindRotated, Severity: gossip.Info,
		Detail: fmt.Sprintf("new certificate, epoch %d", epoch)})
}

// Issue creates the certificate of an epoch, puts it into use and schedules its renewal. It runs in
// the event loop.
func (r *Rotator) Issue(now time.Time, genesis pki.Genesis, chain pki.Chain, epoch uint64) error {
	cert, err := pki.MintCertificate(r.Random, r.Self.Identity, genesis.Network(), chain, epoch, now, r.Settings().Leaf.Life)
	if err != nil {
		return err
	}
	r.Self.SetCertificate(cert)
	var jitter [1]byte
	if _, err := r.Random.Read(jitter[:]); err != nil {
		return err
	}
	r.renewal = renewalOf(now, cert.Claims, r.Settings().Leaf.Life, jitter[0])
	return nil
}

// Rotated is the result of a certificate rotation.
type Rotated struct {
	Certificate pki.CertificateClaims // the new certificate
	MinEpoch    uint64                // lowest epoch that peers still accept; set only when revoking
	Redialled   int                   // peers reconnected with the new certificate before revoking
}

// Rotate replaces the certificate now. If revoke is true, it then reconnects to the node's peers and
// revokes all earlier certificates.
func (r *Rotator) Rotate(ctx context.Context, revoke bool) (Rotated, error) {
	m, err := r.Self.Require()
	if err != nil {
		return Rotated{}, fmt.Errorf("rotate: %w", err)
	}

	err = core.Try(ctx, r.Loop.Do, r.NextEpoch)
	if err == nil {
		err = r.Loop.Flush(ctx, r.Self.DoWithOrder)
	}
	if err != nil {
		return Rotated{}, fmt.Errorf("rotate: %w", err)
	}

	out := Rotated{Certificate: r.Self.Certificate().Claims}
	if !revoke {
		return out, nil
	}

	m.RedialOwn()
	out.Redialled = r.redial(ctx, m)
	err = r.Loop.Durably(ctx, r.Loop.Do, func(now time.Time, machine *gossip.Machine) error {
		err := machine.RevokeCertificates(now)
		out.MinEpoch = machine.MemberRecord().MinEpoch
		return err
	})
	if err != nil {
		return Rotated{}, fmt.Errorf("rotate: revoke earlier certificates: %w", err)
	}
	return out, nil
}

// redial repeats the handshake with every peer in the pool, and returns how many responded.
func (r *Rotator) redial(ctx context.Context, m *core.Member) int {
	ctx, cancel := context.WithTimeout(ctx, gossip.CallTimeout)
	defer cancel()
	var answered atomic.Int64
	var wait sync.WaitGroup
	for _, c := range m.Pool.Clients() {
		m.Pool.Redial(c.ID)
		wait.Go(func() {
			if _, err := r.Self.Ping(ctx, c.ID); err == nil {
				answered.Add(1)
			}
		})
	}
	wait.Wait()
	return int(answered.Load())
}
