package store

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// broadcastsFile holds the delivered broadcasts that have not expired, for members that missed them.
// A backup leaves it out, because its contents expire within minutes.
var broadcastsFile = tableFile{
	recordFormat: recordFormat{name: BroadcastsFile, header: "g2g broadcasts 1\n", maxRecords: records.MaxBroadcasts, maxBytes: 8 << 20},
	kind:         gossip.Broadcasts, what: "broadcasts",
	encode: func(t gossip.Tables) [][]byte { return lists.Map(t.Broadcasts, wire.EncodeBroadcast) },
	decode: func(gate *wire.Gate, record []byte, t *gossip.Tables) error {
		return appendParsed(&t.Broadcasts, gate.ParseBroadcast, record)
	},
}

func (d *Dir) saveBroadcasts(t gossip.Tables) error {
	return d.saveRecords(broadcastsFile.recordFormat, broadcastsFile.encode(t))
}

// loadBroadcasts reads and verifies the saved broadcasts into t. If the file is damaged, it replaces
// the file with the broadcasts before the damage and returns an error.
func (d *Dir) loadBroadcasts(genesis pki.Genesis, t *gossip.Tables) error {
	err := d.readTable(broadcastsFile, broadcastsFile.recordFormat, genesis, t)
	if err != nil {
		return errors.Join(err, d.saveBroadcasts(*t))
	}
	return nil
}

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
