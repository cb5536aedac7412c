package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// readAllState opens a data directory and reads all of its state.
func readAllState(path string) (string, error) {
	d, err := Open(path)
	if err != nil {
		return "", err
	}
	defer d.Close()
	s := describeState(d)
	_, _, _, membershipErr := d.Membership()
	_, err = d.Load()
	_, _, portsErr := d.Ports()
	return s, errors.Join(membershipErr, err, portsErr)
}

// rewrite returns a transaction that replaces one value and gives it a valid checksum.
func rewrite(bucket, key string, body []byte) func(*bbolt.Tx) error {
	return func(tx *bbolt.Tx) error { return put(tx, bucket, key, body) }
}

// remove returns a transaction that deletes one value.
func remove(bucket, key string) func(*bbolt.Tx) error {
	return func(tx *bbolt.Tx) error { return tx.Bucket([]byte(bucket)).Delete([]byte(key)) }
}

// The checksum detects a flipped bit in any byte of any value, and a value stored under another key.
func TestFlippedBytes(t *testing.T) {
	d := populatedDir(t)
	path := d.Path()
	testutil.NoError(t, d.view(func(tx *bbolt.Tx) error {
		// The test covers every kind of value only if every bucket has one.
		for bucket := range keys {
			if k, _ := tx.Bucket([]byte(bucket)).Cursor().First(); k == nil {
				t.Errorf("test setup: bucket %s is empty", bucket)
			}
		}
		return nil
	}))
	var values [][3]string // bucket, key, raw value
	testutil.NoError(t, d.view(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(bucket []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(k, v []byte) error {
				values = append(values, [3]string{string(bucket), string(k), string(v)})
				return nil
			})
		})
	}))
	for _, v := range values {
		bucket, key, raw := v[0], v[1], v[2]
		for i := range len(raw) {
			b := []byte(raw)
			b[i] ^= 1 << (i % 8)
			_, err := body(bucket, key, b)
			expectError(t, err, "state.db is damaged: "+named(bucket, key)+": checksum mismatch")
		}
		for _, other := range keys["meta"] {
			if _, err := body(bucket, key+other, []byte(raw)); err == nil {
				t.Errorf("the value of %s passes the checksum under another key", named(bucket, key))
			}
		}
	}
	// Also damage each value once in the file itself.
	testutil.NoError(t, d.Close())
	for _, v := range values {
		damagedDir := copyDataDir(t, path)
		editStateFile(t, damagedDir, func(tx *bbolt.Tx) error {
			b := []byte(v[2])
			b[len(b)/2] ^= 0x10
			return tx.Bucket([]byte(v[0])).Put([]byte(v[1]), b)
		})
		_, err := readAllState(damagedDir)
		if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), named(v[0], v[1])+": checksum mismatch") {
			t.Errorf("%s: got %v, want ErrDamaged with a checksum mismatch", named(v[0], v[1]), err)
		}
	}
}

