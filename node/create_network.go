package node

import (
	"cmp"
	"context"
	crand "crypto/rand"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/tokens"
	"github.com/g2g-net/g2g/pki"
)

// FirstTokenLife is the lifetime of the tokens that [Found] issues when it creates a network. It is
// also the default lifetime of a token issued by [Node.Nominate].
const FirstTokenLife = 30 * time.Minute

// Founded describes a network created by [Found]. ServerToken and ClientToken are empty if the
// node's registration address will not be known until the node runs, for example because the
// configured port is 0.
type Founded struct {
	ID          string        // the first node's ID
	Network     string        // the network ID
	Name        string        // the first node's name
	Files       []string      // paths of the key, configuration and state files
	ServerToken string        // single-use token for a server-mode node
	ClientToken string        // single-use token for a client-mode node
	TokenLife   time.Duration // lifetime of both tokens
}

// Found creates a network and initializes dir as the data directory of its first node, like "g2g
// init". It writes the node's identity key, configuration and admission (its proof of membership),
// as well as the network's founder key and genesis record. If network is empty, the network is
// named after the node.
//
// Found returns [ErrHasNetwork] if dir already belongs to a network. If an earlier attempt was
// interrupted, Found completes it with the existing keys.
func Found(dir string, cfg config.Config, network string) (Founded, error) {
	if err := cfg.Validate(); err != nil {
		return Founded{}, fmt.Errorf("create network: %w", err)
	}
	if err := store.Create(dir); err != nil {
		return Founded{}, fmt.Errorf("create network: %w", err)
	}
	d, err := store.Open(dir)
	if err != nil {
		return Founded{}, fmt.Errorf("create network: %w", err)
	}
	out, err := foundIn(d, cfg, network, firstAddresses(cfg))
	if err := errors.Join(err, d.Close()); err != nil {
		return Founded{}, fmt.Errorf("create network: %w", err)
	}
	return out, nil
}

// foundIn founds a network in an open folder, with first tokens that carry the addresses.
func foundIn(d *store.Dir, cfg config.Config, network string, addresses []string) (Founded, error) {
	out := Founded{Name: cfg.Name, TokenLife: FirstTokenLife}
	err := d.Init(crand.Reader, config.Template(cfg), func(identity, founder *pki.Identity) (store.Founding, error) {
		return out.found(cmp.Or(network, cfg.Name), addresses, identity, founder)
	})
	if errors.Is(err, store.ErrHasNetwork) {
		err = ErrHasNetwork
	}
	if err != nil {
		return Founded{}, err
	}
	for _, name := range []string{store.IdentityFile, store.FounderFile, store.ConfigFile, store.StateFile} {
		out.Files = append(out.Files, filepath.Join(d.Path(), name))
	}
	return out, nil
}

// Found founds a network in the folder of a node that runs and has none.
func (n doors) Found(ctx context.Context, network string) (admin.Founded, error) {
	if err := n.beginJoin(ctx); err != nil {
		return admin.Founded{}, fmt.Errorf("create network: %w", err)
	}
	defer n.endJoin()
	if n.member.Load() != nil {
		return admin.Founded{}, fmt.Errorf("create network: %w", ErrHasNetwork)
	}
	p, err := n.listen(pki.Server)
	if err != nil {
		return admin.Founded{}, fmt.Errorf("create network: %w", err)
	}
	cfg := *n.cfg.Load()
	addresses := registerAddresses(advertised(cfg.Gossip.Advertise, p.gossip.Addr().String(), n.opt.hosts), p.register.Addr().String())
	out, err := foundIn(n.dir, cfg, network, addresses)
	if err == nil {
		err = n.enterFounded(ctx, p)
	}
	if err != nil {
		p.close()
		return admin.Founded{}, fmt.Errorf("create network: %w", err)
	}
	return admin.Founded(out), nil
}

// enterFounded makes the node a member of the network that its folder belongs to now: whoever gives up waiting, it is founded.
func (n doors) enterFounded(ctx context.Context, p ports) error {
	genesis, chain, _, err := n.dir.Membership()
	if err != nil {
		return err
	}
	return n.becomeMember(ctx, genesis, chain, p, func(time.Time) {})
}

func (out *Founded) found(network string, addresses []string, identity, founder *pki.Identity) (store.Founding, error) {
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
	for mode, text := range map[pki.Mode]*string{pki.Server: &out.ServerToken, pki.Client: &out.ClientToken} { // either order will do
		token, n, err := tokens.NewNomination(crand.Reader, identity, genesis.Network(), now,
			NominateRequest{Mode: mode, Life: FirstTokenLife, Uses: 1, Label: "init", Addresses: addresses})
		if err != nil {
			return store.Founding{}, err
		}
		sealed, err := n.Seal(identity)
		if err != nil {
			return store.Founding{}, err
		}
		f.Save.Nominations = append(f.Save.Nominations, tokens.Sealed{Nomination: n, Sealed: sealed})
		*text = token.Reveal()
	}
	return f, nil
}

// firstAddresses are the Registration addresses of a node that does not run yet: none where its port is not settled.
func firstAddresses(cfg config.Config) []string {
	_, gossipPort, err := net.SplitHostPort(cfg.Gossip.Listen)
	_, registerPort, err2 := net.SplitHostPort(cfg.Register.Listen)
	if err != nil || err2 != nil || gossipPort == "0" || registerPort == "0" {
		return nil
	}
	bound := cfg.Gossip.Listen
	if bound[0] == ':' {
		bound = "0.0.0.0" + bound
	}
	return registerAddresses(advertised(cfg.Gossip.Advertise, bound, systemHosts()), cfg.Register.Listen)
}

// LeaveNetwork detaches a stopped node from its network so that it can join another. It moves the
// genesis record, the node's admission, the founder key and the token records (nominations) to an
// archive inside dir, and returns the paths of the files it created. The node keeps its identity.
func LeaveNetwork(dir string) ([]string, error) {
	d, err := store.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("leave network: %w", err)
	}
	files, err := d.Archive(time.Now())
	if errors.Is(err, store.ErrNoNetwork) {
		err = ErrNoNetwork
	}
	if err := errors.Join(err, d.Close()); err != nil {
		return nil, fmt.Errorf("leave network: %w", err)
	}
	return files, nil
}
