package store

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"testing"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// Create makes a private directory with its parents, and can be repeated. Open then adds only state.db.
func TestCreate(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a", "b")
	if _, err := Open(path); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("Open of a missing directory: got %v, want fs.ErrNotExist", err)
	}
	testutil.NoError(t, Create(path))
	testutil.NoError(t, Create(path))
	info, err := os.Stat(path)
	testutil.NoError(t, err)
	if runtime.GOOS != "windows" && info.Mode().Perm() != 0o700 {
		t.Errorf("the directory has mode %o, want 700", info.Mode().Perm())
	}
	openDir(t, path)
	if got := listFiles(t, path); !slices.Equal(got, []string{StateFile}) {
		t.Errorf("got files %q, want only %s", got, StateFile)
	}
}

func TestSecondOpenIsBusy(t *testing.T) {
	d := foundedDir(t)
	_, err := Open(d.Path())
	if !errors.Is(err, ErrBusy) {
		t.Fatalf("second Open: got %v, want ErrBusy", err)
	}
	expectError(t, err, "open data directory "+d.Path()+": the data directory is in use by another process")
	testutil.NoError(t, d.Close())
	openDir(t, d.Path())
}

// When several callers open the same new directory at once, exactly one succeeds, and its state file is the one that stays.
func TestConcurrentOpenOfNewDirectory(t *testing.T) {
	path := t.TempDir()
	won := make(chan *Dir, 8)
	for range cap(won) {
		go func() {
			d, err := Open(path)
			if err != nil && !errors.Is(err, ErrBusy) {
				t.Error(err)
			}
			won <- d
		}()
	}
	var winners []*Dir
	for range cap(won) {
		if d := <-won; d != nil {
			winners = append(winners, d)
		}
	}
	if len(winners) != 1 {
		t.Fatalf("%d callers opened the directory, want 1", len(winners))
	}
	testutil.NoError(t, winners[0].SavePorts(1, 2))
	testutil.NoError(t, winners[0].Close())
	if a, b, err := openDir(t, path).Ports(); a != 1 || b != 2 || err != nil {
		t.Errorf("Ports = %d, %d, %v; want 1, 2 as the winner saved them", a, b, err)
	}
}

func TestNewDirectoryIsEmpty(t *testing.T) {
	d := openDir(t, t.TempDir())
	genesis, chain, ok, err := d.Membership()
	if !genesis.IsZero() || !chain.IsZero() || ok || err != nil {
		t.Errorf("Membership = %v, %v, %v, %v; want zero values", genesis, chain, ok, err)
	}
	saved, err := d.Load()
	if !reflect.DeepEqual(saved, gossip.Saved{}) || err != nil {
		t.Errorf("Load = %+v, %v; want zero values", saved, err)
	}
	if a, b, err := d.Ports(); a != 0 || b != 0 || err != nil {
		t.Errorf("Ports = %d, %d, %v; want zero values", a, b, err)
	}
	if _, err := d.Identity(); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Identity: got %v, want fs.ErrNotExist", err)
	}
	if _, err := d.Founder(); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Founder: got %v, want fs.ErrNotExist", err)
	}
	if _, err := d.Archive(now); !errors.Is(err, ErrNoNetwork) {
		t.Errorf("Archive: got %v, want ErrNoNetwork", err)
	}
}

// The state that Init and Save wrote is the same after a restart, and its files are private.
func TestInitAndReopen(t *testing.T) {
	d := populatedDir(t)
	before := describeState(d)
	testutil.NoError(t, d.Close())
	d = openDir(t, d.Path())
	if after := describeState(d); after != before {
		t.Errorf("\ngot  %s\nwant %s", after, before)
	}
	saved := testutil.Must(d.Load())
	want := exampleSave(d)
	if saved.Own != *want.Own || len(saved.Nominations) != 2 || !reflect.DeepEqual(saved.Claims, want.Claims) || !reflect.DeepEqual(saved.AddressCache, want.AddressCache) || !slices.Equal(saved.AddedSeeds, want.AddedSeeds) {
		t.Errorf("\ngot  %+v\nwant %+v", saved, want)
	}
	if a, b, err := d.Ports(); a != 7401 || b != 7402 || err != nil {
		t.Errorf("Ports = %d, %d, %v; want 7401, 7402", a, b, err)
	}
	for _, name := range []string{IdentityFile, FounderFile, ConfigFile, StateFile} {
		info, err := os.Stat(filepath.Join(d.Path(), name))
		testutil.NoError(t, err)
		if runtime.GOOS != "windows" && info.Mode().Perm() != 0o600 {
			t.Errorf("%s has mode %o, want 600", name, info.Mode().Perm())
		}
	}
}

func TestSecondInitRefuses(t *testing.T) {
	d := foundedDir(t)
	before := describeState(d)
	err := d.Init(rand.Reader, nil, newFounding)
	if !errors.Is(err, ErrHasNetwork) {
		t.Errorf("second Init: got %v, want ErrHasNetwork", err)
	}
	expectError(t, err, "create network: the data directory already belongs to a network")
	if describeState(d) != before {
		t.Error("the refused Init changed the state")
	}
}

