package query

import (
	"cmp"
	"encoding/hex"
	"maps"
	"slices"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/pki"
)

// buildGraph fills in the links and connected components from the answers.
func buildGraph(v *api.QueryView) {
	at := map[string]int{} // by ID prefix, which is all that a link carries
	for i, a := range v.Answers {
		if id, err := pki.ParseID(a.ID); err == nil {
			at[string(id[:8])] = i
		}
	}
	parts := newParts(len(v.Answers))
	for i, a := range v.Answers {
		for _, l := range a.Links {
			g := api.GraphLink{From: a.ID, FromName: a.Name, ToBegins: hex.EncodeToString(l.GetIdBegins())}
			if ms := l.GetLatencyMs(); ms > 0 {
				g.LatencyMS = &ms
			}
			if j, ok := at[string(l.GetIdBegins())]; ok {
				g.To, g.ToName = v.Answers[j].ID, v.Answers[j].Name
				parts.join(i, j)
			}
			v.Links = append(v.Links, g)
		}
	}
	findComponents(v, parts)
}

// findComponents numbers the components by descending size, then by their first name.
func findComponents(v *api.QueryView, p parts) {
	members := map[int][]int{}
	for i := range v.Answers {
		members[p.of(i)] = append(members[p.of(i)], i)
	}
	groups := slices.Collect(maps.Values(members)) // sorted below
	for _, group := range groups {
		slices.SortFunc(group, func(i, j int) int { return cmp.Compare(v.Answers[i].Name, v.Answers[j].Name) })
	}
	slices.SortFunc(groups, func(a, b []int) int {
		return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(v.Answers[a[0]].Name, v.Answers[b[0]].Name), cmp.Compare(a[0], b[0]))
	})
	for n, group := range groups {
		c := api.ComponentView{Component: n + 1, Size: len(group)}
		for _, i := range group {
			v.Answers[i].Component = n + 1
			c.Members = append(c.Members, v.Answers[i].Name)
		}
		v.Components = append(v.Components, c)
	}
}

// parts is a union-find structure: each element holds its parent, and a root holds itself.
type parts []int

func newParts(n int) parts {
	p := make(parts, n)
	for i := range p {
		p[i] = i
	}
	return p
}

func (p parts) of(i int) int {
	for p[i] != i {
		p[i] = p[p[i]]
		i = p[i]
	}
	return i
}

func (p parts) join(i, j int) { p[p.of(i)] = p.of(j) }
