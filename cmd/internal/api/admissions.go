package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// stateExpired is the state of an AdmissionView whose membership by a standing token has expired.
const stateExpired = "expired"

// AdmissionView describes a member that may be absent.
type AdmissionView struct {
	ID            string     `json:"id"`
	Name          string     `json:"name"` // empty if not known
	Mode          string     `json:"mode"`
	State         string     `json:"state"` // running, absent, evicted or expired
	Nominator     string     `json:"nominator"`
	NominatorName string     `json:"nominator_name"`
	TokenID       string     `json:"token_id"`
	LastSeen      *time.Time `json:"last_seen"`
	Ends          *time.Time `json:"ends"`             // when the membership expires
	Action        string     `json:"action,omitempty"` // evict, keep or reinstate; only in the result of a change
}

// Label returns the member's name, or its short ID if the name is not known.
func (v AdmissionView) Label() string { return cmp.Or(v.Name, cli.ShortID(v.ID)) }

func admissionsOf(list []*adminpb.Admission) []AdmissionView {
	views := make([]AdmissionView, len(list))
	for i, a := range list {
		views[i] = AdmissionView{
			ID: a.GetId(), Name: a.GetName(), Mode: a.GetMode(), State: a.GetState(), Nominator: a.GetNominator(),
			NominatorName: a.GetNominatorName(), TokenID: a.GetTokenId(), LastSeen: atMilli(a.GetSeenMs()),
			Ends: AtSecond(a.GetEnds()), Action: a.GetAction(),
		}
	}
	return views
}

// AdmissionList holds the members that some node has a record of.
type AdmissionList struct {
	Members    []AdmissionView
	Gap        string   // why not all members could be asked; empty if they were
	Incomplete []string // why the records of those that answered may lack members
}

// Admissions lists the members with the given name, ID or ID prefix, or all if peer is empty.
func (c *Client) Admissions(ctx context.Context, peer string) (list AdmissionList, err error) {
	ctx, cancel := context.WithTimeout(ctx, findTime)
	defer cancel()
	stream, err := c.RPC.Admissions(ctx, &adminpb.AdmissionsRequest{Peer: peer})
	for err == nil {
		var part *adminpb.AdmissionsResponse
		if part, err = stream.Recv(); err == nil {
			list.Members = append(list.Members, admissionsOf(part.GetMembers())...)
			list.Gap, list.Incomplete = part.GetGap(), part.GetIncomplete()
		}
	}
	if errors.Is(err, io.EOF) {
		return list, nil
	}
	return AdmissionList{}, err
}

// Member finds the peer to evict or, with out, to vouch for. It searches the whole network, including
// absent members, and accepts any full ID. With out, evicted peers take precedence; otherwise the
// others do. It refuses a name that two peers have, such as a stolen machine and its replacement. For
// an eviction, it also refuses a name or ID prefix that a member that did not answer could have.
func (c *Client) Member(ctx context.Context, text string, out bool) (PeerView, error) {
	known, list, err := c.candidates(ctx, text)
	if err != nil {
		return PeerView{}, err
	}
	first := Matching(known, func(p PeerView) bool { return p.State != stateExpired && (p.State == StateEvicted) == out })
	if named := Matching(first, func(p PeerView) bool { return p.Name == text }); len(named) > 1 {
		return PeerView{}, ambiguousMember(named, text)
	}
	found, err := Resolve(first, text)
	if err != nil && cli.CodeOf(err) == cli.ExitNobody {
		found, err = Resolve(known, text)
	}
	switch {
	case err != nil && cli.CheckID(text) == nil:
		return PeerView{ID: text, Name: text}, nil
	case err != nil && cli.CodeOf(err) == cli.ExitNobody:
		return PeerView{}, noSuchMember(err, text, list)
	case list.Gap != "" && err == nil && !out && found.ID != text:
		return PeerView{}, &cli.Failure{
			Why:  fmt.Errorf("cannot confirm that only one member matches %q: %s", text, list.Gap),
			Hint: fmt.Sprintf("try again, or use the full ID; the match so far is %s (%s)", found.ID, found.Name),
			Code: cli.ExitUnreachable,
		}
	}
	return found, err
}

