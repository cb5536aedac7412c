package upstream

import (
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/pki"
)

// A Search is for the providers of a service, or only for one member or the holders of a role.
type Search struct {
	Service pki.Selector
	Peer    pki.ID
	Role    string
}

// Searches returns one search for each entry of a list, because a search for the service alone stops
// after a few providers, which may all be excluded.
func Searches(service pki.Selector, list config.AllowList) (searches []Search) {
	ids, everyone := list.IDs()
	if everyone {
		ids = []pki.ID{{}} // the zero ID stands for any provider
	}
	for _, id := range ids {
		searches = append(searches, Search{Service: service, Peer: id})
	}
	for _, role := range list.Roles() {
		searches = append(searches, Search{Service: service, Role: role})
	}
	return searches
}

// Searches returns what to look for in a network larger than the view.
func (f Filter) Searches() (searches []Search) {
	if f.Unadvertised {
		return []Search{{Peer: f.Peer}}
	}
	if len(f.Siblings) == 0 {
		return Searches(f.Selector, f.list)
	}

	for _, sibling := range f.Siblings {
		searches = append(searches, sibling.Searches()...)
	}
	return searches
}
