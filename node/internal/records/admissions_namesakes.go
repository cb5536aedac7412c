package records

import (
	"cmp"
	"slices"

	"github.com/g2g-net/g2g/pki"
)

// Named returns the IDs of the members that have or had a name.
func (t *AdmissionTable) Named(name string) map[pki.ID]bool {
	ids := map[pki.ID]bool{}
	for _, e := range t.entries {
		if e.Name == name || slices.Contains(e.Former, name) {
			ids[e.id] = true
		}
	}
	return ids
}

// ByMember returns the records of the selected members.
func (t *AdmissionTable) ByMember(selected func(pki.ID) bool) map[pki.ID][]Admission {
	records := map[pki.ID][]Admission{}
	for _, e := range t.entries {
		if selected(e.id) {
			records[e.id] = append(records[e.id], e.Admission)
		}
	}
	return records
}

// CompareUse orders the records of one member, so that the chain that it uses is the greatest. That is the newest one,
// unless the member is running with another. Last-seen times only break ties, because connections with the previous chain
// outlive a switch.
func CompareUse(a, b Admission) int {
	switch {
	case a.Running && !b.Running:
		return 1
	case b.Running && !a.Running:
		return -1
	}
	return cmp.Or(cmp.Compare(a.Chain.IssuedAt(), b.Chain.IssuedAt()), cmp.Compare(a.Seen, b.Seen))
}

// CurrentAdmission returns the record of the chain that a member uses, with the names from all of its records. There must be one.
func CurrentAdmission(records []Admission) Admission {
	current := slices.MaxFunc(records, CompareUse)
	var names []string
	for _, r := range records {
		current.Name = cmp.Or(current.Name, r.Name)
		names = append(append(names, r.Former...), r.Name)
	}
	current.Former = FormerNames(names, current.Name)
	return current
}