// Values with a valid checksum but invalid content are rejected.
func TestWrongValues(t *testing.T) {
	d := populatedDir(t)
	path := d.Path()
	saved := testutil.Must(d.Load())
	genesis, chain, _, err := d.Membership()
	testutil.NoError(t, err)
	identity := testutil.Must(d.Identity())
	testutil.NoError(t, d.Close())
	nomination := saved.Nominations[0]
	token, joiner := string(saved.Claims[0].Token[:]), string(saved.Claims[0].Joiner[:])
	tokenID := nomination.TokenID()
	otherNetwork := testutil.Must(newFounding(testutil.Must(pki.NewIdentity(strings.NewReader(strings.Repeat("x", 64)))), testutil.Must(pki.NewIdentity(strings.NewReader(strings.Repeat("y", 64))))))
	foreign := testutil.Must(newNomination(identity, otherNetwork.Genesis, 1))
	badSignature := append([]byte(nil), chain.Bytes()...)
	badSignature[len(badSignature)-1]++
	claimName, addressName := named(bucketClaims, token+joiner), named(bucketAddressCache, string(saved.AddressCache[0].ID[:]))
	for name, c := range map[string]struct {
		change func(*bbolt.Tx) error
		want   string // without the prefix that names the operation
	}{
		"newer schema":                   {rewrite(bucketMeta, keySchema, []byte{0, 0, 0, 3}), "state.db has unsupported schema version 3 (expected 2); use the g2g version that wrote the file, or a newer one"},
		"schema 0":                       {rewrite(bucketMeta, keySchema, make([]byte, 4)), "state.db has unsupported schema version 0 (expected 2); use the g2g version that wrote the file, or a newer one"},
		"short schema":                   {rewrite(bucketMeta, keySchema, []byte{1}), "state.db is damaged: meta/schema: value is 1 bytes long, expected 4"},
		"no schema":                      {remove(bucketMeta, keySchema), "state.db is damaged: meta/schema: value is 0 bytes long, expected 4"},
		"unknown key":                    {rewrite(bucketOwn, "colour", nil), `state.db is damaged: unknown key "colour" in bucket own`},
		"unknown bucket":                 {func(tx *bbolt.Tx) error { return errorOf(tx.CreateBucket([]byte("x"))) }, `state.db is damaged: unknown bucket "x"`},
		"no bucket":                      {func(tx *bbolt.Tx) error { return tx.DeleteBucket([]byte(bucketClaims)) }, "state.db is damaged: bucket claims is missing"},
		"no meta":                        {func(tx *bbolt.Tx) error { return tx.DeleteBucket([]byte(bucketMeta)) }, "state.db is damaged: bucket meta is missing"},
		"bucket for key":                 {func(tx *bbolt.Tx) error { return errorOf(tx.Bucket([]byte(bucketOwn)).CreateBucket([]byte("x"))) }, `state.db is damaged: unknown key "x" in bucket own`},
		"no genesis":                     {remove(bucketNetwork, keyGenesis), "state.db is damaged: the genesis record is missing"},
		"no chain":                       {remove(bucketNetwork, keyChain), "state.db is damaged: the admission chain is missing"},
		"no network":                     {func(tx *bbolt.Tx) error { return clearBucket(tx, bucketNetwork) }, "state.db is damaged: the genesis record is missing"},
		"no member":                      {remove(bucketMeta, keyMember), "state.db is damaged: meta/member: stored network ID does not match " + genesis.Network().String()},
		"other member":                   {rewrite(bucketMeta, keyMember, make([]byte, 32)), "state.db is damaged: meta/member: stored network ID does not match " + genesis.Network().String()},
		"genesis":                        {rewrite(bucketNetwork, keyGenesis, []byte("x")), "state.db is damaged: network/genesis: parse genesis: parse envelope: truncated input: 1 bytes left, need 32"},
		"chain":                          {rewrite(bucketNetwork, keyChain, badSignature), "state.db is damaged: network/chain: verify chain: link 1: invalid signature"},
		"numbers":                        {rewrite(bucketOwn, keyNumbers, make([]byte, 31)), "state.db is damaged: own/numbers: value is 31 bytes long, expected 32"},
		"ports":                          {rewrite(bucketOwn, keyPorts, make([]byte, 5)), "state.db is damaged: own/ports: value is 5 bytes long, expected 4"},
		"nomination":                     {rewrite(bucketNominations, string(tokenID[:]), nil), "state.db is damaged: nominations/" + tokenID.String() + ": parse envelope: truncated input: 0 bytes left, need 32"},
		"foreign nomination":             {rewrite(bucketNominations, string(tokenID[:]), foreign.Envelope.AppendBinary(nil)), "state.db is damaged: nominations/" + tokenID.String() + ": parse nomination: invalid signature"},
		"misplaced":                      {rewrite(bucketNominations, "12345678", nomination.Envelope.AppendBinary(nil)), "state.db is damaged: nominations/3132333435363738: record belongs to a different token (" + tokenID.String() + ")"},
		"short key":                      {rewrite(bucketNominations, "\x00", nil), "state.db is damaged: nominations/00: key is 1 bytes long, expected 8"},
		"claim":                          {rewrite(bucketClaims, token+joiner, make([]byte, 8)), "state.db is damaged: " + claimName + ": value is 8 bytes long, expected 9 to 4104"},
		"long claim":                     {rewrite(bucketClaims, token+joiner, make([]byte, 4105)), "state.db is damaged: " + claimName + ": value is 4105 bytes long, expected 9 to 4104"},
		"old claim":                      {rewrite(bucketClaims, token+joiner, []byte{0x80, 0, 0, 0, 0, 0, 0, 0, 1}), "state.db is damaged: " + claimName + ": timestamp is before 1970"},
		"short address cache entry":      {rewrite(bucketAddressCache, string(saved.AddressCache[0].ID[:]), make([]byte, 16)), "state.db is damaged: " + addressName + ": truncated record"},
		"truncated address cache entry":  {rewrite(bucketAddressCache, string(saved.AddressCache[0].ID[:]), append(make([]byte, 16), 1, 0)), "state.db is damaged: " + addressName + ": truncated record"},
		"cut address":                    {rewrite(bucketAddressCache, string(saved.AddressCache[0].ID[:]), append(make([]byte, 16), 1, 0, 4, 'a', ':', '1')), "state.db is damaged: " + addressName + ": truncated record"},
		"address":                        {rewrite(bucketAddressCache, string(saved.AddressCache[0].ID[:]), append(make([]byte, 16), 1, 0, 3, 'a', ':', '0')), "state.db is damaged: " + addressName + `: address "a:0": port "0" must be a number from 1 to 65535 without leading zeros`},
		"trailing byte in address cache": {rewrite(bucketAddressCache, string(saved.AddressCache[0].ID[:]), make([]byte, 18)), "state.db is damaged: " + addressName + ": admission chain hash has an invalid length (1 bytes)"},
		"record":                         {func(tx *bbolt.Tx) error { return tx.Bucket([]byte(bucketOwn)).Put([]byte(keyPorts), []byte{1, 2}) }, "state.db is damaged: own/ports: record is too short (2 bytes)"},
		"record version": {func(tx *bbolt.Tx) error {
			b := []byte{2, 0, 0, 0, 0}
			sum := recordSum(bucketOwn, keyPorts, b)
			return tx.Bucket([]byte(bucketOwn)).Put([]byte(keyPorts), append(b, byte(sum>>24), byte(sum>>16), byte(sum>>8), byte(sum)))
		}, "state.db: own/ports: unsupported record version 2 (expected 1); use the g2g version that wrote the file, or a newer one"},
		"service":       {rewrite(bucketOwn, keyServices, []byte("a:1\nb")), `state.db is damaged: own/services: address "b": missing port`},
		"many services": {rewrite(bucketOwn, keyServices, []byte(strings.Repeat("a:1\n", 64)+"a:1")), "state.db is damaged: own/services: too many addresses: 65 (maximum 64)"},
		"oversized address cache": {func(tx *bbolt.Tx) error {
			for i := range MaxCachedAddresses {
				if err := put(tx, bucketAddressCache, fmt.Sprintf("%032d", i), make([]byte, 17)); err != nil {
					return err
				}
			}
			return nil
		}, "state.db is damaged: more than 1000 entries in bucket reserve"},
	} {
		t.Run(name, func(t *testing.T) {
			damagedDir := copyDataDir(t, path)
			editStateFile(t, damagedDir, c.change)
			_, err := readAllState(damagedDir)
			if err == nil {
				t.Fatalf("no error, want %q", c.want)
			}
			// Several reads may fail. Compare the first error, without the name of the operation that found the
			// damage.
			got, _, _ := strings.Cut(err.Error(), "\n")
			for _, reader := range []string{"open data directory " + damagedDir, "read membership", "load state", "read ports"} {
				got = strings.TrimPrefix(got, reader+": ")
			}
			if got != c.want {
				t.Errorf("got  %q\nwant %q", got, c.want)
			}
		})
	}
}

