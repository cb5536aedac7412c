package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// The absent members run here without a machine. Of four peers that the view has dropped, one has left and three
// went silent together. The three stay missing across a restart, until they return or are forgotten.
func TestSilentMembersAreMissingUntilTheyReturn(t *testing.T) {
	h := newFakeHost()
	table := records.NewRevocationTable(h.cfg.Identity.Key(), nil)
	am := newAbsentMembers(fakePart[absentHost](h), table, startTime, Saved{})
	now := startTime.Add(time.Minute)
	expectMissingNames := func(when string, want ...string) {
		t.Helper()
		got := lists.Map(am.missing(now), func(m Missing) string { return m.Name })
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Fatalf("missing %s: got %q, want %q", when, got, want)
		}
	}
	members := map[string]*view.MemberRecord{}
	for _, name := range []string{"a", "b", "c", "left"} {
		members[name] = h.admit(name, h.record)
		am.recordMember(startTime, members[name], true)
	}
	expectMissingNames("at the start")

	am.noteLeave(startTime, members["left"].ID)
	for _, name := range []string{"a", "b", "c"} {
		am.noteSilence(members[name].ID, startTime)
	}
	expectMissingNames("after the silence", "a", "b", "c")

	var save Save
	am.saveAdmissions(now, true)
	am.completeSave(&save)
	am = newAbsentMembers(fakePart[absentHost](h), table, now, Saved{Admissions: save.Admissions})
	expectMissingNames("after a restart", "a", "b", "c")

	if forgotten, err := am.forget(now, members["a"].ID, am.id, pki.Server); !forgotten || err != nil {
		t.Fatalf("forget a missing member: got %t, %v, want true, nil", forgotten, err)
	}
	expectMissingNames("after forgetting a", "b", "c")

	am.noteReturn(now, h.connect(members["b"]))
	am.noteReturn(now, h.connect(members["c"]))
	expectMissingNames("after the others returned")
}
