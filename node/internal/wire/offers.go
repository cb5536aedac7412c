package wire

import (
	"errors"
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// withOffers adds the flags of each offer and the names of the unhealthy offers to pb, and returns
// pb. The names of the healthy offers must already be in pb.Serves.
func withOffers(pb *gossippb.Contact, offers []view.Offer) *gossippb.Contact {
	for _, o := range offers {
		pb.ServiceFlags = append(pb.ServiceFlags, byte(o.Flags&^view.OfferUnhealthy))
		if o.Has(view.OfferUnhealthy) {
			pb.Unhealthy = append(pb.Unhealthy, o.Name)
		}
	}
	return pb
}

// parseOffers is the inverse of withOffers. It returns nil if pb has neither flags nor unhealthy
// services. The caller must validate the result with checkServes.
func parseOffers(pb *gossippb.Contact) ([]view.Offer, error) {
	flags := pb.GetServiceFlags()
	count := len(pb.GetServes()) + len(pb.GetUnhealthy())
	switch {
	case len(flags) == 0 && len(pb.GetUnhealthy()) == 0:
		return nil, nil
	case len(flags) != count || count > view.MaxServes:
		return nil, fmt.Errorf("%d service flags for %d services (maximum %d)", len(flags), count, view.MaxServes)
	}
	// The flags follow the sorted order of all names, healthy or not.
	names := slices.Concat(pb.GetServes(), pb.GetUnhealthy())
	slices.Sort(names)
	offers := make([]view.Offer, count)
	for i, name := range names {
		offers[i] = view.Offer{Name: name, Flags: view.OfferFlags(flags[i]) &^ view.OfferUnhealthy}
		if slices.Contains(pb.GetUnhealthy(), name) {
			offers[i].Flags |= view.OfferUnhealthy
		}
	}
	return offers, nil
}

// checkServes validates the services of a member record, which must be in wire form.
func checkServes(c *view.MemberRecord) error {
	offers := c.AllOffers()
	switch {
	case len(offers) > view.MaxServes:
		return fmt.Errorf("too many gRPC services: %d (maximum %d)", len(offers), view.MaxServes)
	case c.Mode == pki.Client && len(offers) > 0:
		return errors.New("a client-mode member cannot serve gRPC services")
	}
	for i, o := range offers {
		if err := pki.CheckServiceName(o.Name); err != nil {
			return err
		}
		if i > 0 && o.Name <= offers[i-1].Name {
			return fmt.Errorf("service name %q: names must be unique and sorted", o.Name)
		}
	}
	if !slices.Equal(view.Available(offers), c.Serves) {
		return errors.New("the service names must be sorted and match their flags")
	}
	return nil
}
