package members

import (
	"cmp"
	"context"
	crand "crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// Founded describes a newly created network and its first node.
type Founded struct {
	ID          string
	Network     string
	Name        string
	Files       []string
	ServerToken string // empty if the registration address is unknown until the node runs
	ClientToken string
	TokenLife   time.Duration
}

// Found creates a network in an open data directory. Unless addresses is empty, it issues a token for each of tokenModes.
func Found(d *store.Dir, cfg config.Config, network string, addresses []string, tokenModes []pki.Mode) (Founded, error) {
	out := Founded{Name: cfg.Name, TokenLife: TokenLife}
	err := d.Init(crand.Reader, config.Template(cfg), func(identity, founder *pki.Identity) (store.Founding, error) {
		return founding(&out, cmp.Or(network, cfg.Name), addresses, tokenModes, identity, founder)
	})
	if errors.Is(err, store.ErrHasNetwork) {
		err = core.ErrHasNetwork
	}
	if err != nil {
		return Founded{}, err
	}
	for _, name := range []string{store.IdentityFile, store.FounderFile, store.ConfigFile, store.StateFile} {
		out.Files = append(out.Files, filepath.Join(d.Path(), name))
	}
	return out, nil
}

// Found creates a network on a running node that has none, and issues a token for each of tokenModes.
func (e *Enroller) Found(ctx context.Context, network string, tokenModes []pki.Mode) (Founded, error) {
	if err := e.beginJoin(ctx); err != nil {
		return Founded{}, fmt.Errorf("create network: %w", err)
	}
	defer e.endJoin()
	if e.Self.Member() != nil {
		return Founded{}, fmt.Errorf("create network: %w", core.ErrHasNetwork)
	}
	p, err := e.Listen(pki.Server)
	if err != nil {
		return Founded{}, fmt.Errorf("create network: %w", err)
	}
	out, err := Found(e.Dir, *e.Settings(), network, e.Dialer.RegisterAddresses(p), tokenModes)
	if err == nil {
		err = e.enterFounded(ctx, p)
	}
	if err != nil {
		p.Close()
		return Founded{}, fmt.Errorf("create network: %w", err)
	}
	return out, nil
}

// enterFounded starts the membership that Found has saved, even if the caller stops waiting.
func (e *Enroller) enterFounded(ctx context.Context, p core.Listeners) error {
	genesis, chain, _, err := e.Dir.Membership()
	if err != nil {
		return err
	}
	return e.BecomeMember(ctx, genesis, chain, p, func(time.Time, *gossip.Machine) {})
}

// founding signs the genesis record, the first admission and the first tokens, and fills in out.
func founding(
	out *Founded, network string, addresses []string, tokenModes []pki.Mode, identity, founder *pki.Identity,
) (store.Founding, error) {
	now := time.Now()
	genesis, err := pki.Found(crand.Reader, founder, network, now)
	if err != nil {
		return store.Founding{}, err
	}
	chain, err := pki.AdmitRoot(founder, genesis, identity.Key(), now)
	if err != nil {
		return store.Founding{}, err
	}

	out.ID, out.Network = identity.ID().String(), genesis.Network().String()
	f := store.Founding{Genesis: genesis, Chain: chain}
	if len(addresses) == 0 {
		return f, nil
	}

	texts := map[pki.Mode]*string{pki.Server: &out.ServerToken, pki.Client: &out.ClientToken}
	for _, mode := range tokenModes {
		token, nomination, err := records.NewNomination(crand.Reader, identity, genesis.Network(), now,
			gossip.NominateRequest{Mode: mode, Life: TokenLife, Uses: 1, Label: "init", Addresses: addresses})
		if err != nil {
			return store.Founding{}, err
		}
		signed, err := nomination.Sign(identity)
		if err != nil {
			return store.Founding{}, err
		}
		f.Save.Nominations = append(f.Save.Nominations, records.SignedNomination{Nomination: nomination, Envelope: signed})
		*texts[mode] = token.Reveal()
	}
	return f, nil
}
