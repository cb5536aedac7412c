package store

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

var now = time.Unix(1_800_000_000, 0)

// expectError fails the test unless err has exactly the message want.
func expectError(t testing.TB, err error, want string) {
	t.Helper()
	if err == nil {
		t.Fatalf("got no error, want %q", want)
	}
	if err.Error() != want {
		t.Errorf("got  %q\nwant %q", err, want)
	}
}

// openDir opens a data directory and closes it when the test ends.
func openDir(t testing.TB, path string) *Dir {
	t.Helper()
	d, err := Open(path)
	testutil.NoError(t, err)
	t.Cleanup(func() { _ = d.Close() })
	return d
}

// newFounding returns the initial state of a network. It is the callback for Init.
func newFounding(identity, founder *pki.Identity) (Founding, error) {
	genesis, err := pki.Found(bytes.NewReader(make([]byte, 16)), founder, "home", now)
	if err != nil {
		return Founding{}, err
	}
	chain, err := pki.AdmitRoot(founder, genesis, identity.Key(), now)
	if err != nil {
		return Founding{}, err
	}
	n, err := newNomination(identity, genesis, 1)
	return Founding{Genesis: genesis, Chain: chain, Save: gossip.Save{
		Own: &gossip.Own{Sequence: 10, Incarnation: 1, Epoch: 20, MinEpoch: 5}, Nominations: []records.SignedNomination{n},
	}}, err
}

// newNomination returns a signed nomination for a token derived from seed.
func newNomination(identity *pki.Identity, genesis pki.Genesis, seed byte) (records.SignedNomination, error) {
	token, err := pki.NewToken(bytes.NewReader(bytes.Repeat([]byte{seed}, 16)), pki.Server, now.Add(time.Hour), genesis.Network(), identity.ID(), nil)
	if err != nil {
		return records.SignedNomination{}, err
	}
	n := pki.Nomination{
		Network: genesis.Network(), Nominator: identity.Key(), TokenKey: token.Key(), Mode: pki.Server,
		NotBefore: now.Unix(), NotAfter: now.Unix() + 3600, Uses: 1, Version: 1,
	}
	e, err := n.Sign(identity)
	return records.SignedNomination{Nomination: n, Envelope: e}, err
}

// foundedDir returns the open data directory of a network's first member.
func foundedDir(t testing.TB) *Dir {
	t.Helper()
	d := openDir(t, t.TempDir())
	testutil.NoError(t, d.Init(rand.Reader, []byte("name = \"oak\"\n"), newFounding))
	return d
}

// populatedDir is like foundedDir, but also saves ports and exampleSave.
func populatedDir(t testing.TB) *Dir {
	t.Helper()
	d := foundedDir(t)
	testutil.NoError(t, d.SavePorts(7401, 7402))
	testutil.NoError(t, d.Save(exampleSave(d)))
	return d
}

// exampleSave returns a typical update: a second nomination, claims, cached addresses and seeds.
func exampleSave(d *Dir) gossip.Save {
	genesis, _, _, err := d.Membership()
	if err != nil {
		panic(err)
	}
	n := testutil.Must(newNomination(testutil.Must(d.Identity()), genesis, 2))
	return gossip.Save{
		Own:         &gossip.Own{Sequence: 11, Incarnation: 2, Epoch: 21, MinEpoch: 5},
		Nominations: []records.SignedNomination{n},
		Claims: []records.ClaimRecord{
			{Token: n.TokenID(), Joiner: pki.ID{1}, At: now.Unix(), Chain: []byte("chain 1")},
			{Token: n.TokenID(), Joiner: pki.ID{2}, At: now.Unix() + 1, Chain: []byte("chain 2")},
		},
		AddressCache: []gossip.Address{
			{Located: &view.Located{ID: pki.ID{1}, Addresses: []string{"10.0.0.1:7401", "a.example.org:1"}, Chain: [32]byte{7}}, Heard: now.Unix(), MinEpoch: 1<<64 - 1},
			cachedAddress(pki.ID{2}),
		},
		AddressCacheChanged: true,
		AddedSeeds:          []string{"seeds.example.org:7401", "[::1]:7401"},
		AddedSeedsChanged:   true,
	}
}

// newRevocations returns n revocation records signed by the node that owns d.
func newRevocations(d *Dir, n int) (list []records.SignedRevocation) {
	genesis, chain, _, err := d.Membership()
	if err != nil {
		panic(err)
	}
	identity := testutil.Must(d.Identity())
	for i := range n {
		r := pki.Revocation{Signer: identity.Key(), Node: pki.ID{1, byte(i), byte(i >> 8)}, Out: true, Version: 1, Reason: "stolen"}
		list = append(list, records.SignedRevocation{Revocation: r, Statement: testutil.Must(r.Sign(identity, genesis.Network())), Chain: chain})
	}
	return list
}

// cachedAddress returns an address cache entry for a member that has never been heard from.
func cachedAddress(id pki.ID, addresses ...string) gossip.Address {
	return gossip.Address{Located: &view.Located{ID: id, Addresses: addresses}}
}

