package roster

import "github.com/g2g-net/g2g/pki"

// A Journal holds the members that may be in a handler's list. An addition is recorded before its
// handlers run and a removal after them, so a [Tracker] can repair the list after a crash.
type Journal map[pki.ID]Member

// Begin records a change whose handlers are about to run. Save the journal before running them.
func (j Journal) Begin(c Change) {
	c.Member.State = Alive // after a crash, its actual state is reported again
	if known, ok := j[c.Member.ID]; ok {
		c.Member.Tags = known.Tags // so that a change of them is repeated until it has finished
	}
	j[c.Member.ID] = c.Member
}

// Finish records a change whose handlers have run.
func (j Journal) Finish(c Change) {
	switch c.Kind {
	case Forgotten:
		delete(j, c.Member.ID)
	case Dead, Left, Evicted:
		if c.Reason != Roles { // otherwise, the member is still in the lists of other handlers
			j[c.Member.ID] = c.Member
		}
	case Tags:
		c.Member.State = Alive
		j[c.Member.ID] = c.Member
	case Alive, Late:
	}
}
