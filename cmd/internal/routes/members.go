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

// resolveAllow returns the entries that give access to the members that the user has named. Every command that
// adds to an allow list gets its entries here. If allowRejoined is set, the entries also allow the IDs that were
// evicted and have joined again. Only the allow commands set it, so that a script that repeats an add command does
// not let a stolen machine back in.
func resolveAllow(ctx context.Context, a *cli.App, values []string, allowRejoined bool) (config.AllowList, error) {
	var entries []string
	for _, value := range values {
		entry, err := identify(ctx, a, value, api.ToGrant)
		if err != nil {
			return config.AllowList{}, err
		}
		entries = withEntries(entries, entry)
	}
	if len(entries) == 0 {
		a.Warn("--allow is empty, so no member is allowed")
	}

	var evicted []api.AdmissionView
	// An error is safe to ignore: no entry then gets an @TIME suffix, so evicted members stay refused.
	_ = api.Call(ctx, a, func(node *api.Client) error {
		evicted = node.EvictedMembers(ctx)
		return nil
	})

	for _, m := range evicted {
		switch i := slices.Index(entries, m.ID); {
		case i < 0:
		case m.Evicted == nil: // it has not joined again
			a.Warn("%s is evicted, so it has no access until you run g2g vouch %s", m.Label(), m.ID)
		case allowRejoined:
			entries[i] += "@" + m.Evicted.UTC().Format(time.RFC3339Nano)
			a.Warn("%s was evicted at %s and has joined again; allowing it in spite of that", m.Label(), cli.Moment(m.Evicted))
		default:
			a.Warn("%s was evicted at %s and has joined again; only a list that has it as ID@TIME lets it in, which "+
				"g2g route allow, g2g forward allow and g2g handler allow write", m.Label(), cli.Moment(m.Evicted))
		}
	}

	list := config.Allow(entries...)
	// Refuse an @TIME suffix in the future. Config.Warnings finds those, so wrap the list in a configuration.
	if warnings := (config.Config{Routes: []config.Rule{{Allow: list}}}).Warnings(); len(warnings) > 0 {
		return config.AllowList{}, cli.WrongUsage(warnings[0], "pass the ID alone; if its eviction is dated in the future, use g2g vouch")
	}
	return list, nil
}

// identify returns value if it is a valid entry of an allow list, and otherwise the ID of the member that it
// names. For a grant, it prints which member that is, because any member can take a name that is free.
func identify(ctx context.Context, a *cli.App, value string, purpose api.Purpose) (string, error) {
	switch err := config.Allow(value).Validate(); {
	case err == nil:
		return value, nil
	case api.IsRole(value):
		return "", cli.WrongUsage(err.Error(), "")
	}
	var member api.AdmissionView
	err := api.Call(ctx, a, func(node *api.Client) (err error) {
		member, err = node.Member(ctx, value, purpose)
		return err
	})
	if errors.Is(err, api.ErrNoNode) {
		err = &cli.Failure{
			Why:  fmt.Errorf("cannot look up %.80q because the node is not running", value),
			Hint: "start the node, or pass a full node ID", Code: cli.CodeOf(err),
		}
	}
	if err == nil && purpose == api.ToGrant {
		a.Note("allowing %s as %s, admitted by %s", value, member.ID, member.Sponsor())
	}
	return member.ID, err
}
