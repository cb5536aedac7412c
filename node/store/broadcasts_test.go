package store

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// A damaged broadcasts file keeps its valid records and is rewritten, so only the first start warns.
func TestDamagedBroadcastsFileIsRepaired(t *testing.T) {
	d := foundedDir(t)
	genesis, chain, _, err := d.Membership()
	testutil.NoError(t, err)
	identity := testutil.Must(d.Identity())
	var s gossip.Save
	for i, payload := range []string{"first", "second"} {
		b := pki.Broadcast{Sender: identity.Key(), Number: uint64(i + 1), Name: "deploy", Payload: []byte(payload)}
		signed := testutil.Must(b.Sign(identity, genesis.Network()))
		s.Broadcasts = append(s.Broadcasts, records.SignedBroadcast{Broadcast: b, Statement: signed, Chain: chain})
	}
	s.Changed[gossip.Broadcasts] = true
	testutil.NoError(t, d.Save(s))
	whole := testutil.Must(d.root.ReadFile(BroadcastsFile))
	for name, c := range map[string]struct {
		file           []byte
		kept, warnings int
	}{
		"intact":    {whole, 2, 0},
		"empty":     {nil, 0, 1},
		"truncated": {whole[:len(whole)-1], 1, 1},
		"forged":    {bytes.Replace(whole, []byte("second"), []byte("forged"), 1), 1, 1},
	} {
		testutil.NoError(t, d.root.WriteFile(BroadcastsFile, c.file, 0o600))
		warnings := 0
		for range 2 { // two starts of the node
			got := d.Tables(genesis, func(error) { warnings++ }).Broadcasts
			if len(got) != c.kept || c.kept > 0 && !reflect.DeepEqual(got, s.Broadcasts[:c.kept]) {
				t.Errorf("%s: loaded %+v, want the first %d broadcasts", name, got, c.kept)
			}
		}
		if warnings != c.warnings {
			t.Errorf("%s: %d warnings in two starts, want %d", name, warnings, c.warnings)
		}
	}
}

// Archive leaves the files that prevent replays in place, because a node may join the same network again, for example
// in another mode. It moves the network's other files aside.
func TestArchiveKeepsReplayProtection(t *testing.T) {
	d := foundedDir(t)
	for _, name := range networkFiles {
		testutil.NoError(t, d.root.WriteFile(name, nil, 0o600))
	}
	testutil.Must(d.Archive(now))
	for name, stays := range map[string]bool{
		HeardFile: true, QueriesFile: true, restoredFile: true, BroadcastsFile: false, HandlerQueueFile: false,
	} {
		if d.has(name) != stays {
			t.Errorf("%s exists: %t, want %t", name, !stays, stays)
		}
	}
}