func errorOf(_ *bbolt.Bucket, err error) error { return err }

// A nomination in a state file without a network is reported as damage.
func TestNominationWithoutNetwork(t *testing.T) {
	d := populatedDir(t)
	testutil.NoError(t, d.update("test", func(tx *bbolt.Tx) error {
		return errors.Join(clearBucket(tx, bucketNetwork), remove(bucketMeta, keyMember)(tx))
	}))
	firstToken := testutil.Must(func() (pki.TokenID, error) {
		var id pki.TokenID
		return id, d.view(func(tx *bbolt.Tx) error {
			k, _ := tx.Bucket([]byte(bucketNominations)).Cursor().First()
			copy(id[:], k)
			return nil
		})
	}())
	_, err := d.Load()
	expectError(t, err, "load state: state.db is damaged: nominations/"+firstToken.String()+": found a nomination, but no network is stored")
}

// Open reports a state.db that is empty or is not a database as damaged.
func TestInvalidStateFileIsRefused(t *testing.T) {
	d := populatedDir(t)
	testutil.NoError(t, d.Close())
	for content, want := range map[string]string{
		"":                            ": state.db is damaged: the file is empty",
		"text":                        ": state.db is damaged: invalid database",
		strings.Repeat("text", 10000): ": state.db is damaged: invalid database",
	} {
		testutil.NoError(t, os.WriteFile(filepath.Join(d.Path(), StateFile), []byte(content), 0o600))
		_, err := Open(d.Path())
		expectError(t, err, "open data directory "+d.Path()+want)
	}
}

