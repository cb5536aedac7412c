package api

import (
	"slices"

	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// GroupView is one latency group.
type GroupView struct {
	Letter  string       `json:"letter"`
	LabelMS float64      `json:"label_ms"`
	Members []memberView `json:"members"`
}

type memberView struct {
	ID        string  `json:"id"`
	Name      string  `json:"name"`
	LatencyMS float64 `json:"latency_ms"`
}

// PlaceView is one position in the virtual query order.
type PlaceView struct {
	Position     int      `json:"position"`
	ID           string   `json:"id"`
	Name         string   `json:"name"`
	Group        string   `json:"group"`
	GroupLabelMS *float64 `json:"group_label_ms"` // null if the peer was never measured
	LatencyMS    *float64 `json:"latency_ms"`
	Address      string   `json:"address"`
}

func groupOf(g *adminpb.Group) GroupView {
	view := GroupView{Letter: g.GetLetter(), LabelMS: g.GetLabelMs(), Members: []memberView{}}
	for _, m := range g.GetMembers() {
		view.Members = append(view.Members, memberView{ID: m.GetId(), Name: m.GetName(), LatencyMS: m.GetLatencyMs()})
	}
	return view
}

func placeOf(p *adminpb.Place) PlaceView {
	view := PlaceView{Position: int(p.GetPosition()), ID: p.GetId(), Name: p.GetName(), Group: p.GetGroup(), Address: p.GetAddress()}
	if p.GetGroup() != "" {
		label, latency := p.GetGroupLabelMs(), p.GetLatencyMs()
		view.GroupLabelMS, view.LatencyMS = &label, &latency
	}
	return view
}

// Serving returns the query order of only the peers with the given service or seed address.
func (p Snapshot) Serving(service string) []PlaceView {
	want, err := pki.ParseSelector(service)
	if err != nil {
		want.Service = service // a seed address
	}
	return p.Only(func(peer PeerView) bool {
		return (slices.Contains(peer.Serves, want.Service) || slices.Contains(peer.Seeds, want.Service)) && pki.HasTags(peer.Tags, want.Tags)
	})
}

// Only returns the query order of the peers for which keep is true, with their positions renumbered from 1.
func (p Snapshot) Only(keep func(PeerView) bool) []PlaceView {
	chosen := map[string]bool{}
	for _, peer := range p.Peers {
		chosen[peer.ID] = keep(peer)
	}
	out := host.OrderOnly(p.Order, p.ranks(), func(p PlaceView) bool { return chosen[p.ID] })
	for i := range out {
		out[i].Position = i + 1
	}
	return out
}

// ranks returns a function that gives the index of a place's group. The farthest group is 0.
func (p Snapshot) ranks() func(PlaceView) int {
	rankByLetter := map[string]int{"": host.Unmeasured}
	for i, g := range p.Groups {
		rankByLetter[g.Letter] = i
	}
	return func(p PlaceView) int { return rankByLetter[p.Group] }
}

// Nearest returns the places in the nearest-first order in which calls try peers.
func (p Snapshot) Nearest(places []PlaceView) []PlaceView {
	near := host.NearestFirst(places, p.ranks())
	for i := range near {
		near[i].Position = i + 1
	}
	return near
}
