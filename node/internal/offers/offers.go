// Package offers interprets the services that members advertise. It must not decide who may use them.
package offers

import (
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/view"
)

// Protocol returns the protocol of the route or service behind an offer.
func Protocol(o view.Offer) string {
	switch {
	case o.Has(view.OfferApplication): // it has OfferTCP too
		return config.ProtocolGRPCApp
	case o.Has(view.OfferTCP):
		return config.ProtocolTCP
	}
	return config.ProtocolGRPC
}
