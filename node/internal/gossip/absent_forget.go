package gossip

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// forget stops listing and dialing a peer that is dead, missing or has left, and reports whether the peer was
// listed or missing. See [Machine.Forget].
func (am *absentMembers) forget(now time.Time, id, sender pki.ID, mode pki.Mode) (bool, error) {
	e, absence := am.view.Get(id), am.table.Absence(id)
	inView := e != nil && e.State != view.Unheard
	expected := len(am.table.Expected(func(other pki.ID) bool { return other == id })) > 0
	unstarted := slices.ContainsFunc(am.unstarted(now), func(r records.Admission) bool { return r.Chain.Subject().ID() == id })
	missing := absence.Silent || expected || unstarted || am.unaccounted(now, id)
	switch {
	case id == am.id:
		return false, fmt.Errorf("%s is running", am.cfg.Name)
	case !inView && !missing, inView && e.State == view.Evicted:
		return false, nil
	case inView && !e.State.Fallen():
		return false, fmt.Errorf("%s is %s there", e.Name, e.State)
	case sender != am.id && mode != pki.Server:
		// A client may not make this node forget a peer, but its request is no error if there is nothing to forget.
		if !missing && !e.Listed() {
			return false, nil
		}
		return false, errors.New("only server-mode members can make other nodes forget a peer")
	}

	am.cache.drop(id)
	am.host.saveCache(now)
	am.table.SetAbsence(id, records.Absence{Since: max(now.UnixMilli(), absence.Since+1)})
	am.table.Expect(id, records.Admission{})
	am.saveAdmissions(now, true)

	formerState := "missing"
	unlisted := false
	if inView {
		unlisted = am.view.Unlist(e)
	}
	if unlisted {
		formerState = e.State.String()
	} else if !missing {
		return false, nil
	}

	am.emit(KindForgotten, Info, id, "removed with g2g forget (was %s) at the request of %s", formerState, sender.Short())
	return true, nil
}

// unaccounted reports whether the view is not whole, and a permanent server is known but has not left or been forgotten.
// A retirement waits for such a server, so it must be possible to forget it.
func (am *absentMembers) unaccounted(now time.Time, id pki.ID) bool {
	if am.host.Whole(now) || am.table.Absence(id).Left() {
		return false
	}
	return slices.ContainsFunc(am.table.All().Records, func(r records.Admission) bool {
		return r.Chain.Subject().ID() == id && r.Chain.Mode() == pki.Server && !r.Standing()
	})
}
