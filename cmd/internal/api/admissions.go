package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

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
	Action        string     `json:"action,omitempty"` // evict, keep, reinstate or roles; only in the result of a change

	FormerNames []string `json:"former_names,omitempty"`
	NameReused  bool     `json:"-"` // Member chose it over an evicted or expired namesake

	// Evicted is set if the ID was evicted and has joined again, so that allow lists refuse it.
	Evicted *time.Time `json:"evicted,omitempty"`

	RolesView
	RolesAfter    []string    `json:"roles_after,omitzero"` // only in the result of a change
	MayGrantAfter []string    `json:"may_grant_after,omitzero"`
	Grants        []GrantView `json:"grants,omitempty"` // about the member or its token, in order of precedence
}

// RolesChange describes the member's roles, and how a change affects them. It is empty if no grant is involved.
func (v AdmissionView) RolesChange() string {
	first := v.TokenID == "" // admitted by the founder key, like the first member
	after := RolesView{v.RolesAfter, v.MayGrantAfter}
	switch {
	case !v.HasGranted(first) && !after.HasGranted(first) && v.Action != "roles":
		return ""
	case v.Action == "" || v.RolesText() == after.RolesText():
		return v.RolesText()
	}
	return cmp.Or(v.RolesText(), "none") + " -> " + cmp.Or(after.RolesText(), "none")
}

// Label returns the member's name, or its short ID if the name is not known.
func (v AdmissionView) Label() string { return cmp.Or(v.Name, cli.ShortID(v.ID)) }

// Sponsor returns who admitted the member.
func (v AdmissionView) Sponsor() string {
	if v.TokenID == "" && v.Nominator != "" {
		return "the founder key"
	}
	return cmp.Or(v.NominatorName, cli.ShortID(v.Nominator), "an unknown member")
}

func admissionOf(a *adminpb.Admission) AdmissionView {
	view := AdmissionView{
		ID: a.GetId(), Name: a.GetName(), Mode: a.GetMode(), State: a.GetState(), Nominator: a.GetNominator(),
		NominatorName: a.GetNominatorName(), TokenID: a.GetTokenId(), LastSeen: atMilli(a.GetSeenMs()),
		Ends: AtSecond(a.GetEnds()), Action: a.GetAction(), FormerNames: a.GetFormerNames(), Evicted: atMilli(a.GetEvictedMs()),
		RolesView: NewRolesView(a.GetRoles(), a.GetMayGrant()), Grants: grantViews(a.GetGrants()),
	}
	if a.GetAction() != "" {
		view.RolesAfter, view.MayGrantAfter = cli.NonNil(a.GetRolesAfter()), cli.NonNil(a.GetMayGrantAfter())
	}
	return view
}

// AdmissionList holds the members that some node has a record of.
type AdmissionList struct {
	Members    []AdmissionView
	Gap        string   // why not all members could be asked; empty if they were
	Incomplete []string // why the records of those that answered may lack members
}

// ReportGaps warns if the records may lack members, and returns an error if some members could not be asked.
func (l AdmissionList) ReportGaps(a *cli.App) error {
	for _, why := range l.Incomplete {
		a.Warn("%s", why)
	}
	if l.Gap != "" {
		return &cli.Failure{Why: fmt.Errorf("the list may be incomplete: %s", l.Gap), Code: cli.ExitUnreachable}
	}
	return nil
}

// Admissions lists the members with the given name, ID or ID prefix, or all if peer is empty.
func (c *Client) Admissions(ctx context.Context, peer string) (AdmissionList, error) {
	return c.admissions(ctx, &adminpb.AdmissionsRequest{Peer: peer})
}

// admissions collects the streamed parts of the reply to req. After an error, the list is empty.
func (c *Client) admissions(ctx context.Context, req *adminpb.AdmissionsRequest) (list AdmissionList, err error) {
	ctx, cancel := context.WithTimeout(ctx, findTime)
	defer cancel()
	err = each(ctx, c.RPC.Admissions, req, func(part *adminpb.AdmissionsResponse) error {
		list.Members = append(list.Members, viewsOf(part.GetMembers(), admissionOf)...)
		list.Gap, list.Incomplete = part.GetGap(), part.GetIncomplete()
		return nil
	})
	if err == nil {
		return list, nil
	}
	return AdmissionList{}, err
}

// EvictedMembers returns the members that are evicted, or were evicted and have joined again. It searches the network
// only if the node has a record of an eviction. If a call fails, it returns no members.
func (c *Client) EvictedMembers(ctx context.Context) []AdmissionView {
	var list AdmissionList
	if records, _ := c.Revocations(ctx); slices.ContainsFunc(records, func(r RevocationView) bool { return r.Out }) {
		list, _ = c.Admissions(ctx, "")
	}
	return cli.Matching(list.Members, func(m AdmissionView) bool { return m.Evicted != nil || m.State == StateEvicted })
}

// AdmissionListing lists members with their admissions. withAction adds what a change does to each.
func AdmissionListing(now time.Time, withAction bool) cli.Listing[AdmissionView] {
	columns := []cli.Column[AdmissionView]{
		{Title: "ACTION", Cell: func(m AdmissionView) string { return m.Action }},
		{Title: "NAME", Cell: func(m AdmissionView) string {
			if len(m.FormerNames) > 0 {
				return m.Name + " (was " + cli.ListFirst(m.FormerNames) + ")"
			}
			return m.Name
		}},
		{Title: "ID", Cell: func(m AdmissionView) string { return cli.ShortID(m.ID) }},
		{Title: "ROLES", Optional: true, Cell: AdmissionView.RolesChange},
		{Title: "MODE", Spare: 3, Cell: func(m AdmissionView) string { return m.Mode }},
		{Title: "STATE", Cell: func(m AdmissionView) string {
			if m.Evicted != nil {
				return m.State + " (ID evicted)"
			}
			return m.State
		}},
		{Title: "LAST SEEN", Spare: 2, Cell: func(m AdmissionView) string { return lastSeen(m, now) }},
		{Title: "ADMITTED BY", Spare: 1, Cell: AdmissionView.Sponsor},
		{Title: "TOKEN", Spare: 5, Cell: func(m AdmissionView) string { return m.TokenID }},
		{
			Title: "MEMBER UNTIL", Spare: 4, Cell: func(m AdmissionView) string { return cli.Moment(m.Ends) },
			Brief: func(m AdmissionView) string { return cli.Date(m.Ends) },
		},
	}

	if !withAction {
		columns = columns[1:]
	}
	return cli.Listing[AdmissionView]{Name: func(m AdmissionView) string { return cmp.Or(m.Name, m.ID) }, Columns: columns}
}

// lastSeen returns the text of the LAST SEEN column.
func lastSeen(m AdmissionView, now time.Time) string {
	switch {
	case m.State == StateRunning:
		return "now"
	case m.LastSeen == nil:
		return ""
	}
	return health.Span(max(time.Second, now.Sub(*m.LastSeen)).Round(time.Second)) + " ago"
}
