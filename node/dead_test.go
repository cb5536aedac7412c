package node

import (
	"errors"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/view"
)

// The fault: a node dies at night, and in the morning no peer lists it as dead: the alarm has ended by itself.
func TestDeadAreKeptAsLongAsWanted(t *testing.T) {
	testenv.Long(t)
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		keeps, dies := w.joiner(1, f), w.joiner(2, f)
		w.allAlive(10*time.Second, []*actor{f, keeps, dies}, 2)
		cfg := keeps.cfg
		cfg.Dead.Keep = 30 * time.Minute
		keeps.reload(cfg)
		id := dies.ID()
		w.pass(10 * time.Second) // no dial is under way that would carry a goodbye
		dies.kill()
		w.pass(view.Forget + time.Minute)
		contains(t, errors.New(f.notices(gossip.KindForgotten)[0]), "no longer tracked after being dead for 10m")
		w.pass(15 * time.Minute)
		if p := keeps.peer(id); p == nil || p.State != view.Dead || f.peer(id) != nil {
			t.Errorf("after 26 minutes %+v is listed", p)
		}
		dies.start()
		w.allAlive(returnLimit, []*actor{f, keeps, dies}, 2)
		w.pass(10 * time.Second)
		dies.kill()
		w.pass(32 * time.Minute)
		if told := keeps.notices(gossip.KindForgotten); keeps.peer(id) != nil || len(told) != 1 {
			t.Errorf("after 32 minutes it is listed, or the events are %q", told)
		}
		haltAll([]*actor{f, keeps})
	})
}
