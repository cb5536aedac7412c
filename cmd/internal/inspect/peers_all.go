package inspect

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// printAllPeers lists the members of the whole network. It fails after printing if the list may be
// incomplete.
func printAllPeers(ctx context.Context, a *cli.App, f string, choice peerChoice) error {
	req := &adminpb.MembersRequest{Tags: map[string]string{}}
	for _, term := range choice.filters { // members apply exact tag filters themselves, which keeps the result small
		if key, value, exact := strings.Cut(term.Value, "="); exact && term.Key == api.TagFilterKey {
			req.Tags[key] = value
		}
	}

	var p api.Snapshot
	var members api.MembersView
	var rolesUnknown []string
	err := api.Call(ctx, a, func(node *api.Client) (err error) {
		p, err = node.Snapshot(ctx)
		if err == nil {
			members, err = node.Members(ctx, req)
		}
		if err == nil {
			rolesUnknown, err = addRoles(ctx, node, p, members.Peers)
		}
		return err
	})
	if err != nil {
		return err
	}

	peers := choice.of(members.Peers)
	switch err := choice.write(a.Out, f, p, peers); {
	case err != nil:
		return err
	case !members.Complete:
		return &cli.Failure{Why: fmt.Errorf("the list may be incomplete: %s", members.Gap()), Code: cli.ExitUnreachable}
	case len(rolesUnknown) > 0 && (api.FiltersUseRoles(choice.filters) || slices.ContainsFunc(peers, hasRoles)):
		return &cli.Failure{
			Why:  fmt.Errorf("cannot verify the roles of %s: no member reported their admissions", cli.ListFirst(rolesUnknown)),
			Code: cli.ExitUnreachable,
		}
	case len(peers) == 0 && choice.mustMatch:
		return &cli.Failure{
			Why: errors.New("no peers match the filter"), Hint: "run g2g peers --all for the full list", Code: cli.ExitNobody,
		}
	}
	return nil
}

// addRoles sets the roles of the peers, and returns the names of those whose roles remain unknown. The snapshot p
// has the roles of the peers in the node's view. For any other peer, addRoles asks the network for its admissions,
// because members do not report admission chains with their state.
func addRoles(ctx context.Context, node *api.Client, p api.Snapshot, peers []api.PeerView) (unknown []string, err error) {
	var list api.AdmissionList
	roles := map[string][]string{p.Self.ID: p.Self.Status.Roles}
	for _, peer := range p.Peers {
		roles[peer.ID] = peer.Roles
	}
	if p.Self.RolesState != "" && slices.ContainsFunc(peers, func(peer api.PeerView) bool { return roles[peer.ID] == nil }) {
		list, err = node.Admissions(ctx, "")
	}
	for _, m := range list.Members {
		roles[m.ID] = m.Roles
	}
	for i, peer := range peers {
		peers[i].Roles = cli.NonNil(roles[peer.ID])
		if roles[peer.ID] == nil {
			unknown = append(unknown, peer.Name)
		}
	}
	return unknown, err
}

func hasRoles(p api.PeerView) bool { return len(p.Roles) > 0 }
