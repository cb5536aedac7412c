package api

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// ForgottenView is the result of g2g forget.
type ForgottenView struct {
	Peers       []string     `json:"peers"`    // IDs
	Forgot      int          `json:"forgot"`   // nodes that removed a peer
	Unlisted    int          `json:"unlisted"` // nodes that did not list any of the peers
	Failed      []MemberView `json:"failed"`   // nodes that may still list one
	FailedCount int          `json:"failed_count"`
	Coverage    string       `json:"coverage"`
	Clients     bool         `json:"clients"` // whether there are client-mode members, which are not asked
}

// Forget asks every server-mode member to stop listing the dead or left peers that text refers to.
func (c *Client) Forget(ctx context.Context, text string) (ForgottenView, error) {
	ids, err := c.Forgettable(ctx, text)
	if err != nil {
		return ForgottenView{}, err
	}
	if len(ids) > host.MaxForget {
		return ForgottenView{}, cli.WrongUsage(
			fmt.Sprintf("%q matches %d dead or left peers (limit %d)", text, len(ids), host.MaxForget), "forget them by ID")
	}
	reply, err := within(ctx, findTime, c.RPC.Forget, &adminpb.ForgetRequest{Peers: ids})
	return ForgottenView{
		Peers: ids, Forgot: int(reply.GetForgot()), Unlisted: int(reply.GetUnlisted()), Failed: membersOf(reply.GetFailed()),
		FailedCount: int(reply.GetFailedCount()), Coverage: reply.GetCoverage(), Clients: reply.GetClients(),
	}, err
}

// Forgettable returns the IDs of all dead or left peers with a name, or of the one with an ID or ID
// prefix. It includes the peers that only other members list, and absent members if none is listed.
func (c *Client) Forgettable(ctx context.Context, text string) ([]string, error) {
	text = naming.FoldName(text)
	p, err := c.Snapshot(ctx)
	if err != nil {
		return nil, err
	}

	if text == "" {
		_, err := Resolve(nil, text) // returns the usage error for an empty name
		return nil, err
	}
	if text == p.Self.ID {
		return nil, stillRunning(p.Self.Status.Name, StateAlive)
	}

	members, err := c.Members(ctx, &adminpb.MembersRequest{Peer: text})
	if err != nil {
		return nil, err
	}

	// Add the peers that only other members list. For the rest, the local view takes precedence.
	peers := slices.Concat(p.Peers, cli.Matching(members.Peers, func(m PeerView) bool {
		return !slices.ContainsFunc(p.Peers, func(local PeerView) bool { return local.ID == m.ID })
	}))

	var ids []string
	for _, peer := range peers {
		if peer.Name == text && (peer.State == StateDead || peer.State == StateLeft) {
			ids = append(ids, peer.ID)
		}
	}
	if len(ids) > 0 {
		return ids, nil
	}

	peer, err := Resolve(peers, text)
	if _, parseErr := pki.ParseID(text); err != nil && parseErr == nil {
		return []string{text}, nil // an unknown full ID, which a member that did not answer may still list
	}

	failure, _ := errors.AsType[*cli.Failure](err)
	notFound := failure != nil && failure.Code == cli.ExitNobody
	foundByName := err == nil && peer.Name == text // a live peer may have taken the name of an absent one
	if notFound || foundByName {
		if ids := c.absent(ctx, text); len(ids) > 0 {
			return ids, nil
		}
	}

	switch {
	case err != nil && text == p.Self.Status.Name:
		return nil, stillRunning(text, StateAlive)
	case notFound && !members.Complete:
		return nil, &cli.Failure{
			Why:  fmt.Errorf("%w, but the search was incomplete: %s", err, members.Gap()),
			Hint: "try again later, or pass the peer's full ID", Code: cli.ExitUnreachable,
		}
	case err != nil:
		return nil, err
	case peer.State == StateEvicted:
		return nil, fmt.Errorf("%s was evicted, so it does not count as dead and is removed automatically", peer.Name)
	case !peer.gone():
		return nil, stillRunning(peer.Name, peer.State)
	}
	return []string{peer.ID}, nil
}

// absent returns the IDs of the absent members with a name, or of the one with an ID prefix. They may
// count as missing although no member lists them.
func (c *Client) absent(ctx context.Context, text string) (ids []string) {
	list, _ := c.Admissions(ctx, text) // after an error the list is empty, and the caller reports the failed lookup
	for _, m := range list.Members {
		if m.State == StateAbsent && (m.Name == text || len(list.Members) == 1) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// stillRunning returns the error for an attempt to forget a member that is neither dead nor has left.
func stillRunning(name, state string) error {
	return &cli.Failure{
		Why:  fmt.Errorf("%s is %s, and no dead or left peer has that name", name, state),
		Hint: "stop the node first, or revoke its membership with g2g evict", Code: cli.ExitFailed,
	}
}
