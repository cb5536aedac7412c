package node

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/core/driver"
	"github.com/g2g-net/g2g/node/internal/core/membership"
	"github.com/g2g-net/g2g/node/internal/query/lookup"
	"github.com/g2g-net/g2g/node/internal/subsystem/certs"
	"github.com/g2g-net/g2g/node/internal/subsystem/dialer"
	"github.com/g2g-net/g2g/node/internal/subsystem/enroll"
	"github.com/g2g-net/g2g/node/internal/subsystem/eviction"
	"github.com/g2g-net/g2g/node/internal/subsystem/heartbeat"
	"github.com/g2g-net/g2g/node/internal/subsystem/inspection"
	"github.com/g2g-net/g2g/node/internal/subsystem/ports"
	"github.com/g2g-net/g2g/node/internal/subsystem/queries"
	"github.com/g2g-net/g2g/node/internal/subsystem/relaying"
	"github.com/g2g-net/g2g/node/internal/subsystem/replication"
	"github.com/g2g-net/g2g/node/internal/subsystem/restart"
	"github.com/g2g-net/g2g/node/internal/subsystem/services"
	"github.com/g2g-net/g2g/node/internal/subsystem/tags"
	"github.com/g2g-net/g2g/node/internal/testaccess"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/pki"
)

// wire builds the subsystems and connects them to each other and to the event loop. A subsystem gets what it needs from
// another as a function. A function of a subsystem that is built later is wrapped in a closure, because the field of that
// subsystem is still nil.
func (n *Node) wire(identity *pki.Identity, registered transport.Services) (err error) {
	settings, opt := n.cfg.Load, n.opt
	n.loop = n.newLoop(identity.ID())
	n.self = membership.New(membership.Config{
		Identity: identity, Loop: n.loop, Life: n.life, Events: n.events,
		RecheckAccess: func() { n.services.Recheck() },
	})

	n.ports = ports.New(ports.Config{Dir: n.dir, Loop: n.loop, Log: n.log, Settings: settings, Listen: opt.Listen, Handover: opt.inherited.Sockets})
	n.tags = tags.New(tags.Config{Dir: n.dir, Loop: n.loop, Life: n.life, Log: n.log, Settings: settings, Advertise: n.advertise})
	n.certs = certs.New(certs.Config{
		Loop: n.loop, Self: n.self, Events: n.events, Log: n.log, Settings: settings, Random: opt.Random,
	})

	n.dialer = dialer.New(dialer.Config{
		Loop: n.loop, Self: n.self, Events: n.events, Log: n.log, Settings: settings,
		Connect: opt.Dial, Resolve: opt.Resolve, HasRoute: opt.hasRoute, Hosts: opt.hosts, Advertise: n.advertise, Alerts: opt.alerts,
	})
	n.heartbeat = heartbeat.New(heartbeat.Config{
		Dir: n.dir, Loop: n.loop, Life: n.life, Self: n.self, Events: n.events, Log: n.log, Settings: settings,
		Stalled: opt.Stalled,
	})

	n.queries, err = queries.New(queries.Config{
		Dir: n.dir, Started: n.started, Loop: n.loop, Life: n.life, Self: n.self, Log: n.log, Settings: settings,
		Events: n.events, Tags: n.tags, Random: opt.Random, NewRand: opt.newRand,
		Examine: func(ctx context.Context) (lookup.Examination, error) { return n.inspection.Examine(ctx) },
	})
	if err != nil {
		return err
	}

	n.relays = relaying.New(relaying.Config{
		Loop: n.loop, Life: n.life, Self: n.self, Events: n.events, Settings: settings,
		Dial: n.dialer.Dial, DialFrom: n.dialer.TranslateFrom(opt.dialFrom), Relocate: n.queries.Relocate,
	})

	n.services = services.New(services.Config{
		Loop: n.loop, Life: n.life, Self: n.self, Events: n.events, Log: n.log, Settings: settings, Dir: n.dir.Path(),
		Registered: registered, Allow: opt.Allow, Standalone: opt.Standalone, Patient: opt.Patient, Listen: opt.Listen, Dial: opt.Dial,
		Advertise: n.advertise, ListsChanged: func() { n.evictor.ListsChanged() },
		Maintain: n.queries.Maintain, Widen: n.queries.Widen, Replace: n.queries.Replace, Partial: n.queries.Partial,
		EnableRoutes: n.ports.EnableRoutes, Resolve: n.queries.ResolveServer, ResolveAmong: n.queries.ResolveAmong,
		AddressesOf: n.queries.AddressesOf, Handover: opt.inherited.Sockets,
	})
	n.restarter = n.newRestarter()
	n.inspection = n.newInspection()

	n.evictor = eviction.New(eviction.Config{
		Loop: n.loop, Life: n.life, Self: n.self, Log: n.log, Listed: n.services.Listed,
		AskAdmissions: n.queries.Admissions, AwaitEvictions: n.queries.AwaitEvictions, ListMembers: n.queries.List,
	})
	n.replicator = replication.New(replication.Config{
		Dir: n.dir, Loop: n.loop, Life: n.life, Self: n.self, Events: n.events, Log: n.log, Panics: n.panics,
		Settings: settings, NewRand: opt.newRand, Items: opt.Items, AddressesOf: n.queries.AddressesOf,
		EndOf: n.evictor.EndOf, AuthorizePurge: n.evictor.AuthorizePurge,
	})

	n.enroller = enroll.New(enroll.Config{
		Dir: n.dir, Loop: n.loop, Life: n.life, Self: n.self, Events: n.events, Log: n.log, Settings: settings,
		Random: opt.Random, Dialer: n.dialer, Renew: opt.Renew, Listen: n.ports.Bind, BecomeMember: n.becomeMember,
		Alerts: opt.alerts, Rotate: n.certs.NextEpoch, TokenAddresses: func(ctx context.Context) []string {
			return n.relays.TokenAddresses(ctx, n.dialer.TokenAddresses())
		},
	})

	n.loop.Wire(driver.Network{
		Call: n.self.Call, Explain: n.self.Explain, Classify: n.self.Classify, DialSeed: n.dialer.DialSeed, CheckSender: n.self.CheckSender,
	}, n.hooks()...)
	return nil
}

