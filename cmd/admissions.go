package cmd

import (
	"cmp"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
)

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
