package store

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

var (
	// ErrOccupied means that a restore would replace a node's files. Nothing was changed.
	ErrOccupied = errors.New("the data directory is not empty")
	// ErrRestoreInterrupted means that a directory is unusable until a restore has been repeated.
	ErrRestoreInterrupted = errors.New("a restore was interrupted; run g2g restore again to finish it")
)

// RestoreOptions control [Restore].
type RestoreOptions struct {
	Replace bool // restore even if the directory holds keys or samples

	// ConfigIntact says that the directory has a valid configuration that has lost no settings. The same node keeps it.
	ConfigIntact bool
}

// Restored describes a completed restore.
type Restored struct {
	BackupManifest
	RevokedTokens  []string // IDs of the unexpired tokens that the restore revoked
	StandingTokens []string // IDs of this node's standing tokens that are still valid
	Previous       string   // path of the directory with the replaced files; empty if there were none
	Warnings       []string

	// These say where a restore over the same node has departed from the backup, so as not to undo a later change.
	KeptConfig     bool // the configuration is the node's own, which may equal the backup's
	ConfigDiffers  bool // the backup has another one
	FounderOmitted bool // the backup has the founder key, which had been removed from the node
}

// A restore is the state of one call of Restore.
type restore struct {
	Restored
	now time.Time
	opt RestoreOptions

	target      *Dir        // its database is open, and thus locked, if it exists and is intact
	state       fs.FileInfo // of the target's state.db; nil if it has none
	interrupted bool        // an earlier restore has left its marker in the target

	staging  *Dir // a temporary subdirectory of the target
	identity *pki.Identity
	genesis  pki.Genesis
	staged   []string // the files to install, except state.db
	sameNode bool     // the target holds the node that is in the backup
}

// Restore turns path into the data directory that the backup in r describes, and revokes the
// node's outstanding tokens. It creates the directory if necessary, and returns [ErrBusy] if a node
// is running in it.
//
// Nothing changes until the whole backup has been validated. If Restore fails or is killed after
// that, Open returns either the previous node, the restored node or [ErrRestoreInterrupted].
// Files that are replaced remain in a subdirectory.
func Restore(ctx context.Context, path string, r io.Reader, now time.Time, opt RestoreOptions) (Restored, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return Restored{}, err
	}
	created, err := createForOwner(path)
	if err == nil {
		var restored Restored
		if restored, err = restoreInto(ctx, path, r, now, opt); err == nil {
			return restored, nil
		}
	}
	for _, dir := range slices.Backward(created) {
		_ = os.Remove(dir) // only if it is empty
	}
	return Restored{}, err
}

// createForOwner creates a directory and its parents, and returns those that were missing. If root
// creates them, they get the owner of the directory that contains them.
func createForOwner(path string) (created []string, err error) {
	parent, err := os.Stat(path)
	// Walk up to the nearest directory that exists, and list the missing ones from the top down.
	for dir := path; errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir); parent, err = os.Stat(dir) {
		created, dir = slices.Insert(created, 0, dir), filepath.Dir(dir)
	}
	if err != nil || len(created) == 0 {
		return nil, cmp.Or(err, takeOver(path))
	}
	// Root must not create directories behind an untrusted link.
	if _, err := resolveLinks(filepath.Dir(created[0])); err != nil {
		return nil, err
	}
	if err := Create(path); err != nil {
		return created, err
	}
	for _, dir := range created {
		if err := inheritOwner(parent, dir, os.Lchown); err != nil {
			return created, err
		}
	}
	return created, nil
}

// restoreInto does the work of Restore in an existing directory: it locks the directory, stages the backup and
// installs the staged files.
func restoreInto(ctx context.Context, path string, archive io.Reader, now time.Time, opt RestoreOptions) (Restored, error) {
	root, err := openDirectory(path)
	if err != nil {
		return Restored{}, err
	}
	r := &restore{now: now, opt: opt, target: newDir(path, root)}
	defer r.target.Close()
	if err := r.lockTarget(); err != nil {
		return Restored{}, err
	}

	protected := !opt.Replace && !r.interrupted
	for _, name := range []string{IdentityFile, SamplesFile} {
		if protected && r.target.has(name) {
			return Restored{}, fmt.Errorf("%w: %s exists", ErrOccupied, filepath.Join(path, name))
		}
	}
	if err := r.target.sweep(); err != nil {
		return Restored{}, err
	}

	// The backup is extracted and validated in a subdirectory, so a bad one replaces none of the target's files.
	staging := temporaryName("restore")
	defer func() { _ = root.RemoveAll(staging) }()
	if r.staging, err = r.target.subdirectory(staging); err != nil {
		return Restored{}, err
	}
	defer r.staging.Close()
	if err := r.stage(ctx, archive); err != nil {
		return Restored{}, err
	}

	// This check needs the backup's network, which is known only after staging.
	if protected && r.target.has(FounderFile) && !r.isFounder(r.target) {
		return Restored{}, fmt.Errorf("%w: %s is not the founder key of the backup's network",
			ErrOccupied, filepath.Join(path, FounderFile))
	}

	if err := context.Cause(ctx); err != nil {
		return Restored{}, err
	}
	if err := r.install(staging); err != nil {
		return Restored{}, err
	}
	return r.Restored, nil
}

