package local

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// Membership describes a node's membership. It is the zero value if the node has no network.
type Membership struct {
	ID, name, Mode, nominator string
	depth                     int
	token                     string // ID of the token that it joined with
	evicted                   string // why it is no longer a member; from its own records if it is stopped

	dir   string   // set by StartingMembership
	seeds []string // seed addresses added at run time; for a running node, set only by StartingMembership
}

// Network returns the network's ID and name for display, or "" if there is none.
func (m Membership) Network() string {
	if m.ID == "" {
		return ""
	}
	return cli.Named(m.ID, m.name)
}

// Evicted reports whether the node is no longer a member.
func (m Membership) Evicted() bool { return m.evicted != "" }

// MembershipIn reads the membership from the data directory of a stopped node.
func MembershipIn(dir string) (Membership, error) {
	if _, err := os.Lstat(filepath.Join(dir, store.StateFile)); errors.Is(err, fs.ErrNotExist) {
		return Membership{}, nil // opening it would create it
	}
	d, err := store.Open(dir)
	if err != nil {
		return Membership{}, err
	}
	genesis, chain, member, err := d.Membership()
	var evicted string
	var seeds []string
	if member {
		saved, _ := d.Load() // the node reports a damaged file when it starts
		evicted, seeds = storedEviction(d, genesis, chain), saved.AddedSeeds
	}
	err = errors.Join(err, d.Close())
	if err != nil || !member {
		return Membership{}, err
	}
	token, _ := chain.Token(chain.Depth() - 1) // the last link admits this node
	return Membership{
		ID: genesis.Network().String(), name: genesis.Name, Mode: chain.Mode().String(), nominator: chain.Nominator().String(), depth: chain.Depth(),
		token: token.String(), evicted: evicted, seeds: seeds,
	}, nil
}

// storedEviction returns why a stopped node's records say that it is no longer a member, or "".
func storedEviction(d *store.Dir, genesis pki.Genesis, chain pki.Chain) string {
	err := d.CheckMembership(genesis, chain, time.Now())
	if err == nil {
		return ""
	}
	return err.Error()
}

// membershipOf returns the membership of a running node.
func membershipOf(p api.Snapshot) Membership {
	m := Membership{ID: p.Self.Network, name: p.Self.NetworkName, Mode: p.Self.Mode, depth: int(p.Self.Status.Depth)}
	m.evicted = p.Self.Status.Evicted
	for _, link := range p.Self.Chain {
		if link.Subject == p.Self.ID {
			m.nominator, m.token = link.Nominator, link.TokenID
		}
	}
	return m
}

// Holds reports whether the node already has the membership that the token would grant.
func (m Membership) Holds(t TokenView) bool { return t.Fits(m.ID) && t.Mode == m.Mode }

// Ignores reports whether t is a standing token other than the one that the node joined with.
func (m Membership) Ignores(t TokenView) bool { return t.Standing && t.TokenID != m.token }

// CheckValid returns an error if the node is known to have lost its membership.
func (m Membership) CheckValid() error {
	if m.evicted == "" {
		return nil
	}
	return &cli.Failure{
		Why:  fmt.Errorf("this node is no longer a member of %s: %s", m.Network(), m.evicted),
		Hint: "g2g join cannot restore a membership; run g2g doctor to see how to recover", Code: cli.ExitRefused,
	}
}

// Joined returns the result to report for a node that is already a member.
func (m Membership) Joined() api.JoinedView {
	return api.JoinedView{Network: m.ID, Nominator: m.nominator, Mode: m.Mode, Depth: m.depth, Already: true}
}

// CurrentMembership returns the membership of the node in dir, whether or not it is running. It accepts a
// node of any release, because g2g config check runs before an upgrade.
func CurrentMembership(ctx context.Context, dir string) (m Membership, running bool, err error) {
	node, err := api.Dial(ctx, dir)
	if errors.Is(err, api.ErrNoNode) {
		m, err = MembershipIn(dir)
		return m, false, err
	}
	if err != nil {
		return Membership{}, false, err
	}
	defer node.Close()
	p, err := node.Snapshot(ctx)
	return membershipOf(p), true, err
}

// OtherNetwork returns the error for a token that is not for the node's network.
func OtherNetwork(m Membership) error {
	return &cli.Failure{
		Why:  fmt.Errorf("the token is for a different network: this node is already a member of %s", m.Network()),
		Hint: "to leave the current network permanently, stop the node and run g2g join --leave-network" + cli.StopEndsLogins, Code: cli.ExitFailed,
	}
}
