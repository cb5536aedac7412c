package records

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

var admissionStart = time.Unix(1_800_000_000, 0)

// admissionRoot returns a new network and the record of its root.
func admissionRoot() (pki.Genesis, Admission) {
	founder := testutil.Identity("founder")
	genesis := testutil.Must(pki.Found(bytes.NewReader(make([]byte, 16)), founder, "test", admissionStart))
	return genesis, Admission{Name: "root", Chain: testutil.Must(pki.AdmitRoot(founder, genesis, testutil.Identity("root").Key(), admissionStart))}
}

// admit returns the record of a member that r admits.
func (r Admission) admit(name string, seen time.Time) Admission {
	n := pki.Nomination{Mode: pki.Server, MayNominate: true}
	chain := testutil.Must(r.Chain.Admit(testutil.Identity(r.Name), testutil.Identity(name).Key(), n, admissionStart))
	return Admission{Chain: chain, Name: name, Seen: seen.UnixMilli()}
}

func has(t *AdmissionTable, name string) bool {
	return slices.ContainsFunc(t.All().Records, func(r Admission) bool { return r.Name == name })
}

// A member that admits thousands of nodes, directly or through others, displaces only its own.
func TestFloodOfAdmissions(t *testing.T) {
	testenv.Long(t)
	_, root := admissionRoot()
	table, rogue := NewAdmissionTable(AdmissionLog{}), root.admit("rogue", admissionStart)
	table.Add(root.admit("laptop", admissionStart.Add(-time.Hour)))

	// rogue exceeds the limit on the number of records. laptop is older than all of them, but is in another branch.
	for i := range MaxAdmissions {
		child := rogue.admit(fmt.Sprint("x", i), admissionStart.Add(time.Duration(i)*time.Second))
		table.Add(child)
		table.Add(child.admit(fmt.Sprint("y", i), admissionStart))
	}
	all := table.All()
	if len(all.Records) > MaxAdmissions || !has(table, "laptop") || !has(table, fmt.Sprint("x", MaxAdmissions-1)) || all.Since == 0 {
		t.Errorf("got %d records, laptop kept: %t, complete since %d; want at most Max, with laptop and the newest, and a nonzero time",
			len(all.Records), has(table, "laptop"), all.Since)
	}

	// rogue exceeds the limit on their total size.
	for i := range MaxAdmissions / 2 {
		large := rogue.admit(fmt.Sprint("z", i), admissionStart.Add(24*time.Hour))
		large.Signed.Payload = make([]byte, pki.MaxPayload)
		table.Add(large)
	}
	if table.bytes > MaxAdmissionBytes || !has(table, "laptop") {
		t.Errorf("got %d bytes, laptop kept: %t; want at most MaxBytes, with laptop", table.bytes, has(table, "laptop"))
	}
}

// Thousands of newer pods and evicted members displace neither a permanent member (laptop) nor an evicted one that an
// allow list names (stolen).
func TestChurnDoesNotDisplacePermanentMembers(t *testing.T) {
	testenv.Long(t)
	_, root := admissionRoot()
	table, later := NewAdmissionTable(AdmissionLog{}), admissionStart.Add(time.Hour)
	table.Add(root.admit("laptop", admissionStart))
	table.Add(root.admit("stolen", admissionStart))
	table.Listed = []pki.ID{testutil.Identity("stolen").ID()}
	evictions := []pki.Revocation{{Signer: root.Chain.Subject(), Node: table.Listed[0], Out: true, Version: 1}}
	for i := range MaxAdmissions {
		id := testutil.Identity(fmt.Sprint("old", i)).ID()
		evictions = append(evictions, pki.Revocation{Signer: root.Chain.Subject(), Node: id, Out: true, Version: 1})
	}
	table.Prune(admissionStart, pki.NewRevocations(evictions)) // passes the evictions to the table
	for i := range MaxAdmissions {
		table.Add(root.admit(fmt.Sprint("old", i), later))
		table.Add(admitPod(fmt.Sprint("pod", i), later))
	}
	if table.Len() > MaxAdmissions || !has(table, "laptop") || !has(table, "stolen") {
		t.Errorf("got %d records, laptop kept: %t, listed ID kept: %t; want at most Max, with both",
			table.Len(), has(table, "laptop"), has(table, "stolen"))
	}
}

// A member is seen every minute for 100 hours. The saved log reproduces the table, and is rewritten before it grows
// beyond the table's size plus the slack of 64 records.
func TestChanges(t *testing.T) {
	_, root := admissionRoot()
	table, file := NewAdmissionTable(AdmissionLog{}), AdmissionLog{}
	member := root.admit("member", admissionStart)
	for minute := range 100 * 60 {
		member.Seen = admissionStart.Add(time.Duration(minute) * time.Minute).UnixMilli()
		table.Add(member)
		isLast := minute == 100*60-1
		changes := table.Changes(isLast) // the last save includes the exact last-seen time
		if !changes.Rewrite {
			changes.Records = append(file.Records, changes.Records...)
		}
		file = changes
		if len(file.Records) > 70 {
			t.Fatalf("the file has %d records of one member, want at most 70", len(file.Records))
		}
	}
	if got := NewAdmissionTable(file).All().Records; len(got) != 1 || got[0].Seen != member.Seen {
		t.Errorf("loaded %+v, want one record with the latest Seen", got)
	}
}

// Prune drops a member of a standing token once its membership has been over for expiredFor, and never a permanent
// member.
func TestPruneDropsOnlyExpiredMemberships(t *testing.T) {
	genesis, root := admissionRoot()
	token, _, err := pki.NewStanding(bytes.NewReader(make([]byte, 64)), testutil.Identity("root"), root.Chain,
		genesis.Network(), pki.Server, admissionStart, time.Hour, "", nil)
	testutil.NoError(t, err)
	pod := Admission{Name: "pod", Chain: testutil.Must(token.Admit(genesis, testutil.Identity("pod").Key(), admissionStart))}
	table := NewAdmissionTable(AdmissionLog{Records: []Admission{pod, root.admit("laptop", admissionStart)}})
	table.Prune(admissionStart.Add(expiredFor), nil)
	if !has(table, "pod") {
		t.Error("the pod was dropped early")
	}
	table.Prune(admissionStart.AddDate(10, 0, 0), nil)
	if has(table, "pod") || !has(table, "laptop") {
		t.Errorf("after ten years: got %+v, want laptop without pod", table.All().Records)
	}
}
