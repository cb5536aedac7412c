package routes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
)

// resolveAllow returns the entries that give access to the members that the user has named. Every
// command that adds to an allow list gets its entries here. If again is set, the entries also
// allow the IDs that were evicted and have joined again. Only the allow commands set it, so that a
// script that repeats an add command does not let a stolen machine back in.
func resolveAllow(ctx context.Context, a *cli.App, values []string, again bool) (config.AllowList, error) {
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
	for _, m := range evictedMembers(ctx, a) {
		switch i := slices.Index(entries, m.ID); {
		case i < 0:
		case m.Evicted == nil:
			a.Warn("%s is evicted, so it has no access until you run g2g vouch %s", m.Label(), m.ID)
		case again:
			entries[i] += "@" + m.Evicted.UTC().Format(time.RFC3339Nano)
			a.Warn("%s was evicted at %s and has joined again; this list now disregards that eviction", m.Label(), cli.Moment(m.Evicted))
		default:
			a.Warn("%s was evicted at %s and has joined again, so a list refuses it until you name it in g2g route allow, "+
				"g2g forward allow or g2g handler allow", m.Label(), cli.Moment(m.Evicted))
		}
	}
	return config.Allow(entries...), nil
}

// evictedMembers returns the members that are evicted, or were and have joined again. It returns none if
// the node cannot tell, in which case the lists go on refusing them.
func evictedMembers(ctx context.Context, a *cli.App) []api.AdmissionView {
	var list api.AdmissionList
	_ = api.Call(ctx, a, func(node *api.Client) error {
		records, err := node.Revocations(ctx)
		if slices.ContainsFunc(records, func(r api.RevocationView) bool { return r.Out }) {
			list, err = node.Admissions(ctx, "")
		}
		return err
	})
	return api.Matching(list.Members, func(m api.AdmissionView) bool { return m.Evicted != nil || m.State == api.StateEvicted })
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