// listFiles returns the sorted names in a directory.
func listFiles(t testing.TB, path string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(path)
	testutil.NoError(t, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// describeState formats the contents of a data directory for comparison.
func describeState(d *Dir) string {
	genesis, chain, ok, err := d.Membership()
	s := fmt.Sprintf("%x %x %v %v\n", genesis.Network(), chain.Bytes(), ok, err)
	saved, err := d.Load()
	s += fmt.Sprintf("%+v %v\n", saved, err)
	list, err := d.Revocations(genesis)
	s += fmt.Sprintf("%+v %v\n", list, err)
	gossipPort, registerPort, err := d.Ports()
	s += fmt.Sprintf("%d %d %v\n", gossipPort, registerPort, err)
	stat, err := d.Samples().Stat()
	s += fmt.Sprintf("%d samples, %d from peers %x %v\n", stat.Count, stat.Received, stat.Sum.AppendBinary(nil), err)
	if err := scanSamples(d.Samples()); err != nil {
		s += err.Error()
	}
	_ = d.Samples().inspect("list", sampleTime, func(tx *sampleTx) error {
		tx.walk(0, nil, func(e entry) bool { s += fmt.Sprintf("%x %d\n", e.prefix(), e.version); return true })
		return nil
	})
	for _, name := range []string{IdentityFile, FounderFile, ConfigFile} {
		data, err := os.ReadFile(filepath.Join(d.path, name))
		s += fmt.Sprintf("%q %v\n", data, errors.Is(err, os.ErrNotExist))
	}
	return s
}

// editStateFile runs a transaction on the state file of a closed data directory.
func editStateFile(t testing.TB, path string, change func(*bbolt.Tx) error) {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(path, StateFile), 0o600, nil)
	testutil.NoError(t, err)
	testutil.NoError(t, db.Update(change))
	testutil.NoError(t, db.Close())
}

// copyDataDir copies a closed data directory and returns the path of the copy.
func copyDataDir(t testing.TB, from string) string {
	t.Helper()
	to := t.TempDir()
	for _, name := range listFiles(t, from) {
		data, err := os.ReadFile(filepath.Join(from, name))
		testutil.NoError(t, err)
		testutil.NoError(t, os.WriteFile(filepath.Join(to, name), data, 0o600))
	}
	return to
}

// failAtStep makes only the nth disk operation in dir fail with errFault. It records all operations in
// steps until undo is called.
func failAtStep(dir string, n int) (steps *[]string, undo func()) {
	steps = new([]string)
	return steps, InjectFaults(dir, func(_, step string) error {
		*steps = append(*steps, step)
		if len(*steps) == n {
			return errFault
		}
		return nil
	})
}

var errFault = errors.New("the disk is gone")

// revocationSave returns an update that replaces the revocation records with list.
func revocationSave(list []records.SignedRevocation) gossip.Save {
	s := gossip.Save{Tables: gossip.Tables{Revocations: list}}
	s.Changed[gossip.Revocations] = true
	return s
}

// sampleTime is the default time at which tests load samples.
var sampleTime = time.Unix(1_790_000_000, 0)

// The values for the last argument of Samples.Clear, which selects the samples to remove.
const (
	ownSamples      = false
	receivedSamples = true
)

// randomSamples returns n samples of dimension 20, derived from seed.
func randomSamples(seed uint64, n int) [][]float32 {
	random, all := mathrand.New(mathrand.NewPCG(seed, 0)), make([][]float32, n)
	for k := range all {
		all[k] = make([]float32, 20)
		for i := range all[k] {
			all[k][i] = random.Float32()
		}
	}
	return all
}

// loadSamples adds samples in one load and commits it. It aborts the load if a sample is rejected.
func loadSamples(s *Samples, all [][]float32) (Stat, *Load, error) {
	l, err := s.Begin(sampleTime, LoadOptions{})
	if err != nil {
		return Stat{}, nil, err
	}
	for _, sample := range all {
		if err := l.Add(sample); err != nil {
			return Stat{}, l, errors.Join(err, l.Abort())
		}
	}
	stat, err := l.Commit()
	return stat, l, err
}

// scanSamples calls Pass often enough to visit every sample, and thus verifies the samples against their hashes and
// their stored sum. It returns the first error.
func scanSamples(s *Samples) error {
	stat, err := s.Stat()
	for i := 0; err == nil && i <= stat.Count*(stat.Dimension*valueSize+1)/s.limits.scanned; i++ {
		_, err = s.Pass()
	}
	return err
}

// expectSampleCount fails the test unless each store holds exactly want samples.
func expectSampleCount(t *testing.T, want int, nodes ...*Samples) {
	t.Helper()
	for i, s := range nodes {
		if st := stat(t, s); st.Count != want {
			t.Errorf("node %d has %d samples, want %d", i, st.Count, want)
		}
	}
}
