package api

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// firstToRefuse is the first release whose nodes refuse members before oldestSupported.
const firstToRefuse = "v0.9.0"

// CheckUpgrade returns an error if this release would refuse members that the node running in dir accepts. Such an upgrade
// could lock out an operator who logs in through one of them. CheckUpgrade returns nil if no node is running.
func CheckUpgrade(ctx context.Context, dir string) error {
	node, err := Dial(ctx, dir)
	if errors.Is(err, ErrNoNode) {
		return nil
	}
	if err != nil {
		return err
	}
	defer node.Close()

	p, err := node.Snapshot(ctx)
	if err != nil {
		return err
	}
	release := p.Self.Status.Release
	peers := slices.DeleteFunc(p.Peers, isEvicted)

	switch {
	case len(peers) == 0 || p.Self.Status.Evicted != "": // it has no one to lose
		return nil
	case isUnsupported(release):
		return unsupported(dir, release)
	case health.Before(release, firstToRefuse):
		return checkMembersSupported(ctx, node, peers)
	}
	return nil
}

// checkMembersSupported returns an error that names the members before 0.8, among the node's peers and beyond its view.
// Those that are not running count too, because they would be refused when they return.
func checkMembersSupported(ctx context.Context, node *Client, peers []PeerView) error {
	members, err := node.Members(ctx, &adminpb.MembersRequest{})
	if err != nil && !cannotLookUp(err) {
		return err
	}

	var names []string
	for _, peer := range slices.Concat(peers, members.Peers) {
		if peer.Release == "" && !isEvicted(peer) { // member records name the release from 0.8 on
			names = append(names, peer.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}

	// The remedy is no hint, because g2g restart passes on only the reason.
	slices.Sort(names)
	return &cli.Failure{
		Why: fmt.Errorf("this release would refuse the members that run a release before 0.8: %s; upgrade them to 0.8 first, "+
			"or run g2g forget or g2g evict for those that will not return", cli.ListFirst(slices.Compact(names))),
		Code: cli.ExitFailed,
	}
}

func isEvicted(p PeerView) bool { return p.State == StateEvicted }
