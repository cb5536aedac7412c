package cmd

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// printAdmitted lists every known member, running or not. It fails after printing if some members
// could not be asked.
func (a *app) printAdmitted(ctx context.Context, f string) error {
	var list api.AdmissionList
	err := a.ask(ctx, func(node *api.Client) (err error) {
		list, err = node.Admissions(ctx, "")
		return err
	})
	if status.Code(err) == codes.Unimplemented {
		return tooOld("--admitted")
	}
	if err != nil {
		return err
	}
	if err := admissionListing(time.Now(), false).Write(a.Out, f, list.Members); err != nil {
		return err
	}
	for _, why := range list.Incomplete {
		a.Warn("%s", why)
	}
	if list.Gap != "" {
		return &cli.Failure{Why: fmt.Errorf("the list may be incomplete: %s", list.Gap), Code: cli.ExitUnreachable}
	}
	return nil
}

func admissionListing(now time.Time, withAction bool) cli.Listing[api.AdmissionView] {
	columns := []cli.Column[api.AdmissionView]{
		{Title: "ACTION", Cell: func(m api.AdmissionView) string { return m.Action }},
		{Title: "NAME", Cell: func(m api.AdmissionView) string { return m.Name }},
		{Title: "ID", Cell: func(m api.AdmissionView) string { return cli.ShortID(m.ID) }},
		{Title: "MODE", Cell: func(m api.AdmissionView) string { return m.Mode }},
		{Title: "STATE", Cell: func(m api.AdmissionView) string { return m.State }},
		{Title: "LAST SEEN", Cell: func(m api.AdmissionView) string { return lastSeen(m, now) }},
		{Title: "ADMITTED BY", Cell: func(m api.AdmissionView) string {
			if m.TokenID == "" {
				return "the founder key"
			}
			return cmp.Or(m.NominatorName, cli.ShortID(m.Nominator))
		}},
		{Title: "TOKEN", Cell: func(m api.AdmissionView) string { return m.TokenID }},
		{Title: "MEMBER UNTIL", Cell: func(m api.AdmissionView) string { return cli.Moment(m.Ends) }},
	}
	if !withAction {
		columns = columns[1:]
	}
	return cli.Listing[api.AdmissionView]{
		Name: func(m api.AdmissionView) string { return cmp.Or(m.Name, m.ID) }, Columns: columns,
	}
}

func lastSeen(m api.AdmissionView, now time.Time) string {
	switch {
	case m.State == api.StateRunning:
		return "now"
	case m.LastSeen == nil:
		return ""
	}
	return cli.Span(max(time.Second, now.Sub(*m.LastSeen)).Round(time.Second)) + " ago"
}
