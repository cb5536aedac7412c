package wire

import (
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Nodes reject a member record or lookup with a service name that fails [pki.CheckServiceName], so
// the name of a TCP service is escaped if it contains a hyphen. Any name that passes that check may
// already belong to a service. It is therefore a flag, not the prefix, that marks a name as escaped.
// Escaped names and the flag never leave this package.
const (
	escapedPrefix                 = "g2g_x."
	offerEscaped  view.OfferFlags = 16
)

var (
	escaper   = strings.NewReplacer("-", "__", "_", "_0")
	unescaper = strings.NewReplacer("__", "-", "_0", "_")
)

// escapeService returns the wire form of a valid name with a hyphen, and any other text unchanged.
func escapeService(name string) (wire string, escaped bool) {
	if !strings.Contains(name, "-") {
		return name, false
	}
	// Only ParseSelector validates a name with hyphens. Its result differs if the text also has
	// tags.
	if s, err := pki.ParseSelector(name); err != nil || s.Service != name {
		return name, false
	}
	return escapedPrefix + escaper.Replace(name), true
}

// unescapeService reverses escapeService. It returns text that escapeService cannot have produced
// unchanged, so each name has one wire form, and an invalid or reserved name has none.
func unescapeService(wire string) (name string, escaped bool) {
	name = unescaper.Replace(strings.TrimPrefix(wire, escapedPrefix))
	if again, ok := escapeService(name); ok && again == wire {
		return name, true
	}
	return wire, false
}

// escapeOffers returns a copy of c with its services in wire form.
func escapeOffers(c view.MemberRecord) *view.MemberRecord {
	renameOffers(&c, view.OfferTCP, escapeService)
	return &c
}

// unescapeOffers reverses escapeOffers in place, for a record that has passed checkServes.
func unescapeOffers(c *view.MemberRecord) {
	renameOffers(c, view.OfferTCP|offerEscaped, unescapeService)
}

// renameOffers applies rename to the offers that have exactly the given TCP and escape flags, and
// inverts the escape flag of those that it changes. It does not write to the slices that c held.
func renameOffers(c *view.MemberRecord, flags view.OfferFlags, rename func(string) (string, bool)) {
	var renamed []view.Offer // a copy of c.Offers, made at the first change
	for i, o := range c.Offers {
		if o.Flags&(view.OfferTCP|offerEscaped) != flags {
			continue
		}
		if name, changed := rename(o.Name); changed {
			if renamed == nil {
				renamed = slices.Clone(c.Offers)
			}
			renamed[i] = view.Offer{Name: name, Flags: o.Flags ^ offerEscaped}
		}
	}
	if renamed != nil {
		slices.SortFunc(renamed, func(a, b view.Offer) int { return strings.Compare(a.Name, b.Name) })
		c.Offers, c.Serves = renamed, view.Available(renamed)
	}
}

// checkEscapes returns an error if one service is named like the wire form of another, because a
// record cannot list a name twice.
func checkEscapes(offers []view.Offer) error {
	for _, o := range offers {
		wire, escaped := escapeService(o.Name)
		if escaped && slices.ContainsFunc(offers, func(other view.Offer) bool { return other.Name == wire }) {
			return fmt.Errorf("one node cannot provide both %q and %q, which is its escaped form; rename one of them", o.Name, wire)
		}
	}
	return nil
}
