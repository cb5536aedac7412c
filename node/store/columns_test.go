package store

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// loadNamed loads one sample with a value for each name.
func loadNamed(t *testing.T, s *Samples, opt LoadOptions, value float32, names ...string) {
	t.Helper()
	l := testutil.Must(s.Begin(sampleTime, opt))
	testutil.NoError(t, l.Add(slices.Repeat([]float32{value}, len(names))))
	testutil.NoError(t, l.NameColumns(names))
	testutil.Must(l.Commit())
}

// expectColumns checks the names with which the stores export their samples.
func expectColumns(t *testing.T, want []string, stores ...*Samples) {
	t.Helper()
	for i, s := range stores {
		if got := testutil.Must(runExport(t.Context(), s, nil)).columns; !slices.Equal(got, want) {
			t.Errorf("store %d exports the columns %.60q, want %.60q", i, strings.Join(got, ","), strings.Join(want, ","))
		}
	}
}

// After any history of loads and deletions, a store that only replicates has the names on which the origins agree.
func TestColumnNamesFollowTheirSamples(t *testing.T) {
	for seed := range modelHistories() {
		random := rand.New(rand.NewPCG(seed, 5))
		stores := []*Samples{emptyStore(t), emptyStore(t), openDir(t, t.TempDir()).Samples()} // the last one never loads
		var own [2][]string
		for step := range 30 {
			i := random.IntN(len(own))
			names := [][]string{{"x", "y"}, {"y", "x"}}[random.IntN(2)]
			switch random.IntN(4) {
			case 0:
				loadNamed(t, stores[i], LoadOptions{}, float32(step), names...)
				if own[i] == nil {
					own[i] = names
				}
			case 1:
				loadNamed(t, stores[i], LoadOptions{Replace: true}, float32(step), names...)
				own[i] = names
			case 2:
				loadAt(t, stores[i], 0, LoadOptions{Replace: true}, [][]float32{{float32(step), 0.5}})
				own[i] = nil
			case 3:
				testutil.Must(stores[i].Clear(sampleTime, ownSamples))
				own[i] = nil
			}
			replicateInRing(t, stores...)

			var want []string
			if own[0] == nil || own[1] == nil || slices.Equal(own[0], own[1]) {
				want = slices.MaxFunc(own[:], slices.Compare)
			}
			expectColumns(t, want, stores...)
		}
	}
}

// Two nodes can load before either has the other's names.
func TestSwappedColumnsAreReported(t *testing.T) {
	a, swapped, renamed := emptyStore(t), emptyStore(t), emptyStore(t)
	loadNamed(t, a, LoadOptions{}, 1, "x", "y")
	loadNamed(t, swapped, LoadOptions{}, 2, "Y", "X")
	loadNamed(t, renamed, LoadOptions{}, 3, "u", "v")

	if pullWith(t, &Pull{}, renamed, a).SwappedColumns {
		t.Error("different names were reported as swapped")
	}
	expectColumns(t, []string{"u", "v"}, renamed)
	if !pullWith(t, &Pull{}, swapped, a).SwappedColumns {
		t.Error("swapped names were not reported")
	}

	// Further loads must still follow the node's own order.
	if names, reported, err := swapped.Columns(); !slices.Equal(names, []string{"Y", "X"}) || !reported || err != nil {
		t.Errorf("Columns = %q, %v, %v; want the node's own names, and that they are swapped", names, reported, err)
	}
}

// A node that has lost samples.db gets its names back with its samples, and takes both to another network.
func TestOwnColumnNamesReturnFromPeers(t *testing.T) {
	d, peer := foundedDir(t), emptyStore(t)
	loadNamed(t, d.Samples(), LoadOptions{}, 1, "x", "y")
	loadAt(t, peer, 0, LoadOptions{}, [][]float32{{2, 3}})
	pull(t, peer, d.Samples())
	testutil.NoError(t, d.Close())
	testutil.NoError(t, os.Remove(filepath.Join(d.Path(), SamplesFile)))

	d = openDir(t, d.Path())
	pull(t, d.Samples(), peer)
	testutil.Must(d.Archive(now))
	expectSampleCount(t, 1, d.Samples())
	expectColumns(t, []string{"x", "y"}, d.Samples())
}

