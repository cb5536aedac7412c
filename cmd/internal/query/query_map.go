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
	indexOf := map[string]int{} // index in v.Answers by ID prefix, which is all that a link carries
	for i, answer := range v.Answers {
		if id, err := pki.ParseID(answer.ID); err == nil {
			indexOf[string(id[:8])] = i
		}
	}
	parts := newParts(len(v.Answers))
	for i, answer := range v.Answers {
		for _, link := range answer.Links {
			edge := api.GraphLink{From: answer.ID, FromName: answer.Name, ToBegins: hex.EncodeToString(link.GetIdBegins())}
			if ms := link.GetLatencyMs(); ms > 0 {
				edge.LatencyMS = &ms
			}
			if j, ok := indexOf[string(link.GetIdBegins())]; ok {
				edge.To, edge.ToName = v.Answers[j].ID, v.Answers[j].Name
				parts.join(i, j)
			}
			v.Links = append(v.Links, edge)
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

// newParts returns n sets of one element each.
func newParts(n int) parts {
	p := make(parts, n)
	for i := range p {
		p[i] = i
	}
	return p
}

// of returns the root of the set that contains i. It shortens the path to the root on the way.
func (p parts) of(i int) int {
	for p[i] != i {
		p[i] = p[p[i]]
		i = p[i]
	}
	return i
}

// join merges the sets that contain i and j.
func (p parts) join(i, j int) { p[p.of(i)] = p.of(j) }
