package gossip

import (
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/admissions"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// Forget stops listing and dialing a peer that is dead, missing or has left, and reports whether the
// peer was listed or missing. It fails if the peer is alive or late. The peer is listed again if it
// returns.
//
// The request must come from this node or from a server-mode member, because it clears alerts.
func (m *Machine) Forget(now time.Time, id, sender pki.ID, mode pki.Mode) (bool, error) {
	e, absence := m.view.Get(id), m.admissions.Absence(id)
	inView := e != nil && e.State != view.Unheard
	missing := absence.Silent || len(m.admissions.Expected(func(other pki.ID) bool { return other == id })) > 0
	switch {
	case id == m.id:
		return false, fmt.Errorf("%s is running", m.cfg.Name)
	case !inView && !missing, inView && e.State == view.Evicted:
		return false, nil
	case inView && !e.State.Fallen():
		return false, fmt.Errorf("%s is %s there", e.Name, e.State)
	case sender != m.id && mode != pki.Server:
		if !missing && !e.Listed() {
			return false, nil
		}
		return false, errors.New("only server-mode members can make other nodes forget a peer")
	}
	m.cache.drop(id)
	m.saveCache(now)
	m.admissions.SetAbsence(id, admissions.Absence{Since: max(now.UnixMilli(), absence.Since+1)})
	m.admissions.Expect(id, admissions.Record{})
	m.saveAdmissions(now, true)
	was := "missing"
	unlisted := false
	if inView {
		unlisted = m.view.Unlist(e)
	}
	if unlisted {
		was = e.State.String()
	} else if !missing {
		return false, nil
	}
	m.emit(KindForgotten, Info, id, "removed with g2g forget (was %s) at the request of %s", was, sender.Short())
	return true, nil
}
