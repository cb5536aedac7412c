package store

import (
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/g2g-net/g2g/pki"
)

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
