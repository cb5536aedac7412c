package store

import (
	"errors"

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
