package store

import (
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// saveHeard replaces the IDs of the broadcasts that this node has delivered, one per line.
func (d *Dir) saveHeard(list []records.BroadcastID) error {
	b := []byte("# Written by g2g. Lists recent broadcasts to prevent duplicate delivery.\n")
	for _, id := range list {
		b = fmt.Appendf(b, "%d %x\n", id.Number, id.Sender)
	}
	return saveError(HeardFile, d.writeAtomic(HeardFile, true, contents(b)))
}

// Heard returns the IDs of the delivered broadcasts. It skips damaged lines, so at worst a
// broadcast is delivered twice.
func (d *Dir) Heard() (list []records.BroadcastID) {
	b, err := d.root.ReadFile(HeardFile)
	if err != nil {
		return nil
	}
	for line := range strings.Lines(string(b)) {
		var id records.BroadcastID
		var key string
		if n, _ := fmt.Sscanf(line, "%d %s", &id.Number, &key); n != 2 {
			continue
		}
		if k, err := hex.DecodeString(key); err == nil && len(k) == len(pki.Key{}) {
			id.Sender = pki.Key(k)
			list = append(list, id)
		}
	}
	return list
}
