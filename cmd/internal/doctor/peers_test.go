package doctor

import (
	"slices"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// Doctor fetches a data signature only if the dimension is in doubt, and if the answer cannot be an outdated one.
func TestDimensionSuspects(t *testing.T) {
	alive := []api.PeerView{
		{ID: "active", Active: true},
		{ID: "active and comparable", Active: true, Divergence: new(0.5)},
		{ID: "active and the same", Active: true, DataSync: api.SyncSame},
		{ID: "inactive and responsive"},
		{ID: "inactive and silent"},
	}
	suspects := dimensionSuspects(alive, map[string]bool{"active and comparable": true, "inactive and responsive": true})
	got := cli.Map(suspects, func(p api.PeerView) string { return p.ID })
	if want := []string{"active", "inactive and responsive"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWarnsOfRaisedViewThatIsPartial(t *testing.T) {
	for _, c := range []struct {
		size    string
		partial bool
		want    int
	}{{"256", true, 0}, {"3500", false, 0}, {"3500", true, 1}, {"", true, 0}} {
		var d doctor
		var p api.Snapshot
		p.Self.PartialView = c.partial
		d.viewSize(api.ConfigView{Settings: []api.SettingView{{Key: "view.size", Value: c.size}}}, p)
		if len(d.found) != c.want {
			t.Errorf("view.size %q, partial %t: got %+v, want %d warnings", c.size, c.partial, d.found, c.want)
		}
	}
}
