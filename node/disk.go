package node

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/store"
)

// ErrNoRoom is returned when an operation needs to write to disk, but the data directory is full or
// read-only. It is also returned if a database cannot grow because the process has reached its
// virtual memory limit.
var ErrNoRoom = store.ErrNoRoom

// saveAgain is the time between two tries of a disk that takes no writes.
const saveAgain = 2 * time.Second

// A diskState is how the last save found the folder's disk. While it takes no writes the node goes on from memory. Should the node end then, the
// next start takes higher own numbers by the clock, and peers tell the rest.
type diskState struct {
	fault atomic.Pointer[error] // nil while it takes writes; any goroutine may read it
	again time.Time             // when it is tried next
}

func (d *diskState) err() error {
	if fault := d.fault.Load(); fault != nil {
		return *fault
	}
	return nil
}

// save brings what the machine wants kept to the disk, and all that it keeps after saves have failed. An error is the node's end.
func (n *Node) save(now time.Time, s gossip.Save) error {
	if err := n.dir.Err(); err != nil {
		return err
	}
	failed := n.disk.err() != nil
	if n.machine == nil || s.IsZero() && !failed || failed && now.Before(n.disk.again) {
		return nil
	}
	n.work.saves.Add(1)
	var err error
	if failed {
		err = n.dir.SaveAll(n.machine.Saved())
	} else {
		err = n.dir.Save(s)
	}
	switch {
	case errors.Is(err, store.ErrNoRoom):
		n.disk.fault.Store(&err)
		n.disk.again = now.Add(saveAgain)
		if !failed {
			advice := "; free up space or make the disk writable"
			if errors.Is(err, store.ErrNoMemory) {
				advice = "" // the error has its own
			}
			n.events.tell(gossip.Notice{Kind: gossip.KindDisk, Severity: gossip.Error, Detail: fmt.Sprintf(
				"%v%s. Until then, this node keeps its state in memory "+
					"and cannot issue tokens, admit nodes or revoke access", err, advice)})
		}
		return nil //nolint:nilerr // the node goes on
	case err == nil && failed:
		n.disk.fault.Store(nil)
		n.events.tell(gossip.Notice{Kind: gossip.KindDisk, Severity: gossip.Info,
			Detail: "the disk is writable again and all state has been saved"})
	}
	return err
}

// durably runs a change that must be on disk before it is said. While the disk takes no writes it is refused with ErrNoRoom. The one that
// finds that out has changed the machine, and is saved later. Only the loop calls it.
func (n *Node) durably(change func() error) error {
	if n.disk.err() != nil {
		n.disk.again = time.Time{} // there may be room by now
		n.turn(nil)
	}
	if err := n.disk.err(); err != nil {
		return err
	}
	if err := change(); err != nil {
		return err
	}
	n.turn(nil)
	return n.disk.err()
}
