package naming

import (
	"slices"
	"testing"

	"github.com/g2g-net/g2g/pki"
)

func TestMatchNamesakes(t *testing.T) {
	machine := func(state State) Member { return Member{Name: "db", State: state} }
	pod := func(state State, issuer string, roles ...string) Member {
		return Member{Name: "db", State: state, Issuer: issuer, Roles: roles}
	}
	renamed := func(m Member) Member {
		m.Former = []string{m.Name}
		m.Name = "other"
		return m
	}
	first, second, both := []int{0}, []int{1}, []int{0, 1}

	for name, c := range map[string]struct {
		earlier, later  Member
		access, connect []int
	}{
		"stopped machine":           {machine(Absent), machine(Running), both, both},
		"evicted machine":           {machine(Removed), machine(Running), second, second},
		"evicted impostor":          {machine(Absent), machine(Removed), first, first},
		"both evicted":              {machine(Removed), machine(Removed), both, second},
		"renamed machine":           {renamed(machine(Running)), machine(Running), both, both},
		"replaced pod":              {pod(Absent, "a", "db"), pod(Running, "a", "db"), both, second},
		"returned pod":              {pod(Running, "a"), pod(Absent, "a"), both, first},
		"between two pods":          {pod(Absent, "a"), pod(Absent, "a"), both, second},
		"two running pods":          {pod(Running, "a"), pod(Running, "a"), both, both},
		"pod of another issuer":     {pod(Absent, "a", "db"), pod(Running, "b", "db"), both, both},
		"pod without the role":      {pod(Absent, "a", "db"), pod(Running, "a"), both, both},
		"pod with another role":     {pod(Absent, "a", "db"), pod(Running, "a", "db", "web"), both, both},
		"pod after a machine":       {machine(Absent), pod(Running, "a"), both, both},
		"machine after a pod":       {pod(Absent, "a"), machine(Running), both, both},
		"renamed pod that runs":     {renamed(pod(Running, "a")), pod(Absent, "a"), both, both},
		"renamed pod that has gone": {renamed(pod(Absent, "a")), pod(Running, "a"), both, second},
	} {
		members := []Member{c.earlier, c.later}
		describe := func(i int) Member {
			m := members[i]
			m.ID = pki.ID{byte(i + 1)}.String()
			m.Seen = int64(i)
			return m
		}
		for rule, want := range map[Rule][]int{Strict: both, Access: c.access, Connect: c.connect} {
			if got := Match(both, describe, "db", rule); !slices.Equal(got, want) {
				t.Errorf("%s, rule %d: got the members %v, want %v", name, rule, got, want)
			}
		}
	}
}

func TestNoMemberYieldsItsID(t *testing.T) {
	members := []Member{{ID: pki.ID{1, 1}.String(), State: Removed}, {ID: pki.ID{1, 2}.String(), State: Running}}
	shared := members[0].ID[:len("g2gn1_")+1]
	for _, rule := range []Rule{Strict, Access, Connect, Describe} {
		if got := Match(members, func(m Member) Member { return m }, shared, rule); len(got) != 2 {
			t.Errorf("rule %d: got %v, want both members with the prefix %s", rule, got, shared)
		}
	}
}