// Random bits of the state file flip, or the file is truncated. Reading must fail or return the saved state, and must never
// panic. bbolt checksums only its two meta pages. If it falls back to the other one, it returns the state before the last
// transaction.
func TestBrokenPages(t *testing.T) {
	testenv.Long(t)
	if testenv.Race {
		t.Skip("the race detector touches the pages itself, and a fault in there ends the process")
	}
	d := populatedDir(t)
	path := d.Path()
	want := describeState(d)
	testutil.NoError(t, d.SavePorts(7401, 7402)) // so that the state before the last transaction is the same
	testutil.NoError(t, d.Close())
	whole := testutil.Must(os.ReadFile(filepath.Join(path, StateFile)))
	random := rand.New(rand.NewPCG(1, 2))
	outcomes := map[string]int{}
	for i := range 400 {
		b := append([]byte(nil), whole...)
		if i%4 == 0 {
			b = b[:1+random.IntN(len(b)-1)]
		} else {
			for range 1 + random.IntN(3) {
				b[random.IntN(len(b))] ^= 1 << random.IntN(8)
			}
		}
		testutil.NoError(t, os.WriteFile(filepath.Join(path, StateFile), b, 0o600))
		got, err := readAllState(path)
		switch {
		case err != nil:
			outcomes["refused"]++
		case got == want:
			outcomes["unchanged"]++
		default:
			t.Errorf("damage %d went undetected and changed the state:\n%s", i, got)
		}
	}
	t.Log(outcomes)
}

// Operations fail on a damaged value instead of replacing it.
func TestDamageIsNotOverwritten(t *testing.T) {
	d := populatedDir(t)
	genesis, chain, _, err := d.Membership()
	testutil.NoError(t, err)
	corrupt := func(bucket, key string) {
		testutil.NoError(t, d.update("test", func(tx *bbolt.Tx) error { return tx.Bucket([]byte(bucket)).Put([]byte(key), []byte("spoilt")) }))
	}
	corrupt(bucketOwn, keyNumbers)
	expectError(t, d.Save(gossip.Save{Own: &gossip.Own{Sequence: 99, Incarnation: 99, Epoch: 99, MinEpoch: 99}}), "save state: state.db is damaged: own/numbers: checksum mismatch")
	corrupt(bucketNetwork, keyChain)
	expectError(t, d.SaveMembership(genesis, chain), "save membership: state.db is damaged: network/chain: checksum mismatch")
	if err := d.Init(strings.NewReader(""), nil, newFounding); !errors.Is(err, ErrDamaged) {
		t.Errorf("Init: got %v, want ErrDamaged", err)
	}
	if _, err := d.Archive(now); !errors.Is(err, ErrDamaged) {
		t.Errorf("Archive: got %v, want ErrDamaged", err)
	}
	if _, err := d.Load(); !errors.Is(err, ErrDamaged) {
		t.Errorf("Load: got %v, want ErrDamaged", err)
	}
}
