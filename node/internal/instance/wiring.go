package instance

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/network"
	"github.com/g2g-net/g2g/node/internal/queries"
	"github.com/g2g-net/g2g/node/internal/replication"
	"github.com/g2g-net/g2g/node/internal/restart"
	"github.com/g2g-net/g2g/node/internal/services"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/pki"
)

// wire builds the subsystems and connects them to each other and to the event loop. A subsystem gets what it needs from
// another as a function. A function of a subsystem that is built later is wrapped in a closure, because the field of that
// subsystem is still nil.
func (n *Instance) wire(identity *pki.Identity, registered *transport.Collector) (err error) {
	settings, opt := n.Settings, n.opt
	n.Loop = n.newLoop(identity.ID())
	n.Self = core.NewSelf(core.SelfConfig{
		Identity: identity, Loop: n.Loop, Life: n.Life, Events: n.Events,
		RecheckAccess: func() { n.Services.Recheck() },
	})

	n.ports = network.NewPorts(network.PortsConfig{Dir: n.Dir, Loop: n.Loop, Log: n.Log, Settings: settings, Listen: opt.Listen, Handover: opt.inherited.Sockets})
	n.Tags = members.NewTags(members.TagsConfig{Dir: n.Dir, Loop: n.Loop, Life: n.Life, Log: n.Log, Settings: settings, Advertise: n.advertise})
	n.Certs = members.NewRotator(members.RotatorConfig{
		Loop: n.Loop, Self: n.Self, Events: n.Events, Log: n.Log, Settings: settings, Random: opt.Random,
	})

	n.Dialer = network.NewDialer(network.DialerConfig{
		Loop: n.Loop, Self: n.Self, Events: n.Events, Log: n.Log, Settings: settings,
		Connect: opt.Dial, Resolve: opt.Resolve, HasRoute: opt.HasRoute, Hosts: opt.Hosts, Advertise: n.advertise, Alerts: opt.alerts,
	})
	n.Heartbeat = replication.NewPublisher(replication.PublisherConfig{
		Dir: n.Dir, Loop: n.Loop, Life: n.Life, Self: n.Self, Events: n.Events, Log: n.Log, Settings: settings,
		Stalled: opt.Stalled,
	})

	n.Queries, err = queries.New(queries.Config{
		Dir: n.Dir, Started: n.started, Loop: n.Loop, Life: n.Life, Self: n.Self, Log: n.Log, Settings: settings,
		Events: n.Events, Tags: n.Tags, Random: opt.Random, NewRand: opt.newRand,
		Examine:    func(ctx context.Context) (lookup.Examination, error) { return n.Inspection.Examine(ctx) },
		NoteMember: func(chain pki.Chain) { n.Services.NoteMember(chain) },
	})
	if err != nil {
		return err
	}

	n.Relays = network.NewRelays(network.RelaysConfig{
		Loop: n.Loop, Life: n.Life, Self: n.Self, Events: n.Events, Settings: settings,
		Dial: n.Dialer.Dial, DialFrom: n.Dialer.TranslateFrom(opt.DialFrom), Relocate: n.Queries.Relocate,
	})

	n.Services = n.newServices(registered)
	n.Restarter = n.newRestarter()
	n.Inspection = n.newInspection()

	n.Evictor = members.NewEvictor(members.EvictorConfig{
		Loop: n.Loop, Life: n.Life, Self: n.Self, Log: n.Log, Listed: n.Services.Listed,
		AskAdmissions: n.Queries.Admissions, AwaitEvictions: n.Queries.AwaitEvictions, ListMembers: n.Queries.List,
	})
	n.Replicator = replication.New(replication.Config{
		Dir: n.Dir, Loop: n.Loop, Life: n.Life, Self: n.Self, Events: n.Events, Log: n.Log, Panics: n.Panics,
		Settings: settings, NewRand: opt.newRand, Items: opt.Items, AddressesOf: n.Queries.AddressesOf,
		EndOf: n.Evictor.EndOf, AuthorizePurge: n.Evictor.AuthorizePurge,
	})

	n.Enroller = members.NewEnroller(members.EnrollerConfig{
		Dir: n.Dir, Loop: n.Loop, Life: n.Life, Self: n.Self, Events: n.Events, Log: n.Log, Settings: settings,
		Random: opt.Random, Dialer: n.Dialer, Renew: opt.Renew, Listen: n.ports.Bind, BecomeMember: n.becomeMember,
		Alerts: opt.alerts, Rotate: n.Certs.NextEpoch, TokenAddresses: func(ctx context.Context) []string {
			return n.Relays.TokenAddresses(ctx, n.Dialer.TokenAddresses())
		},
	})

	if !opt.NoAdmin {
		n.Inspection.Answer = admin.ReadOnly(n.AdminConfig())
	}

	n.Loop.Wire(core.Network{
		Call: n.Self.Call, Follow: n.Self.Follow, Explain: n.Self.Explain, Classify: n.Self.Classify,
		DialSeed: n.Dialer.DialSeed, CheckSender: n.Self.CheckSender,
	}, n.hooks()...)
	return nil
}

