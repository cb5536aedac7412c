package store

import (
	"bytes"
	"crypto/rand"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// Archive moves the state and the founder key aside. The directory keeps its identity, counters and ports.
func TestArchive(t *testing.T) {
	d := populatedDir(t)
	identity, founder, before := testutil.Must(d.Identity()), testutil.Must(d.Founder()), testutil.Must(d.Load())
	created := testutil.Must(d.Archive(now))
	stateCopy, founderCopy := filepath.Join(d.Path(), "archive-1800000000.db"), filepath.Join(d.Path(), "founder-1800000000.key")
	if !slices.Equal(created, []string{stateCopy, founderCopy}) {
		t.Errorf("Archive = %q, want %q and %q", created, stateCopy, founderCopy)
	}
	if got := testutil.Must(ReadKey(founderCopy)); got.ID() != founder.ID() {
		t.Error("the archived founder key differs from the original")
	}
	if got, want := listFiles(t, d.Path()), []string{AdmissionsFile, "archive-1800000000.db", "founder-1800000000.key", ConfigFile, IdentityFile, StateFile}; !slices.Equal(got, want) {
		t.Errorf("got files %q, want %q", got, want)
	}
	if _, _, ok, err := d.Membership(); ok || err != nil {
		t.Errorf("Membership after Archive: got ok = %v, %v; want false, nil", ok, err)
	}
	if after := testutil.Must(d.Load()); !reflect.DeepEqual(after, gossip.Saved{Own: before.Own}) {
		t.Errorf("Load after Archive = %+v, want only the node's own counters", after)
	}
	// These are the ports that populatedDir saved.
	if a, b, err := d.Ports(); a != 7401 || b != 7402 || err != nil {
		t.Errorf("Ports after Archive = %d, %d, %v; want 7401, 7402", a, b, err)
	}
	if again := testutil.Must(d.EnsureIdentity(rand.Reader)); again.ID() != identity.ID() {
		t.Error("the identity changed")
	}
	// The counters still cannot decrease. populatedDir saved sequence number 11.
	expectError(t, d.Save(gossip.Save{Own: &gossip.Own{Sequence: 1, Incarnation: 9, Epoch: 99, MinEpoch: 9}}), "save state: this node's member record sequence cannot decrease: got 1, previously saved 11")

	// The archive is a complete state file. Together with the identity, it restores the old member.
	old := t.TempDir()
	testutil.NoError(t, os.WriteFile(filepath.Join(old, StateFile), testutil.Must(os.ReadFile(stateCopy)), 0o600))
	testutil.NoError(t, os.WriteFile(filepath.Join(old, IdentityFile), testutil.Must(os.ReadFile(filepath.Join(d.Path(), IdentityFile))), 0o600))
	if got := testutil.Must(openDir(t, old).Load()); !reflect.DeepEqual(got, before) {
		t.Errorf("\ngot  %+v\nwant %+v", got, before)
	}

	// The directory can create a network and archive it again within the same second, under new file names.
	again := func(identity, founder *pki.Identity) (Founding, error) {
		f, err := newFounding(identity, founder)
		f.Save.Own = nil // the counters of newFounding are lower than the stored ones
		return f, err
	}
	testutil.NoError(t, d.Init(rand.Reader, nil, again))
	for _, file := range testutil.Must(d.Archive(now)) {
		if slices.Contains(created, file) {
			t.Errorf("%s was overwritten", file)
		}
	}
}

// A member without the founder key archives only its state, and its directory can be opened again.
func TestArchiveWithoutFounderKey(t *testing.T) {
	d := populatedDir(t)
	testutil.NoError(t, os.Remove(filepath.Join(d.Path(), FounderFile)))
	if made := testutil.Must(d.Archive(now)); len(made) != 1 {
		t.Errorf("Archive = %q, want only the state file", made)
	}
	testutil.NoError(t, d.Close())
	openDir(t, d.Path())
}

// memberWithReplicas returns a member that has loaded 11 samples and received 25: 20 from peer, and 5 without a label.
func memberWithReplicas(t *testing.T) (d *Dir, peer *Samples) {
	t.Helper()
	d, peer = foundedDir(t), storeWithSamples(t, 2, 20)
	_, chain, _, err := d.Membership()
	testutil.NoError(t, err)
	testutil.NoError(t, d.saveAdmissions(records.AdmissionLog{Rewrite: true, Records: []records.Admission{{Chain: chain}}}))

	d.samples.limits.batch = 4
	loadAt(t, d.Samples(), 0, LoadOptions{}, randomSamples(1, 10))
	loadNamed(t, d.Samples(), LoadOptions{}, 1, slices.Repeat([]string{"x"}, 20)...)
	replicateInRing(t, d.Samples(), peer)
	offer(t, d.Samples(), randomSamples(3, 5))
	expectSampleCount(t, 36, d.Samples())
	return d, peer
}

// expectOnlyOwnSamples checks that samples.db has no trace of the replicas, and that the archived file has all samples.
func expectOnlyOwnSamples(t *testing.T, d *Dir, peer *Samples) {
	t.Helper()
	newcomer := emptyStore(t)
	pull(t, newcomer, d.Samples())
	expectOrigins(t, newcomer, Origin{idOf(d.Samples()), 11})
	expectColumns(t, slices.Repeat([]string{"x"}, 20), newcomer)
	testutil.NoError(t, scanSamples(d.Samples()))

	file, peerID := testutil.Must(os.ReadFile(filepath.Join(d.Path(), SamplesFile))), idOf(peer)
	for _, trace := range [][]byte{peerID[:], appendValues(nil, randomSamples(2, 1)[0]), appendValues(nil, randomSamples(3, 1)[0])} {
		if bytes.Contains(file, trace) {
			t.Errorf("%s still contains %x", SamplesFile, trace)
		}
	}

	archived := testutil.Must(filepath.Glob(filepath.Join(d.Path(), SamplesFile+"-*")))
	if len(archived) != 1 {
		t.Fatalf("got the archived files %q, want one", archived)
	}
	path := t.TempDir()
	testutil.NoError(t, os.WriteFile(filepath.Join(path, SamplesFile), testutil.Must(os.ReadFile(archived[0])), 0o600))
	expectSampleCount(t, 36, openDir(t, path).Samples())
}

func TestArchiveKeepsOnlyOwnSamples(t *testing.T) {
	d, peer := memberWithReplicas(t)
	created := testutil.Must(d.Archive(now))
	if want := filepath.Join(d.Path(), archivedSamples(now.Unix())); !slices.Contains(created, want) {
		t.Errorf("Archive = %q, want it to include %s", created, want)
	}
	expectOnlyOwnSamples(t, d, peer)

	// If the node returns, its former peers need nothing from it, and still follow its deletions.
	if n := pull(t, peer, d.Samples()); n != 0 {
		t.Errorf("the former peer changed %d samples, want 0", n)
	}
	testutil.Must(d.Samples().Clear(sampleTime.Add(time.Hour), ownSamples))
	pull(t, peer, d.Samples())
	expectSampleCount(t, 20, peer)
}

// A node that has lost state.db keeps its replicas, which may be the last copies, only in the same network.
func TestNewMembershipArchivesForeignSamples(t *testing.T) {
	otherFounder := testutil.Identity("other founder")
	other := testutil.Must(pki.Found(rand.Reader, otherFounder, "other", now))
	for _, way := range []string{"same network", "other network", "new network"} {
		t.Run(way, func(t *testing.T) {
			d, peer := memberWithReplicas(t)
			genesis, chain, _, err := d.Membership()
			testutil.NoError(t, err)
			testutil.NoError(t, d.Close())
			testutil.NoError(t, os.Remove(filepath.Join(d.Path(), StateFile)))
			testutil.NoError(t, os.Remove(filepath.Join(d.Path(), FounderFile)))
			d = openDir(t, d.Path())
			testutil.Must(d.Samples().Pass()) // a node reads its samples while it joins

			switch way {
			case "same network":
				testutil.NoError(t, d.SaveMembership(genesis, chain))
				expectSampleCount(t, 36, d.Samples())
				return
			case "other network":
				testutil.NoError(t, d.SaveMembership(other, testutil.Must(pki.AdmitRoot(otherFounder, other, chain.Subject(), now))))
			case "new network":
				testutil.NoError(t, d.Init(rand.Reader, nil, newFounding))
			}
			expectOnlyOwnSamples(t, d, peer)
		})
	}
}

// A damaged file does not keep a node from leaving.
func TestArchiveMovesDamagedSamplesAside(t *testing.T) {
	d := foundedDir(t)
	testutil.NoError(t, os.WriteFile(filepath.Join(d.Path(), SamplesFile), bytes.Repeat([]byte("damage"), 10_000), 0o600))
	d = reopen(t, d.Samples()).dir
	testutil.Must(d.Archive(now))
	if d.contains(SamplesFile) || !d.contains(archivedSamples(now.Unix())) {
		t.Errorf("got the files %q, want %s only under its archived name", listFiles(t, d.Path()), SamplesFile)
	}
}
