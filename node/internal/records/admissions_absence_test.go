package records

import (
	"crypto/rand"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// Missing counts the members that fell silent together, unless they are a small minority or have been replaced.
func TestMissing(t *testing.T) {
	genesis, root := admissionRoot()
	token, _, err := pki.NewStanding(rand.Reader, testutil.Identity("root"), root.Chain, genesis.Network(), pki.Server,
		admissionStart, 30*24*time.Hour, "", []string{"a:1"})
	testutil.NoError(t, err)
	silentAt := admissionStart.Add(time.Hour)
	afterSilence := silentAt.Add(time.Minute)
	count := 0
	// newMembers returns n members that were admitted at the given time, and went silent one by one from silentAt.
	newMembers := func(n int, standing bool, admitted time.Time, silentEvery time.Duration) (list []Admission) {
		for i := range n {
			count++
			r := Admission{Name: fmt.Sprint("n", count), Absence: Absence{Silent: true, Since: silentAt.Add(time.Duration(i) * silentEvery).UnixMilli()}}
			key := testutil.Identity(r.Name).Key()
			if standing {
				r.Chain = testutil.Must(token.Admit(genesis, key, admitted))
			} else {
				r.Chain = testutil.Must(root.Chain.Admit(testutil.Identity("root"), key, pki.Nomination{Mode: pki.Server}, admitted))
			}
			list = append(list, r)
		}
		return list
	}
	hosts := func(n int) []Admission { return newMembers(n, false, admissionStart, time.Second) }
	pods := func(n int) []Admission { return newMembers(n, true, admissionStart, time.Second) }
	// rebuilt and namesake both have the name of a lost member. Only rebuilt joined after the silence began.
	lost, rebuilt, namesake := hosts(3), newMembers(1, false, afterSilence, 0), hosts(1)
	rebuilt[0].Name, namesake[0].Name = lost[0].Name, lost[0].Name
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		silent, live []Admission
		after        time.Duration // from silentAt to the check
		want         int           // missing members
	}{
		"smaller side":                 {hosts(3), hosts(1), 20 * day, 3},
		"larger side":                  {hosts(2), hosts(18), 20 * day, 2},
		"less than a tenth":            {hosts(2), hosts(19), time.Hour, 0},
		"one at a time":                {newMembers(3, false, admissionStart, time.Minute), hosts(1), time.Hour, 0},
		"two records of one member":    {slices.Repeat(hosts(1), 2), hosts(1), time.Hour, 0},
		"rebuilt under the same name":  {lost, rebuilt, time.Hour, 2},
		"an older node has the name":   {lost, namesake, time.Hour, 3},
		"smaller side of pods":         {pods(3), newMembers(2, true, afterSilence, 0), 20 * day, 3},
		"larger side of pods":          {pods(2), pods(2), time.Hour, 2},
		"pods were replaced":           {pods(3), newMembers(3, true, afterSilence, 0), time.Hour, 0},
		"pods were not replaced":       {pods(2), pods(2), 2 * day, 0},
		"pods do not replace the rest": {slices.Concat(pods(2), hosts(2)), newMembers(4, true, afterSilence, 0), time.Hour, 2},
	} {
		if got := Missing(silentAt.Add(c.after), slices.Clone(c.silent), c.live); len(got) != c.want {
			t.Errorf("%s: %d members are missing, want %d", name, len(got), c.want)
		}
	}
}

// admitPod returns a member that joined with a new standing token of the root.
func admitPod(name string, joined time.Time) Admission {
	genesis, root := admissionRoot()
	token, _, _ := pki.NewStanding(rand.Reader, testutil.Identity("root"), root.Chain, genesis.Network(), pki.Server, admissionStart, 720*time.Hour, "", []string{"a:1"})
	return Admission{Name: name, Chain: testutil.Must(token.Admit(genesis, testutil.Identity(name).Key(), joined)), Seen: joined.UnixMilli()}
}

// Departed distinguishes short-lived pods that have finished from members that are expected to return.
func TestDeparted(t *testing.T) {
	_, root := admissionRoot()
	silentAt := admissionStart.Add(48 * time.Hour)
	// pod returns a member of a standing token that had the given age at silentAt. With a negative age, it joined
	// later.
	pod := func(name string, age time.Duration) Admission { return admitPod(name, silentAt.Add(-age)) }
	job, servers := pod("job", time.Minute), []Admission{root, root.admit("db", admissionStart)}
	for name, c := range map[string]struct {
		silent, live []Admission
		after        time.Duration // from silentAt to the check
		want         bool          // whether the first silent member has departed
	}{
		"job":                      {[]Admission{job}, servers, 0, true},
		"long job":                 {[]Admission{pod("p", 2*time.Hour)}, servers, time.Hour, false},
		"long job, later":          {[]Admission{pod("p", 2*time.Hour)}, servers, 3 * time.Hour, true},
		"old pod":                  {[]Admission{pod("p", 25*time.Hour)}, servers, 500 * time.Hour, false},
		"renewed pod":              {[]Admission{job, pod("job", 25*time.Hour)}, servers, 0, false},
		"with a permanent member":  {[]Admission{job, root.admit("web", admissionStart)}, servers, 0, false},
		"network of new pods":      {[]Admission{job}, []Admission{root, pod("p", time.Minute)}, 5 * time.Hour, false},
		"network of old pods":      {[]Admission{job}, []Admission{root, pod("p", 2*time.Hour)}, 0, true},
		"one server and a new job": {[]Admission{job}, []Admission{root, pod("p", -time.Minute)}, time.Hour, true},
		"client without servers":   {[]Admission{job}, nil, 0, false},
	} {
		for i := range c.silent {
			c.silent[i].Absence = Absence{Silent: true, Since: silentAt.UnixMilli()}
		}
		departed := NewAdmissionTable(AdmissionLog{Records: c.silent}).Departed(silentAt.Add(c.after), c.silent, c.live)
		if got := departed[c.silent[0].Chain.Subject()]; got != c.want {
			t.Errorf("%s: departed is %t, want %t", name, got, c.want)
		}
	}
}

// Dismiss leaves a silence that began at the cutoff alone. It turns an earlier one into a backdated dismissal, which
// survives a reload from the log.
func TestDismissedSilenceIsSaved(t *testing.T) {
	_, root := admissionRoot()
	table, id := NewAdmissionTable(AdmissionLog{}), root.Chain.Subject().ID()
	table.Add(root)
	table.SetAbsence(id, Absence{Silent: true, Since: admissionStart.UnixMilli()})
	log := table.Changes(false)
	table.Dismiss(admissionStart)
	if len(NewAdmissionTable(log).Silent()) != 1 || table.Unsaved() {
		t.Error("a recent silence was not kept")
	}
	table.Dismiss(admissionStart.Add(time.Second))
	log.Records = append(log.Records, table.Changes(false).Records...)
	if got := NewAdmissionTable(log).Absence(id); got.Silent || got.Since == 0 || got.Since >= admissionStart.UnixMilli() {
		t.Errorf("got %+v, want a dismissal from shortly before the silence", got)
	}
}