func TestInitKeepsConfig(t *testing.T) {
	d := openDir(t, t.TempDir())
	testutil.NoError(t, d.root.WriteFile(ConfigFile, []byte("# mine"), 0o600))
	testutil.NoError(t, d.Init(rand.Reader, []byte("# other"), newFounding))
	if got := testutil.Must(os.ReadFile(filepath.Join(d.Path(), ConfigFile))); string(got) != "# mine" {
		t.Errorf("got config %q, want the existing one unchanged", got)
	}
}

// SaveMembership stores a membership and replaces its chain. It refuses another network, a chain from another network
// and zero values.
func TestSaveMembership(t *testing.T) {
	d := openDir(t, t.TempDir())
	identity := testutil.Must(d.EnsureIdentity(rand.Reader))
	founder := testutil.RandomIdentity()
	f := testutil.Must(newFounding(identity, founder))
	testutil.NoError(t, d.SaveMembership(f.Genesis, f.Chain))
	genesis, chain, ok, err := d.Membership()
	if err != nil || !ok || genesis.Network() != f.Genesis.Network() || !bytes.Equal(chain.Bytes(), f.Chain.Bytes()) {
		t.Errorf("Membership = %v, %v, %v, %v; want the saved genesis and chain", genesis, chain, ok, err)
	}
	renewed := testutil.Must(pki.AdmitRoot(founder, f.Genesis, identity.Key(), now.Add(1e9)))
	testutil.NoError(t, d.SaveMembership(f.Genesis, renewed))
	if _, chain, _, _ := d.Membership(); !bytes.Equal(chain.Bytes(), renewed.Bytes()) {
		t.Error("the chain was not replaced")
	}
	before := describeState(d)
	otherNetwork := testutil.Must(newFounding(identity, testutil.RandomIdentity()))
	err = d.SaveMembership(otherNetwork.Genesis, otherNetwork.Chain)
	if !errors.Is(err, ErrHasNetwork) {
		t.Errorf("SaveMembership for another network: got %v, want ErrHasNetwork", err)
	}
	expectError(t, err, "save membership: the data directory already belongs to a network: "+f.Genesis.Network().String())
	expectError(t, d.SaveMembership(f.Genesis, otherNetwork.Chain), "save membership: verify chain: link 1: belongs to network "+otherNetwork.Genesis.Network().String()+", expected "+f.Genesis.Network().String())
	expectError(t, d.SaveMembership(pki.Genesis{}, pki.Chain{}), "save membership: a genesis record and an admission chain are required")
	if describeState(d) != before {
		t.Error("a refused SaveMembership changed the state")
	}
}

// Reads and writes fail with fs.ErrClosed after Close, and a second Close succeeds.
func TestClosedDirectory(t *testing.T) {
	d := foundedDir(t)
	testutil.NoError(t, d.Close())
	if _, err := d.Load(); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("Load: got %v, want fs.ErrClosed", err)
	}
	if err := d.SavePorts(1, 2); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("SavePorts: got %v, want fs.ErrClosed", err)
	}
	testutil.NoError(t, d.Close())
}

// Init creates no network if its callback fails, admits the wrong key or returns nothing.
func TestInitFailsOnBadFoundingCallback(t *testing.T) {
	d := openDir(t, t.TempDir())
	refuse := func(*pki.Identity, *pki.Identity) (Founding, error) { return Founding{}, errFault }
	if err := d.Init(rand.Reader, nil, refuse); !errors.Is(err, errFault) {
		t.Errorf("Init: got %v, want the callback's error", err)
	}
	expectError(t, d.Init(rand.Reader, nil, func(identity, founder *pki.Identity) (Founding, error) {
		out, err := newFounding(founder, identity) // swapped, so the chain admits the founder key
		return out, err
	}), "create network: identity.key belongs to node "+testutil.Must(d.Identity()).ID().String()+", but the admission chain in state.db belongs to node "+testutil.Must(d.Founder()).ID().String()+"")
	expectError(t, d.Init(rand.Reader, nil, func(*pki.Identity, *pki.Identity) (Founding, error) { return Founding{}, nil }), "create network: a genesis record and an admission chain are required")
	if _, _, ok, err := d.Membership(); ok || err != nil {
		t.Errorf("Membership after the failed Inits: got ok = %v, %v; want false, nil", ok, err)
	}
}

// Create and Open both refuse a path that is a regular file.
func TestCreateRefuses(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	testutil.NoError(t, os.WriteFile(path, nil, 0o600))
	if err := Create(path); err == nil {
		t.Error("Create accepted a regular file as a directory")
	}
	if _, err := Open(path); err == nil {
		t.Error("Open accepted a regular file as a directory")
	}
}