// newLoop is the part of wire that builds the event loop.
func (n *Node) newLoop(id pki.ID) *driver.Loop {
	return driver.New(driver.Config{
		ID: id, Started: n.started, Dir: n.dir, Life: n.life, Events: n.events, Log: n.log,
		Restarts: func() bool { return n.restarter.Begun() },
	})
}

// newInspection is the part of wire that builds the inspection subsystem. It needs the queries and the services.
func (n *Node) newInspection() *inspection.Inspection {
	cfg := inspection.Config{
		Dir: n.dir, Loop: n.loop, Life: n.life, Self: n.self, Events: n.events, Panics: n.panics,
		LocalPicture: n.Picture, FindingKinds: findingKinds,
		Resolve: n.queries.ResolveServer, AddressesOf: n.queries.AddressesOf, NameOf: n.services.NameOf, RolesCommand: n.services.RolesCommand,
	}
	if !n.opt.NoAdmin {
		cfg.Answer = admin.ReadOnly(inspectedBackend{adminBackend{n}}, n.events.Ring, n.history)
	}
	return inspection.New(cfg)
}

// findingKinds returns the kinds of the findings of the node in p.
func findingKinds(p Picture) (kinds []string) {
	for _, f := range admin.Findings(p) {
		kinds = append(kinds, f.GetKind())
	}
	return kinds
}

// newRestarter is the part of wire that builds the restarter. It needs the services and the relays.
func (n *Node) newRestarter() *restart.Restarter {
	return restart.New(restart.Config{
		Program: n.opt.program, Sockets: n.opt.inherited.Sockets, ID: n.ID(), Dir: n.dir, Loop: n.loop, Life: n.life,
		Calls: n.services.Calls, Log: n.log, Settings: n.cfg.Load,
		CatchingUp: n.self.CatchingUp, Withdraw: n.services.Withdraw, MovableRelayed: n.relays.Movable, DrainRelay: n.relays.Drain,
		SinceRead: func(peer pki.ID) time.Duration { return n.self.Member().Registry.SinceRead(peer) }, // only a member has peers
	})
}

// parts returns what wire has built, for the tests in node/integration.
func (n *Node) parts() *testaccess.Parts {
	return &testaccess.Parts{
		Admin: adminBackend{n}, Settings: n.cfg.Load, Dir: n.dir, Loop: n.loop, Self: n.self, Events: n.events,
		Dialer: n.dialer, Enroller: n.enroller, Evictor: n.evictor, Inspection: n.inspection, Queries: n.queries, Relays: n.relays,
		Replicator: n.replicator, Services: n.services,
	}
}

// hooks lists the subsystems' hooks in the order in which they run.
func (n *Node) hooks() []driver.Hooks {
	return []driver.Hooks{
		n.self.Hooks(),      // first, because the others read the trust data and the query order
		n.heartbeat.Hooks(), // a process that was paused shows progress before it does anything else
		n.dialer.Hooks(),
		n.queries.Hooks(),
		n.relays.Hooks(),
		n.certs.Hooks(),
		n.enroller.Hooks(),
		n.evictor.Hooks(),
		n.replicator.Hooks(),
		recordHistory(n.history),
	}
}

// recordHistory returns the hook that samples the peers' figures for the dashboard.
func recordHistory(history *admin.History) driver.Hooks {
	var readings []gossip.Reading // reused
	return driver.Hooks{After: func(_ time.Time, m *gossip.Machine) {
		if now := time.Now(); history.Due(now) {
			readings = m.Readings(now, readings)
			history.Add(now, readings)
		}
	}}
}