// newServices is the part of wire that builds the subsystem of routes, forwards and the application's services.
func (n *Instance) newServices(registered *transport.Collector) *services.Services {
	opt := n.opt
	return services.New(services.Config{
		Loop: n.Loop, Life: n.Life, Self: n.Self, Events: n.Events, Log: n.Log, Settings: n.Settings, Dir: n.Dir.Path(),
		Registered: registered, Allow: opt.Allow, Standalone: opt.Standalone, Patient: opt.Patient, Listen: opt.Listen,
		DialBackend: n.Dialer.DialBackend, ResolveBackend: n.Dialer.ResolveBackend, Listeners: opt.Listeners,
		Advertise: n.advertise, ListsChanged: func() { n.Evictor.ListsChanged() },
		Maintain: n.Queries.Maintain, Widen: n.Queries.Widen, Replace: n.Queries.Replace, Partial: n.Queries.Partial,
		EnableRoutes: n.ports.EnableRoutes, Resolve: n.Queries.ResolveServer, ResolveAmong: n.Queries.ResolveAmong,
		AddressesOf: n.Queries.AddressesOf, Census: n.Queries.Census, Handover: opt.inherited.Sockets,
	})
}

// newLoop is the part of wire that builds the event loop.
func (n *Instance) newLoop(id pki.ID) *core.Loop {
	return core.NewLoop(core.LoopConfig{
		ID: id, Started: n.started, Dir: n.Dir, Life: n.Life, Events: n.Events, Log: n.Log,
		Restarts: func() bool { return n.Restarter.Begun() },
	})
}

// newInspection is the part of wire that builds the inspection subsystem. It needs the queries and the services.
func (n *Instance) newInspection() *queries.Inspection {
	return queries.NewInspection(queries.InspectionConfig{
		Dir: n.Dir, Loop: n.Loop, Life: n.Life, Self: n.Self, Events: n.Events, Panics: n.Panics,
		LocalSnapshot: n.Snapshot, FindingKinds: findingKinds,
		Resolve: n.Queries.ResolveServer, AddressesOf: n.Queries.AddressesOf, NameOf: n.Services.NameOf, RolesCommand: n.Services.RolesCommand,
	})
}

// findingKinds returns the kinds of the findings of the node in p.
func findingKinds(p core.Snapshot) (kinds []string) {
	for _, f := range admin.Findings(p) {
		kinds = append(kinds, f.GetKind())
	}
	return kinds
}

// newRestarter is the part of wire that builds the restarter. It needs the services and the relays.
func (n *Instance) newRestarter() *restart.Restarter {
	return restart.New(restart.Config{
		Program: n.opt.Program, Sockets: n.opt.inherited.Sockets, ID: n.Self.ID(), Dir: n.Dir, Loop: n.Loop, Life: n.Life,
		Calls: n.Services.Calls, Log: n.Log, Settings: n.Settings,
		Queries: &n.Queries.Engine.Served, DeferQueries: n.Queries.Engine.Defer, Commands: &n.commands, DeferCommands: n.deferCommands,
		CatchingUp: n.Self.CatchingUp, Withdraw: n.Services.Withdraw, MovableRelayed: n.Relays.Movable, DrainRelay: n.Relays.Drain,
		SinceRead: func(peer pki.ID) time.Duration { return n.Self.Member().Registry.SinceRead(peer) }, // only a member has peers
	})
}

// hooks lists the subsystems' hooks in the order in which they run.
func (n *Instance) hooks() []core.Hooks {
	return []core.Hooks{
		n.Self.Hooks(),      // first, because the others read the trust data and the query order
		n.Heartbeat.Hooks(), // a process that was paused shows progress before it does anything else
		n.Dialer.Hooks(),
		n.Queries.Hooks(),
		n.Relays.Hooks(),
		n.Certs.Hooks(),
		n.Enroller.Hooks(),
		n.Evictor.Hooks(),
		n.Replicator.Hooks(),
		recordHistory(n.history),
	}
}

// recordHistory returns the hook that samples the peers' figures for the dashboard.
func recordHistory(history *admin.History) core.Hooks {
	var readings []gossip.Reading // reused
	return core.Hooks{After: func(_ time.Time, m *gossip.Machine) {
		if now := time.Now(); history.Due(now) {
			readings = m.Readings(now, readings)
			history.Add(now, readings)
		}
	}}
}
