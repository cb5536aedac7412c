package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/pki"
)

// While a restore replaces files, state.db is a marker: an empty database with restoringSchema. No
// version of g2g starts with it, so none can run on a mix of old and new files.
const (
	restoringSchema = math.MaxUint32
	markerFile      = "marker.db"
)

// checkRestoring returns ErrRestoreInterrupted if the open database is a marker.
func (d *Dir) checkRestoring() error {
	return d.view(func(tx *bbolt.Tx) error {
		b, err := get(tx, bucketMeta, keySchema)
		if len(b) == 4 && binary.BigEndian.Uint32(b) == restoringSchema {
			return ErrRestoreInterrupted
		}
		return err
	})
}

// install moves the files from the named staging directory into the target.
func (r *restore) install(staging string) error {
	added, removed := r.plan()
	for _, name := range slices.Concat(added, removed) {
		if path := filepath.Join(r.target.path, name); IsMounted(path) {
			return fmt.Errorf("cannot replace %s because it is mounted as a single file; restore without that mount", path)
		}
	}

	// The marker database takes the place of state.db while the files are replaced, so that no node can start.
	marker := newDir(r.staging.path, r.staging.root)
	defer func() { _ = marker.closeState() }()
	if err := marker.createState(markerFile, restoringSchema, []string{bucketMeta}); err != nil {
		return err
	}
	if err := marker.openState(markerFile); err != nil { // its lock takes over from that of the target
		return err
	}

	if err := r.protectTarget(); err != nil {
		return err
	}

	err := r.keepPrevious(slices.Concat(added, removed))
	if err == nil {
		displace := false
		if runtime.GOOS == "windows" { // Windows cannot replace a mapped file, which also protects a running node
			displace = r.target.staysMapped()
			_, _ = marker.closeState(), r.target.closeState()
		}
		err = r.placeMarker(filepath.Join(staging, markerFile), displace)
	}
	if err != nil {
		if r.Previous != "" { // the originals are still in place
			_ = r.target.root.RemoveAll(filepath.Base(r.Previous))
		}
		return err
	}

	if err := r.replaceFiles(staging, added, removed); err != nil {
		return fmt.Errorf("%w; the node cannot start until a restore has succeeded", err)
	}
	return nil
}

// plan returns the files to install and those to remove, not counting state.db. If the target holds
// the same node, its tags, its record of delivered broadcasts and the files that the backup lacks stay.
func (r *restore) plan() (added, removed []string) {
	hasFounder := r.isFounder(r.target)
	added = slices.DeleteFunc(slices.Clone(r.staged), func(name string) bool {
		switch name {
		case FounderFile:
			return hasFounder
		case TagsFile:
			_, damage := r.target.Tags()
			return r.sameNode && r.target.has(name) && damage == nil
		case HeardFile:
			return r.sameNode && r.target.has(name)
		}
		return false
	})
	var obsolete []string
	if !r.sameNode {
		obsolete = append([]string{SamplesFile}, networkFiles...)
	} else if slices.Contains(added, SamplesFile) {
		obsolete = []string{ColumnsFile} // it describes the samples that are replaced
	}
	if !hasFounder {
		obsolete = append(obsolete, FounderFile)
	}
	return added, slices.DeleteFunc(obsolete, func(name string) bool {
		return slices.Contains(added, name) || !r.target.has(name)
	})
}

// protectTarget closes the directory to other users, unless it seems to have another purpose too.
func (r *restore) protectTarget() error {
	info, err := r.target.root.Stat(".")
	if err != nil || info.Mode().Perm()&(groupBits|otherBits) == 0 {
		return err
	}
	entries, err := fs.ReadDir(r.target.root.FS(), ".")
	if err != nil {
		return err
	}
	// The directory is shared if it holds no node, but does hold files that g2g does not know.
	shared := !r.target.has(IdentityFile) && !r.interrupted && slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		_, known := backupLimits[e.Name()]
		return !known && !isDisposable(e.Name())
	})
	if shared || errors.Join(r.target.root.Chmod(".", 0o700), RestrictAccess(r.target.path)) != nil {
		r.Warnings = append(r.Warnings, fmt.Sprintf("%s keeps its mode %04o, but the restored files are private",
			r.target.path, info.Mode().Perm()))
	}
	return nil
}

