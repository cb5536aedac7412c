package proxy

import (
	"sync/atomic"

	"github.com/g2g-net/g2g/pki"
)

// printedIDs caches the text of recent IDs, by their first byte. Each call carries an ID in both directions, and the
// text includes a SHA-256 checksum.
var printedIDs [256]atomic.Pointer[printedID]

type printedID struct {
	id   pki.ID
	text string
}

// textOf returns id.String().
func textOf(id pki.ID) string {
	slot := &printedIDs[id[0]]
	printed := slot.Load()
	if printed == nil || printed.id != id {
		printed = &printedID{id, id.String()}
		slot.Store(printed)
	}
	return printed.text
}
