package api

import (
	"context"
	"slices"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// ServiceView is a seed address and the result of its latest dial.
type ServiceView struct {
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

// Values of ServiceView.Origin.
const (
	OriginConfig = "config"
	OriginAdded  = "added"
	OriginPeers  = "peers"
)

// Services lists the seed addresses that the node knows.
func (c *Client) Services(ctx context.Context) ([]ServiceView, error) {
	reply, err := within(ctx, CallTimeout, c.RPC.Services, &adminpb.ServicesRequest{})
	return ServicesOf(reply), err
}

// AddService adds a seed address and returns the new list.
func (c *Client) AddService(ctx context.Context, address string) ([]ServiceView, error) {
	reply, err := within(ctx, CallTimeout, c.RPC.AddService, &adminpb.AddServiceRequest{Address: address})
	return ServicesOf(reply), err
}

// RemoveService undoes AddService.
func (c *Client) RemoveService(ctx context.Context, address string) ([]ServiceView, error) {
	reply, err := within(ctx, CallTimeout, c.RPC.RemoveService, &adminpb.RemoveServiceRequest{Address: address})
	return ServicesOf(reply), err
}

// ServicesOf converts the node's list of seed addresses.
func ServicesOf(reply *adminpb.ServicesResponse) []ServiceView {
	views := make([]ServiceView, len(reply.GetServices()))
	for i, s := range reply.GetServices() {
		views[i] = ServiceView{
			Address: s.GetAddress(), Origin: s.GetOrigin(), LastVisit: atMilli(s.GetLastVisitMs()), LastID: s.GetLastId(),
			LastName: s.GetLastName(), Self: s.GetSelf(), Error: s.GetError(), Visits: s.GetVisits(), LearnedFrom: cli.NonNil(s.GetToldBy()),
		}
	}
	return views
}

// ServiceAt looks up a seed address.
func ServiceAt(services []ServiceView, address string) (ServiceView, bool) {
	i := slices.IndexFunc(services, func(s ServiceView) bool { return s.Address == address })
	if i < 0 {
		return ServiceView{}, false
	}
	return services[i], true
}
