package api

import (
	"context"
	"slices"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// SeedView is a seed address and the result of its latest dial.
type SeedView struct {
	Address     string     `json:"address"`
	Origin      string     `json:"origin"` // config, added, peers
	LastVisit   *time.Time `json:"last_visit"`
	LastID      string     `json:"last_id"` // this node's own ID if the dial reached itself
	LastName    string     `json:"last_name"`
	Self        bool       `json:"self"`
	Error       string     `json:"error"` // of the latest dial
	Visits      uint32     `json:"visits"`
	LearnedFrom []string   `json:"told_by"`
}

// Values of SeedView.Origin.
const (
	OriginConfig = "config"
	OriginAdded  = "added"
	OriginPeers  = "peers"
)

// Seeds lists the seed addresses that the node knows.
func (c *Client) Seeds(ctx context.Context) ([]SeedView, error) {
	reply, err := within(ctx, CallTimeout, c.RPC.Services, &adminpb.ServicesRequest{})
	return SeedsOf(reply), err
}

// AddSeed adds a seed address and returns the new list.
func (c *Client) AddSeed(ctx context.Context, address string) ([]SeedView, error) {
	reply, err := within(ctx, CallTimeout, c.RPC.AddService, &adminpb.AddServiceRequest{Address: address})
	return SeedsOf(reply), err
}

// RemoveSeed undoes AddService.
func (c *Client) RemoveSeed(ctx context.Context, address string) ([]SeedView, error) {
	reply, err := within(ctx, CallTimeout, c.RPC.RemoveService, &adminpb.RemoveServiceRequest{Address: address})
	return SeedsOf(reply), err
}

// SeedsOf converts the node's list of seed addresses.
func SeedsOf(reply *adminpb.ServicesResponse) []SeedView {
	views := make([]SeedView, len(reply.GetServices()))
	for i, s := range reply.GetServices() {
		views[i] = SeedView{
			Address: s.GetAddress(), Origin: s.GetOrigin(), LastVisit: atMilli(s.GetLastVisitMs()), LastID: s.GetLastId(),
			LastName: s.GetLastName(), Self: s.GetSelf(), Error: s.GetError(), Visits: s.GetVisits(), LearnedFrom: cli.NonNil(s.GetToldBy()),
		}
	}
	return views
}

// SeedAt looks up a seed address.
func SeedAt(seeds []SeedView, address string) (SeedView, bool) {
	i := slices.IndexFunc(seeds, func(s SeedView) bool { return s.Address == address })
	if i < 0 {
		return SeedView{}, false
	}
	return seeds[i], true
}
