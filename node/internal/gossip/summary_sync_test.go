package gossip

import "testing"

func TestCompare(t *testing.T) {
	counted := func(hash, count uint64) DataContent { return DataContent{Hash: hash, Count: count, Counted: true} }
	for _, test := range []struct {
		name      string
		own, peer DataContent
		want      Sync
	}{
		{"equal hashes", counted(7, 3), counted(7, 3), SyncSame},
		{"equal hashes and an outdated count", counted(7, 3), counted(7, 2), SyncSame},
		{"equal counts", counted(7, 3), counted(8, 3), SyncDifferent},
		{"an empty peer", counted(7, 3), counted(0, 0), SyncDifferent},
		{"a peer without a hash", counted(7, 3), counted(0, 3), SyncUnknown},
		{"a peer without a data signature", counted(7, 3), DataContent{}, SyncUnknown},
		{"two empty nodes", counted(0, 0), counted(0, 0), SyncUnknown},
	} {
		if got, reversed := CompareData(test.own, test.peer), CompareData(test.peer, test.own); got != test.want || reversed != test.want {
			t.Errorf("%s: got %s and, reversed, %s; want %s", test.name, got, reversed, test.want)
		}
	}
}

func TestOverall(t *testing.T) {
	for want, lists := range map[Sync][][]Sync{
		SyncSame:      {{SyncSame}, {SyncOff, SyncSame, SyncSame}},
		SyncDifferent: {{SyncDifferent}, {SyncSame, SyncUnknown, SyncDifferent, SyncOff}},
		SyncUnknown:   {nil, {SyncOff}, {SyncSame, SyncUnknown}},
	} {
		for _, active := range lists {
			if got := OverallSync(active); got != want {
				t.Errorf("Overall(%v) = %s, want %s", active, got, want)
			}
		}
	}
}
