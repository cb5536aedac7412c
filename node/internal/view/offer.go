package view

import "github.com/g2g-net/g2g/node/internal/lists"

// An Offer describes a service that a member provides.
type Offer struct {
	Name  string
	Flags OfferFlags
}

// OfferFlags are the properties of an [Offer]. Their values are part of the protocol.
//
// Unlike a feature flag, they can depend on the program that embeds the node. They also let g2g catalog show an
// unhealthy provider, which a node that ignores the flags must not find in the list of services.
type OfferFlags uint8

// The flags of an offer.
const (
	OfferTCP       OfferFlags = 1 << iota // a TCP tunnel instead of a gRPC service
	OfferGzip                             // the member accepts calls compressed with gzip
	OfferChecked                          // the member checks the backend's health regularly
	OfferUnhealthy                        // the backend is failing, so the name is not in MemberRecord.Serves

	OfferConnections OfferFlags = 32 // the gRPC route also accepts whole connections; package wire uses 16

	// OfferApplication marks a route to all services of a gRPC server. It comes with OfferTCP, because only then does
	// release 0.8 accept a name with hyphens.
	OfferApplication OfferFlags = 64

	// OfferDown marks a TCP route whose backend is down, but whose recovery only a client's connection can show. The name
	// stays in MemberRecord.Serves, so that callers send such a connection now and then.
	OfferDown OfferFlags = 128
)

// Has reports whether o has the flag.
func (o Offer) Has(flag OfferFlags) bool { return o.Flags&flag != 0 }

// Available returns the names of the offers that are not unhealthy.
func Available(offers []Offer) (names []string) {
	for _, o := range offers {
		if !o.Has(OfferUnhealthy) {
			names = append(names, o.Name)
		}
	}
	return names
}

// AllOffers returns c.Offers, or offers without flags if the record has only c.Serves.
func (c *MemberRecord) AllOffers() []Offer {
	if len(c.Offers) > 0 {
		return c.Offers
	}
	return lists.Map(c.Serves, func(name string) Offer { return Offer{Name: name} })
}
