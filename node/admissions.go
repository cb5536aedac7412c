package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/admissions"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/wire"
)

// askAdmissions collects admission records from the whole network, within half of the context's
// time. A failure is reported in the result's Gap, because the local records may be enough.
func (n *Node) askAdmissions(ctx context.Context, peer string, subjects []uint64) (found lookup.Admissions) {
	ctx, cancel := withinHalf(ctx)
	defer cancel()
	err := n.asMember(ctx, lookupPatience, func(ctx context.Context) (_ int, _ []fanout.Member, err error) {
		found, err = n.finder.Admissions(ctx, peer, subjects)
		return found.Reached, found.Missed, err
	})
	if err != nil {
		found.Gap = err.Error()
	}
	return found
}

// network indexes what this node knows about membership, together with reported admissions.
func (n *Node) network(ctx context.Context, reported []admissions.Record) (*access.Network, error) {
	if _, err := n.membership(); err != nil {
		return nil, err
	}
	var facts access.Facts
	if err := n.doWhenFree(ctx, func(now time.Time, m *gossip.Machine) { facts = m.Facts(now, reported) }); err != nil {
		return nil, err
	}
	return access.New(facts), nil
}

// Admissions implements [admin.Node].
func (n doors) Admissions(ctx context.Context, peer string) (admin.Admissions, error) {
	found := n.askAdmissions(ctx, peer, nil)
	network, err := n.network(ctx, found.Records)
	if err != nil {
		return admin.Admissions{}, fmt.Errorf("list admissions: %w", err)
	}
	members := slices.DeleteFunc(network.List(), func(m access.Member) bool {
		return peer != "" && m.Name != peer && !m.ID.HasPrefix(peer)
	})
	return admin.Admissions{Members: members, Gap: found.Gap, Incomplete: found.Incomplete}, nil
}

// Audit implements [admin.Node].
func (n doors) Audit(ctx context.Context, verify bool) (access.Audit, error) {
	var found lookup.Admissions
	network, err := n.network(ctx, nil)
	if err == nil && verify && len(network.Revoked()) > 0 {
		subjects := network.Revoked()
		if found = n.askAdmissions(ctx, "", subjects); len(subjects) > wire.MaxSubjects {
			found.Gap = cmp.Or(found.Gap, fmt.Sprintf("only the latest %d were looked up", wire.MaxSubjects))
		}
		network, err = n.network(ctx, found.Records)
	}
	if err != nil {
		return access.Audit{}, fmt.Errorf("check revocation records: %w", err)
	}
	audit := network.Audit()
	audit.Gap = found.Gap
	return audit, nil
}

// gather collects the admissions that a request can affect.
func (n *Node) gather(ctx context.Context, req gossip.RuleRequest) (found lookup.Admissions, err error) {
	if req.KeepOthers { // an eviction that this node has missed decides who may be kept
		if s, err := n.awaitPeer(ctx, lookupPatience); err == nil && len(s.Peers) > 0 && !s.Isolated && s.Evicted == "" {
			n.awaitCatchUp(ctx, false)
		}
	}
	const rounds = 3 // the target, the records that apply to it, and the records of their subjects
	var asked []uint64
	for range rounds {
		network, err := n.network(ctx, found.Records)
		if err != nil {
			return found, err
		}
		scope := network.Scope(req)
		if !slices.ContainsFunc(scope, func(s uint64) bool { return !slices.Contains(asked, s) }) {
			break
		}
		earlier := found.Records
		found, asked = n.askAdmissions(ctx, "", scope), scope
		found.Records = append(found.Records, earlier...)
	}
	return found, nil
}

// errCannotKeep is the error for a request that would drop members because they did not answer.
func errCannotKeep(gap string) error {
	return also{fmt.Errorf("cannot list the members to keep: %s; try again later, "+
		"or pass --force to keep only the known ones", gap), ErrUnreachable}
}