// keepPrevious links or copies state.db and the named files into a new subdirectory.
func (r *restore) keepPrevious(names []string) error {
	// After an interrupted restore, state.db is only a marker and not worth keeping.
	if !r.interrupted {
		names = append(names, StateFile)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !r.target.has(name) })
	if len(names) == 0 {
		return nil
	}

	base := "before-restore-" + r.now.UTC().Format("20060102T150405Z")
	dir := base
	for i := 2; r.target.has(dir); i++ {
		dir = fmt.Sprintf("%s-%d", base, i)
	}
	previous, err := r.target.subdirectory(dir)
	if err != nil {
		return err
	}
	defer previous.Close()
	r.Previous = previous.path

	for _, name := range names {
		if err := r.target.linkOrCopy(name, filepath.Join(dir, name)); err != nil {
			return fmt.Errorf("keep the previous %s: %w", name, err)
		}
	}

	return errors.Join(previous.syncDir(dir), r.target.syncDir(dir))
}

// placeMarker makes the marker the target's state.db, unless another process has put its own there.
func (r *restore) placeMarker(marker string, displace bool) error {
	if r.state != nil {
		if current, err := r.target.root.Stat(StateFile); err != nil || !os.SameFile(current, r.state) {
			return ErrBusy
		}
	}
	if displace {
		return r.displaceState(marker)
	}

	err := r.target.moveIntoPlace(marker, StateFile, r.state != nil)
	if errors.Is(err, fs.ErrExist) {
		return ErrBusy
	}
	return err
}

// displaceState moves a damaged state.db to a temporary name, and the marker into its place. Windows can move a file
// that is still mapped. If it cannot delete that file yet, the next Open does.
func (r *restore) displaceState(marker string) error {
	aside := temporaryName(StateFile)
	if err := r.target.rename(StateFile, aside); err != nil {
		return err
	}

	if err := r.target.moveIntoPlace(marker, StateFile, true); err != nil {
		return errors.Join(err, r.target.rename(aside, StateFile))
	}
	_ = r.target.root.Remove(aside)
	return nil
}

// replaceFiles does the work between placing the marker and replacing it with the real state.db.
func (r *restore) replaceFiles(staging string, added, removed []string) error {
	d := r.target
	if err := d.syncDir(markerFile); err != nil {
		return err
	}

	// A repetition of an interrupted restore knows the same node by its identity.key. In any other case, the old key
	// therefore goes first and the backup's comes last, so that a mix of files does not pass for changes to be kept.
	others := slices.DeleteFunc(slices.Clone(added), func(name string) bool { return name == IdentityFile })
	steps := [][]string{others, {IdentityFile}, {StateFile}}
	if r.sameNode {
		steps = [][]string{{IdentityFile}, others, {StateFile}}
	} else if d.has(IdentityFile) {
		removed = slices.Concat([]string{IdentityFile}, removed)
	}

	for _, name := range removed {
		if err := d.step("remove %s", name); err != nil {
			return err
		}
		if err := d.remove(name); err != nil {
			return err
		}
	}

	// state.db comes last, after a sync, because it makes the directory usable again.
	for _, names := range steps {
		for _, name := range names {
			if err := d.moveIntoPlace(filepath.Join(staging, name), name, true); err != nil {
				return err
			}
		}
		if err := d.syncDir(StateFile); err != nil {
			return err
		}
	}
	return nil
}

// restoredFile holds the time of the latest restore, in Unix milliseconds.
const restoredFile = "restored"

// RestoredAt returns the time of the directory's latest restore, or the zero time. The node may have
// delivered any broadcast that was sent until then, even if [Dir.Heard] does not list it.
func (d *Dir) RestoredAt() time.Time { return d.restoredAt }

// readRestoredAt reads the time from the file or, if that is damaged, takes its modification time.
func (d *Dir) readRestoredAt() {
	info, err := d.root.Stat(restoredFile)
	if err != nil {
		return
	}
	d.restoredAt = info.ModTime()
	text, _ := d.readUpTo(restoredFile, 64)
	if line, whole := strings.CutSuffix(string(text), "\n"); whole {
		if ms, err := strconv.ParseInt(strings.TrimSpace(line), 10, 64); err == nil {
			d.restoredAt = time.UnixMilli(ms)
		}
	}
}

// markRestored keeps the node from acting on broadcasts and signed queries that were sent before the
// restore, because the backup does not show which of them it has received.
func (r *restore) markRestored() error {
	now := r.now.UnixMilli()
	marks, _ := r.staging.QueryMarks() // the new mark covers those that are damaged
	if r.sameNode {
		newer, _ := r.target.QueryMarks()
		for id, mark := range newer {
			marks[id] = max(marks[id], mark)
		}
	}
	// The mark of the zero ID applies to all senders, so it replaces every mark that is not later.
	maps.DeleteFunc(marks, func(_ pki.ID, mark int64) bool { return mark <= now })
	marks[pki.ID{}] = now
	r.addStaged(QueriesFile)
	r.addStaged(restoredFile)
	return errors.Join(r.staging.SaveQueryMarks(marks),
		r.staging.writeAtomic(restoredFile, true, contents(fmt.Appendln(nil, now))))
}
