package health

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// standing returns a 90-day standing token of the given age that one node has used.
func standing(label string, age time.Duration) *adminpb.Nomination {
	issued := now.Add(-age)
	return &adminpb.Nomination{
		Standing: true, Mode: "server", Label: label, Used: 1, NotAfter: issued.Add(90 * day).Unix(), Ends: issued.Add(120 * day).Unix(),
	}
}

// A standing token needs a replacement from day 80 of its 90 days until its members expire on day 120, unless it is
// revoked, has expired unused or has been replaced.
func TestExpiringTokens(t *testing.T) {
	changed := func(t *adminpb.Nomination, change func(*adminpb.Nomination)) *adminpb.Nomination {
		change(t)
		return t
	}
	revoke := func(t *adminpb.Nomination) { t.RevokedAt = 1 }
	for name, c := range map[string]struct {
		tokens []*adminpb.Nomination
		want   int // number of expiring tokens
	}{
		"before the last ninth":      {[]*adminpb.Nomination{standing("web", 79*day)}, 0},
		"in the last ninth":          {[]*adminpb.Nomination{standing("web", 81*day)}, 1},
		"expired, with members":      {[]*adminpb.Nomination{standing("web", 100*day)}, 1},
		"its members have expired":   {[]*adminpb.Nomination{standing("web", 121*day)}, 0},
		"revoked":                    {[]*adminpb.Nomination{changed(standing("web", 81*day), revoke)}, 0},
		"replaced":                   {[]*adminpb.Nomination{standing("web", 81*day), standing("web", day)}, 0},
		"newer with another label":   {[]*adminpb.Nomination{standing("web", 81*day), standing("db", day)}, 1},
		"its replacement is revoked": {[]*adminpb.Nomination{standing("web", 81*day), changed(standing("web", day), revoke)}, 1},
		"single-use":                 {[]*adminpb.Nomination{{Uses: 1, NotAfter: now.Unix() + 1}}, 0},
		"expired unused": {
			[]*adminpb.Nomination{changed(standing("web", 100*day), func(t *adminpb.Nomination) { t.Used = 0 })}, 0,
		},
	} {
		if got := ExpiringTokens(c.tokens, now); len(got) != c.want {
			t.Errorf("%s: got %v, want %d tokens", name, got, c.want)
		}
	}
}
