package summary

import "testing"

func TestCompare(t *testing.T) {
	counted := func(hash, count uint64) Content { return Content{Hash: hash, Count: count, Counted: true} }
	for _, test := range []struct {
		name      string
		own, peer Content
		want      Sync
	}{
		{"equal hashes", counted(7, 3), counted(7, 3), Same},
		{"equal hashes and an outdated count", counted(7, 3), counted(7, 2), Same},
		{"equal counts", counted(7, 3), counted(8, 3), Different},
		{"an empty peer", counted(7, 3), counted(0, 0), Different},
		{"a peer without a hash", counted(7, 3), counted(0, 3), Unknown},
		{"a peer without a data signature", counted(7, 3), Content{}, Unknown},
		{"two empty nodes", counted(0, 0), counted(0, 0), Unknown},
	} {
		if got, reversed := Compare(test.own, test.peer), Compare(test.peer, test.own); got != test.want || reversed != test.want {
			t.Errorf("%s: got %s and, reversed, %s; want %s", test.name, got, reversed, test.want)
		}
	}
}

func TestOverall(t *testing.T) {
	for want, lists := range map[Sync][][]Sync{
		Same:      {{Same}, {Off, Same, Same}},
		Different: {{Different}, {Same, Unknown, Different, Off}},
		Unknown:   {nil, {Off}, {Same, Unknown}},
	} {
		for _, active := range lists {
			if got := Overall(active); got != want {
				t.Errorf("Overall(%v) = %s, want %s", active, got, want)
			}
		}
	}
}
