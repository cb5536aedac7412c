package store

import (
	"bytes"
	"errors"
	"testing"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// saveGrants replaces the table with the given version of a grant for each of two tokens.
func saveGrants(t *testing.T, d *Dir, version uint64) {
	t.Helper()
	genesis, chain, _, _ := d.Membership()
	save := gossip.Save{Changed: [gossip.NumRecordKinds]bool{gossip.Grants: true}}
	for i := range byte(2) {
		e := testutil.Must(pki.Grant{Token: pki.TokenID{1 + i}, Version: version}.Sign(testutil.Must(d.Identity()), genesis.Network()))
		save.Grants = append(save.Grants, testutil.Must(records.OpenGrant(e, chain, genesis.Network())))
	}
	testutil.NoError(t, d.Save(save))
}

// A backup has format 2 with or without grants. A restore installs the backup's grants, unless the directory has newer
// ones.
func TestGrantsInBackups(t *testing.T) {
	d := foundedDir(t)
	genesis, _, _, _ := d.Membership()
	withoutGrants := backupOf(t, d, BackupOptions{})
	saveGrants(t, d, 1)
	withGrants := backupOf(t, d, BackupOptions{})
	// The directory gets version 2 of the grants, while the backup has version 1.
	saveGrants(t, d, 2)
	testutil.NoError(t, d.Close())
	for i, archive := range [][]byte{withoutGrants, withGrants} {
		if format := testutil.Must(VerifyBackup(bytes.NewReader(archive))).Format; format != untaggedFormat {
			t.Errorf("backup %d has format %d, want %d", i, format, untaggedFormat)
		}
	}
	for _, c := range []struct {
		archive []byte
		path    string
		want    uint64 // the version of the restored grants
	}{
		{archive: withGrants, path: t.TempDir(), want: 1},
		{archive: withGrants, path: d.Path(), want: 2},
		{archive: withoutGrants, path: d.Path(), want: 2},
	} {
		testutil.Must(restoreTo(c.path, c.archive, replaceExisting))
		restored := openDir(t, c.path)
		if got := restored.Tables(genesis, func(err error) { t.Error(err) }).Grants; len(got) != 2 || got[0].Version != c.want {
			t.Errorf("restored %+v, want version %d", got, c.want)
		}
		testutil.NoError(t, restored.Close())
	}
}

// If the last grant is damaged in both copies of the file, the intact grants are not used either, because the lost one
// may have removed a role.
func TestDamagedGrantsAreNotUsedInPart(t *testing.T) {
	d := foundedDir(t)
	genesis, _, _, _ := d.Membership()
	saveGrants(t, d, 1)
	b := testutil.Must(d.root.ReadFile(GrantsFile))
	b[len(b)-1] ^= 1
	testutil.NoError(t, errors.Join(d.root.WriteFile(GrantsFile, b, 0o600), d.root.WriteFile(grantsFile.secondCopy().name, b, 0o600)))
	var warning error
	if got := d.Tables(genesis, func(err error) { warning = err }).Grants; len(got) > 0 || warning == nil {
		t.Errorf("read %d grants with the warning %v, want none and a warning", len(got), warning)
	}
}