// lockTarget keeps nodes from starting in the target. None can start if state.db is damaged.
func (r *restore) lockTarget() error {
	info, err := r.target.root.Stat(StateFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	r.state = info
	if err != nil || info.Size() == 0 {
		return err
	}
	err = r.target.lockState(nil)
	r.interrupted = errors.Is(err, ErrRestoreInterrupted)
	if r.interrupted || errors.Is(err, ErrDamaged) {
		return nil
	}
	return err
}

// has reports whether the directory has an entry with the given name. Unlike contains, it reports true if that cannot
// be determined.
func (d *Dir) has(name string) bool {
	_, err := d.root.Lstat(name)
	return !errors.Is(err, fs.ErrNotExist)
}

// subdirectory creates a private directory that belongs to the user that runs the node.
func (d *Dir) subdirectory(name string) (*Dir, error) {
	if err := d.root.Mkdir(name, 0o700); err != nil {
		return nil, err
	}
	path := filepath.Join(d.path, name)
	if err := errors.Join(RestrictAccess(path), d.adopt(name)); err != nil {
		return nil, err
	}
	root, err := d.root.OpenRoot(name)
	if err != nil {
		return nil, err
	}
	return newDir(path, root), nil
}

// adopt gives a subdirectory that root has created to the user that runs the node, or else to the
// owner of the directory.
func (d *Dir) adopt(name string) error {
	if owner := d.owner(); os.Geteuid() == 0 && owner.User != 0 {
		return d.root.Lchown(name, owner.User, owner.Group)
	}
	info, err := d.root.Stat(".")
	if err != nil {
		return err
	}
	return inheritOwner(info, name, d.root.Lchown)
}

// stage extracts and validates the backup, and makes all changes to its files.
func (r *restore) stage(ctx context.Context, archive io.Reader) (err error) {
	r.BackupManifest, err = readBackup(archive, func(name string, contents io.Reader) error {
		// state.db is installed separately, after all other files.
		if name != StateFile {
			r.staged = append(r.staged, name)
		}
		return wrapDiskError(r.staging.writeAtomic(name, false, func(f *os.File) error {
			_, err := io.Copy(contextWriter{ctx, f}, contents)
			return err
		}))
	})
	if err != nil {
		return err
	}

	saved, err := r.validate(ctx)
	if err != nil {
		return fmt.Errorf("cannot use the backup: %w", err)
	}

	newer, intact := r.compareNode()
	if err := r.revokeTokens(saved.Nominations, newer.Nominations); err != nil {
		return err
	}
	if err := errors.Join(r.mergeTables(), r.mergeAdmissions(), r.markRestored()); err != nil {
		return err
	}

	if intact { // the seed addresses that were added or removed since the backup
		if err := r.staging.Save(gossip.Save{AddedSeeds: newer.AddedSeeds, AddedSeedsChanged: true}); err != nil {
			return err
		}
	}

	r.compareConfig()
	r.compareFounderKey()
	return errors.Join(r.staging.samples.close(), r.staging.closeState())
}

// compareNode sets sameNode. For the same node, it returns the target's saved state, and whether that is the intact state
// of a member. Errors mean that the target is empty or damaged, which is what a restore is for.
func (r *restore) compareNode() (newer gossip.Saved, intact bool) {
	hasState := r.target.db != nil && !r.interrupted
	var genesis pki.Genesis
	var chain pki.Chain
	if hasState {
		_ = r.target.view(func(tx *bbolt.Tx) (err error) {
			genesis, chain, err = membership(tx)
			return err
		})
	}
	member := !chain.IsZero()

	// The admission chain identifies a node whose identity.key is lost or damaged.
	owner := chain.Subject()
	if identity, err := r.target.Identity(); err == nil {
		owner = identity.Key()
	}
	otherNetwork := member && genesis.Network() != r.genesis.Network()
	r.sameNode = owner == r.identity.Key() && !otherNetwork
	if !r.sameNode || !hasState {
		return newer, false
	}

	newer, err := r.target.Load()
	return newer, member && err == nil
}

// validate opens the staged files as a node would, and returns the saved state.
func (r *restore) validate(ctx context.Context) (saved gossip.Saved, err error) {
	if err := r.staging.open(nil); err != nil {
		return saved, err
	}
	if r.identity, err = r.staging.Identity(); err != nil {
		return saved, err
	}
	var member bool
	r.genesis, _, member, err = r.staging.Membership()
	switch {
	case err != nil:
		return saved, err
	case !member:
		return saved, ErrNoNetwork
	case r.ID != r.identity.ID().String() || r.Network != r.genesis.Network().String():
		return saved, errors.New(backupManifest + " describes a different node")
	}
	if _, err := r.staging.Founder(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return saved, err
	}
	if err := r.staging.samples.Verify(ctx); err != nil {
		return saved, withoutRemedy(err)
	}
	return r.staging.Load()
}

// isFounder reports whether d holds the founder key of the backup's network.
func (r *restore) isFounder(d *Dir) bool {
	key, err := d.Founder()
	return err == nil && key.Key() == r.genesis.Founder
}

// revokeTokens revokes the tokens that the backup, or the state that it replaces, lists as usable.
func (r *restore) revokeTokens(saved, newer []records.SignedNomination) error {
	table := records.NewNominationTable(records.NominationConfig{
		Identity: r.identity, Genesis: r.genesis,
		Member: func(pki.ID) (pki.Chain, bool) { return pki.Chain{}, false }, // ignores other issuers
	}, r.now, saved, nil)
	if !r.sameNode {
		newer = nil
	}
	revoked, err := table.RevokeOutstanding(r.now, newer)
	if err != nil {
		return err
	}
	for _, n := range revoked {
		if r.now.Unix() < n.NotAfter {
			r.RevokedTokens = append(r.RevokedTokens, n.TokenID().String())
		}
	}
	changed, dropped, _ := table.Changes()
	return r.staging.Save(gossip.Save{Nominations: changed, DropNominations: dropped})
}

// mergeAdmissions adds the members that the same node has seen since the backup.
func (r *restore) mergeAdmissions() error {
	if !r.sameNode || !r.target.hasAdmissionsOf(r.genesis) { // a damaged state.db does not show the target's network
		return nil
	}
	newer, _ := r.target.Admissions(r.genesis)
	saved, _ := r.staging.Admissions(r.genesis)
	merged := records.AdmissionLog{Records: slices.Concat(saved.Records, newer.Records), Since: max(saved.Since, newer.Since)}
	if saved.Rewrite && newer.Rewrite { // neither is complete
		merged.Since = r.now.UnixMilli()
	}
	r.addStaged(AdmissionsFile)
	return r.staging.saveAdmissions(records.NewAdmissionTable(merged).All())
}

func (r *restore) addStaged(name string) {
	if !slices.Contains(r.staged, name) {
		r.staged = append(r.staged, name)
	}
}

func (r *restore) unstage(name string) {
	r.staged = slices.DeleteFunc(r.staged, func(staged string) bool { return staged == name })
}

// compareConfig keeps the configuration of the same node, because the backup's may allow members that were removed since.
// It also leaves an identical one alone, since that may be a link or a mount.
func (r *restore) compareConfig() {
	current, err := r.target.readSmallFile(ConfigFile)
	if errors.Is(err, errUntrustedLink) || errors.Is(err, errDanglingLink) {
		r.Warnings = append(r.Warnings, err.Error())
	}
	if err != nil {
		return
	}

	r.KeptConfig = r.sameNode && r.opt.ConfigIntact
	switch backup, err := r.staging.readSmallFile(ConfigFile); {
	case err != nil:
	case bytes.Equal(current, backup):
		r.unstage(ConfigFile)
	case r.KeptConfig:
		r.unstage(ConfigFile)
		r.ConfigDiffers = true
	default:
		r.Warnings = append(r.Warnings, "replaced "+ConfigFile+" with the different one from the backup")
	}
}

// compareFounderKey leaves out a founder key that has been removed from the same node.
func (r *restore) compareFounderKey() {
	removed := r.sameNode && !r.target.has(FounderFile) && !r.hasArchivedFounder()
	if removed && r.Has(FounderFile) {
		r.unstage(FounderFile)
		r.FounderOmitted = true
	}
}

// hasArchivedFounder reports whether the target has the backup's founder key under the name that [Dir.Archive] gave it.
// The node has then left its network, but nobody has removed the key.
func (r *restore) hasArchivedFounder() bool {
	key, err := r.staging.readSmallFile(FounderFile)
	if err != nil {
		return false
	}
	defer clear(key)

	names, _ := fs.Glob(r.target.root.FS(), "founder-*.key") // the pattern is valid
	return slices.ContainsFunc(names, func(name string) bool {
		archived, _ := r.target.readUpTo(name, maxKeyFile)
		defer clear(archived)
		return bytes.Equal(archived, key)
	})
}
