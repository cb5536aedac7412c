package serve

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// grant has the founder replace the roles of a member. Without names, it removes all roles.
func (w *world) grant(id pki.ID, names ...string) {
	w.Helper()
	roles, err := pki.NewRoles(names...)
	w.must(err)
	w.must(w.founder.SetRoles(context.Background(), node.Grant{Peer: id, Roles: roles}))
}

// onRole is like on, but the entry allows only the members that hold role.
func onRole(role, program string, events ...string) config.Handler {
	h := on(program, events...)
	h.Allow = config.Allow("role:" + role)
	return h
}

// An entry that names a role sees a peer come and go with that role. Other entries see no change of roles.
func TestMemberEventsFollowRoles(t *testing.T) {
	testenv.Medium(t)
	inWorld(t, func(w *world) {
		var got, others recorder
		web, lb := w.newHost("web").join(pki.Server), w.newHost("lb")
		lb.cfg.On = []config.Handler{onRole("web", "web", "alive", "dead", "left"), on("all", "left")}
		lb.execute = func(_ context.Context, p *program) error {
			runs := map[string]*recorder{"web": &got, "all": &others}[p.run[1]]
			runs.add(p.getenv("G2G_EVENT") + "/" + p.getenv("G2G_EVENT_REASON") + " " + p.getenv("G2G_EVENT_ROLES"))
			return nil
		}
		lb.join(pki.Server)
		id := web.ID()
		// expect checks the runs of the web entry since the previous call, each as "event/reason roles".
		expect := func(want string) {
			t.Helper()
			w.eventually(got.equals(want))
			synctest.Sleep(3 * time.Second)
			w.must(got.equals(want)())
			got.lines = nil
		}
		expect("")
		w.grant(id, "web")
		expect("alive/roles web")
		w.grant(id, "web", "db")
		expect("")
		w.grant(id)
		expect("left/roles db,web")
		w.grant(id, "web")
		expect("alive/roles web")

		// The role is removed while lb is stopped. After the restart, lb must not act on the grant that it had stored.
		lb.stop()
		w.grant(id)
		lb.start()
		expect("left/roles web")
		w.must(others.equals("")())

		w.grant(id, "web")
		expect("alive/roles web")
		web.stop()
		expect("left/ web")
		web.start()
		expect("alive/ web")
		w.must(w.founder.Evict(context.Background(), id, "test"))
		expect("evicted/ web")
	})
}

// A queued broadcast runs only if its sender still holds the role. The sender's roles change while the run for v1
// blocks the queue and v2 waits in it.
func TestQueuedBroadcastNeedsItsRole(t *testing.T) {
	testenv.Medium(t)
	for name, c := range map[string]struct {
		restart bool     // whether the node is stopped during the change
		roles   []string // the sender's new roles
		want    string   // each run, as payload and sender's roles
	}{
		"changed":               {false, []string{"ops", "web"}, "v1 ops; v2 ops,web"},
		"removed":               {false, nil, "v1 ops"},
		"changed while stopped": {true, []string{"ops", "web"}, "v1 ops; v2 ops,web"},
		"removed while stopped": {true, nil, "v1 ops"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				var ran recorder
				h := w.newHost("app")
				h.cfg.On = []config.Handler{onRole("ops", "deploy", "broadcast:deploy")}
				h.execute = func(ctx context.Context, p *program) error {
					ran.add(strings.TrimSpace(p.input) + " " + p.getenv("G2G_EVENT_ROLES"))
					if p.input == "v1\n" {
						return pause(ctx, 8*time.Second)
					}
					return nil
				}
				sender := w.newHost("sender").join(pki.Server)
				w.grant(sender.ID(), "ops")
				h.join(pki.Server)
				for _, version := range []string{"v1", "v2"} {
					w.must(sender.Broadcast(context.Background(), "deploy", []byte(version)))
					w.eventually(ran.equals("v1 ops"))
					time.Sleep(time.Second)
				}
				if c.restart {
					h.stop()
				}
				w.grant(sender.ID(), c.roles...)
				if c.restart {
					h.start()
				}
				time.Sleep(15 * time.Second)
				w.must(ran.equals(c.want)())
			})
		})
	}
}

// A node that cannot reach its only peer waits for grants. A broadcast that arrives meanwhile runs later, even if
// the node stops before that wait is over.
func TestBroadcastBeforeGrantsIsKept(t *testing.T) {
	inWorld(t, func(w *world) {
		var ran recorder
		h := w.newHost("app")
		h.cfg.On = []config.Handler{onRole("ops", "deploy", "broadcast:deploy")}
		h.execute = func(_ context.Context, p *program) error {
			ran.add(strings.TrimSpace(p.input))
			return nil
		}
		h.join(pki.Server)
		w.grant(h.ID(), "ops")
		time.Sleep(5 * time.Second)
		h.stop()
		w.founder.stop()

		// Each of these runs of the node is too short for the wait to end.
		for _, version := range []string{"v1", "v2"} {
			h.start()
			w.must(h.Broadcast(context.Background(), "deploy", []byte(version)))
			time.Sleep(2 * time.Second)
			w.must(ran.equals("")())
			h.stop()
		}
		h.start()
		w.eventually(ran.equals("v1; v2"))
	})
}
