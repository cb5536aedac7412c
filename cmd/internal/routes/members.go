package routes

import (
	"context"
	"errors"
	"fmt"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
)

// resolveAllow returns the entries that give access to the members that the user has named. Every
// command that adds to an allow list gets its entries here.
func resolveAllow(ctx context.Context, a *cli.App, values []string) (config.AllowList, error) {
	var entries []string
	for _, value := range values {
		entry, err := identify(ctx, a, value, api.ToGrant)
		if err != nil {
			return config.AllowList{}, err
		}
		if api.EntryID(entry) != api.EntryID(value) {
			a.Note("allowing %s as %s", value, entry)
		}
		entries = withEntries(entries, entry)
	}
	if len(entries) == 0 {
		a.Warn("--allow is empty, so no member is allowed")
	}
	return config.Allow(entries...), nil
}

// identify returns value if it is a valid entry, and otherwise the ID of the member that it names.
func identify(ctx context.Context, a *cli.App, value string, purpose api.Purpose) (string, error) {
	if config.Allow(value).Validate() == nil {
		return value, nil
	}
	var member api.AdmissionView
	err := api.Call(ctx, a, func(node *api.Client) (err error) {
		member, err = node.Member(ctx, value, purpose)
		return api.OrTooOld(err, "names in allow lists")
	})
	if errors.Is(err, api.ErrNoNode) {
		err = &cli.Failure{
			Why:  fmt.Errorf("cannot look up %.80q because the node is not running", value),
			Hint: "start the node, or pass a full node ID", Code: cli.CodeOf(err),
		}
	}
	return member.ID, err
}
