package inspect

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/peerfilter"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// printAllPeers lists the members of the whole network. It fails after printing if the list may be
// incomplete.
func printAllPeers(ctx context.Context, a *cli.App, f string, choice peerChoice) error {
	req := &adminpb.MembersRequest{Tags: map[string]string{}}
	for _, term := range choice.filters { // members apply these themselves, which keeps the result small
		if key, value, exact := strings.Cut(term.Value, "="); exact && term.Key == peerfilter.TagKey {
			req.Tags[key] = value
		}
	}
	var members api.MembersView
	err := api.Call(ctx, a, func(node *api.Client) (err error) {
		members, err = node.Members(ctx, req)
		return err
	})
	if status.Code(err) == codes.Unimplemented {
		return api.TooOld("--all")
	}
	if err != nil {
		return err
	}
	peers := choice.of(members.Peers)
	switch err := writePeers(a.Out, f, peers); {
	case err != nil:
		return err
	case !members.Complete:
		return &cli.Failure{Why: fmt.Errorf("the list may be incomplete: %s", members.Gap()), Code: cli.ExitUnreachable}
	case len(peers) == 0 && choice.mustMatch:
		return &cli.Failure{
			Why: errors.New("no peers match the filter"), Hint: "run g2g peers --all for the full list", Code: cli.ExitNobody,
		}
	}
	return nil
}