// Names that do not fit beside their manifest take another request. Names that fit in no message stay on their origin.
func TestLongColumnNames(t *testing.T) {
	for length, replicates := range map[int]bool{MaxColumnBytes / 3: true, MaxColumnBytes / 2: false} {
		origin, peer := emptyStore(t), emptyStore(t)
		names := []string{strings.Repeat("x", length), strings.Repeat("y", length)}
		loadNamed(t, origin, LoadOptions{}, 1, names...)

		p, limit := &Pull{}, 2<<10
		for more := true; more; {
			items := testutil.Must(origin.Answer(sampleTime, testutil.Must(peer.Request(sampleTime, p, limit)), limit))
			took := testutil.Must(peer.Accept(sampleTime, p, items))
			if more = took.More; took.Stuck {
				limit = 56 << 10
			}
		}

		expectSampleCount(t, 1, peer)
		expectColumns(t, names, origin)
		if !replicates {
			names = nil
		}
		expectColumns(t, names, peer)
	}
}

// Release 0.8 would take an item with names for misbehavior.
func TestColumnNamesAreSentOnlyOnRequest(t *testing.T) {
	origin := emptyStore(t)
	loadNamed(t, origin, LoadOptions{}, 1, "x", "y")
	for flags, want := range map[byte]bool{0: false, flagColumns: true} {
		items := testutil.Must(origin.Answer(sampleTime, (&request{kind: requestManifests, flags: flags}).encode(), 56<<10))
		if got := slices.ContainsFunc(items, func(item []byte) bool { return item[0] == itemColumns }); got != want {
			t.Errorf("flags %d: the answer has names: %v, want %v", flags, got, want)
		}
	}
}

// A peer cannot rename a node's own columns, name those of deleted samples, or exceed the limit on manifests.
func TestColumnNamesFromPeersAreChecked(t *testing.T) {
	origin, peer := emptyStore(t), emptyStore(t)
	loadNamed(t, origin, LoadOptions{}, 1, "x", "y")
	loadAt(t, origin, time.Second, LoadOptions{}, [][]float32{{2, 3}})
	replicateInRing(t, origin, peer)
	var latest uint64
	testutil.NoError(t, origin.inspect("read", sampleTime, func(tx *sampleTx) error {
		latest = slices.Max(tx.ownSerials())
		return nil
	}))
	send := func(s *Samples, serial uint64, encoded string) (Accepted, error) {
		return s.Accept(sampleTime, &Pull{}, [][]byte{columnNames{label{idOf(origin), serial}, []byte(encoded)}.item()})
	}

	testutil.Must(send(origin, latest, `["u","v"]`))
	testutil.Must(send(peer, latest+100, `["u","v"]`))
	peer.limits.manifestBytes = 2000
	if !testutil.Must(send(peer, latest, fmt.Sprintf(`["u",%q]`, strings.Repeat("v", 2000)))).NoRoom {
		t.Error("names beyond the limit were not reported")
	}
	if _, err := send(peer, latest, `{"u":1}`); err == nil {
		t.Error("malformed names were accepted")
	}
	expectColumns(t, []string{"x", "y"}, origin, peer)
}

// The names in the file of earlier releases replicate, unless their sample is gone.
func TestColumnsFileIsImported(t *testing.T) {
	names := []string{"x", "y"}
	for text, want := range map[string][]string{
		`["x","y"] [0,2]`:  names,
		`["x","y"] [-0,2]`: names,
		`["x","y"] null`:   names,
		`["x","y"]`:        names,
		`["x","y"] [2,0]`:  nil,
		`["x"]`:            nil,
		`null null`:        nil,
		`["x","y"] [0,`:    nil,
	} {
		s, peer := dirWithSamples(t, [][]float32{{0, 2}}).Samples(), emptyStore(t)
		pull(t, peer, s)
		hash, file := stat(t, s).Hash, filepath.Join(s.dir.Path(), ColumnsFile)
		testutil.NoError(t, os.WriteFile(file, []byte(text), 0o600))

		s = reopen(t, s)
		pull(t, peer, s)
		expectColumns(t, want, s, peer)
		if stat(t, s).Hash != hash || s.dir.contains(ColumnsFile) {
			t.Errorf("%s: the import has changed the hash, or left the file", text)
		}
	}
}