func ambiguousMember(named []PeerView, text string) error {
	f := cli.Explain(ambiguous(named, text))
	f.Hint += "; g2g peers --admitted shows when each was last seen"
	return &f
}

// noSuchMember adds to err why the member may exist nevertheless.
func noSuchMember(err error, text string, list AdmissionList) error {
	why := list.Gap
	if why == "" && len(list.Incomplete) > 0 {
		why = list.Incomplete[0]
	}
	if why == "" {
		return err
	}
	return &cli.Failure{
		Why:  fmt.Errorf("no peer matches %q, but %s", text, why),
		Hint: "run g2g peers --admitted to list the known members, or specify the full node ID", Code: cli.ExitNobody,
	}
}

// candidates returns the members that text could mean, among others, and the list that it got from
// the network.
func (c *Client) candidates(ctx context.Context, text string) (known []PeerView, list AdmissionList, err error) {
	p, err := c.Picture(ctx)
	if err != nil {
		return nil, list, err
	}
	records, err := c.Revocations(ctx)
	if err != nil {
		return nil, list, err
	}
	peers := append([]PeerView{{ID: p.Self.ID, Name: p.Self.Name, State: StateAlive}}, p.Peers...)
	if text != "" && !slices.ContainsFunc(peers, func(p PeerView) bool { return p.ID == text }) {
		list, err = c.Admissions(ctx, text)
	}
	switch {
	case ctx.Err() != nil:
		return nil, list, context.Cause(ctx)
	case err != nil && p.Self.PartialView:
		list.Gap = cli.Reason(err)
	case p.Self.Status.Isolated && !p.Self.PartialView: // the target may be its only peer
		list.Gap = ""
	}
	listed := map[string]bool{}
	add := func(p PeerView) {
		if p.ID != "" && !listed[p.ID] {
			known, listed[p.ID] = append(known, p), true
		}
	}
	for _, m := range list.Members {
		add(PeerView{ID: m.ID, Name: cmp.Or(m.Name, m.ID), State: m.State})
	}
	for _, peer := range peers {
		add(peer)
	}
	for _, r := range records {
		if r.Evicts() {
			add(PeerView{ID: r.ID, Name: cmp.Or(r.Name, r.ID), State: StateEvicted})
		}
	}
	for _, r := range records { // it was vouched for
		add(PeerView{ID: r.ID, Name: cmp.Or(r.Name, r.ID), State: StateLeft})
	}
	return known, list, nil
}

// AdmissionListing lists members with their admissions. withAction adds what a change does to each.
func AdmissionListing(now time.Time, withAction bool) cli.Listing[AdmissionView] {
	columns := []cli.Column[AdmissionView]{
		{Title: "ACTION", Cell: func(m AdmissionView) string { return m.Action }},
		{Title: "NAME", Cell: func(m AdmissionView) string { return m.Name }},
		{Title: "ID", Cell: func(m AdmissionView) string { return cli.ShortID(m.ID) }},
		{Title: "MODE", Cell: func(m AdmissionView) string { return m.Mode }},
		{Title: "STATE", Cell: func(m AdmissionView) string { return m.State }},
		{Title: "LAST SEEN", Cell: func(m AdmissionView) string { return lastSeen(m, now) }},
		{Title: "ADMITTED BY", Cell: func(m AdmissionView) string {
			if m.TokenID == "" {
				return "the founder key"
			}
			return cmp.Or(m.NominatorName, cli.ShortID(m.Nominator))
		}},
		{Title: "TOKEN", Cell: func(m AdmissionView) string { return m.TokenID }},
		{Title: "MEMBER UNTIL", Cell: func(m AdmissionView) string { return cli.Moment(m.Ends) }},
	}
	if !withAction {
		columns = columns[1:]
	}
	return cli.Listing[AdmissionView]{
		Name: func(m AdmissionView) string { return cmp.Or(m.Name, m.ID) }, Columns: columns,
	}
}

func lastSeen(m AdmissionView, now time.Time) string {
	switch {
	case m.State == StateRunning:
		return "now"
	case m.LastSeen == nil:
		return ""
	}
	return cli.Span(max(time.Second, now.Sub(*m.LastSeen)).Round(time.Second)) + " ago"
}
