package tui

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// A service is a gRPC or TCP service that a member provides, or that this node forwards to.
type service struct {
	name, protocol string
	providers      []provider
	available      int
	stranded       bool         // one of this node's forwards can use none of the providers
	failure        health.Cause // of one of this node's forwards; empty if none is failing
	stats          serviceStats
}

type provider struct {
	peer   *adminpb.Peer // nil for this node
	name   string
	health string
	roles  []string
}

// throttled reports whether the provider is available, but behind a relay that is at its rate limit.
func (p provider) throttled() bool {
	return health.Available(p.health) && p.peer.GetVia().GetThrottled()
}

// serviceStats counts the calls that this node has forwarded or served.
type serviceStats struct {
	calls, errors, denied, running uint64
}

// servicesOf returns the services in a snapshot, sorted by name.
func servicesOf(s *adminpb.Snapshot) []*service {
	byName := map[string]*service{}
	get := func(selector, protocol string) *service {
		name := serviceName(selector)
		if byName[name] == nil {
			byName[name] = &service{name: name, protocol: protocol}
		}
		return byName[name]
	}
	add := func(o *adminpb.Offer, p provider) {
		svc := get(o.GetService(), o.GetProtocol())
		svc.providers = append(svc.providers, p)
		if health.Available(p.health) {
			svc.available++
		}
	}
	self := s.GetSelf()
	for _, o := range health.OwnOffers(self) {
		add(o, provider{name: self.GetName(), health: o.GetHealth(), roles: self.GetRoles()})
	}
	for _, p := range s.GetPeers() {
		if gone(p) {
			continue
		}
		for _, o := range health.Offers(p) {
			add(o, provider{p, name(p), health.OfProvider(p.GetState(), p.GetUnreachable(), o), p.GetRoles()})
		}
	}
	for _, f := range self.GetForwards() {
		svc := get(f.GetService(), f.GetProtocol())
		svc.stranded = svc.stranded || f.GetProviders() == 0
		if checks := f.GetChecks(); len(checks) > 0 {
			svc.failure = health.Cause(checks[0].GetCause())
		}
	}
	for name, svc := range byName {
		svc.stats = statsOf(self.GetServiceStats(), name)
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b *service) int { return strings.Compare(a.name, b.name) })
}

// serviceName removes the tags from a selector such as pkg.Search?zone=eu.
func serviceName(selector string) string {
	name, _, _ := strings.Cut(selector, "?")
	return name
}

func statsOf(all []*adminpb.ServiceStats, name string) (sum serviceStats) {
	for _, s := range all {
		if serviceName(s.GetService()) == name {
			sum.calls, sum.errors = sum.calls+s.GetCalls(), sum.errors+s.GetErrors()
			sum.denied, sum.running = sum.denied+s.GetDenied()+s.GetRefused(), sum.running+uint64(s.GetRunning())
		}
	}
	return sum
}

// unhealthy returns the names of the providers whose backends are failing.
func (svc *service) unhealthy() (names []string) {
	for _, p := range svc.providers {
		if p.health == health.Unhealthy {
			names = append(names, p.name)
		}
	}
	return names
}

func (svc *service) status() word {
	switch {
	case svc.available == 0:
		return word{bold | bad, "✗ down"}
	case svc.failure != "":
		return word{bold | bad, "✗ " + string(svc.failure)}
	case svc.stranded:
		return word{bold | bad, "✗ excluded"}
	case svc.available < len(svc.providers):
		return word{bold | warn, "▲ degraded"}
	case slices.ContainsFunc(svc.providers, provider.throttled):
		return word{bold | warn, "▲ throttled"}
	}
	return word{good, "● up"}
}

// serviceVerdict names a service with an unhealthy backend or no usable provider. It returns nil if there is none.
func serviceVerdict(s *scene) phrase {
	var failing []*service
	for _, svc := range s.snap.services {
		if len(svc.unhealthy()) > 0 || svc.failure != "" || (svc.available == 0 || svc.stranded) && !s.snap.GetSelf().GetPartialView() {
			failing = append(failing, svc)
		}
	}
	if len(failing) == 0 {
		return nil
	}
	svc := slices.MinFunc(failing, func(a, b *service) int { return cmp.Compare(a.available, b.available) })
	st, what := svc.status().s, fit(svc.name, 24)
	others := andMore(len(failing) - 1)
	names := svc.unhealthy()
	if svc.failure != "" && svc.available > 0 {
		return phrase{say(1, word{st, "✗ forward for " + what + ": " + string(svc.failure) + others}), say(0, word{st, "✗ forward down"})}
	}
	if svc.stranded && svc.available > 0 {
		return phrase{say(1, word{st, "✗ forward for " + what + " has no provider" + others}), say(0, word{st, "✗ forward down"})}
	}
	if len(names) == 0 {
		return phrase{say(1, word{st, "✗ " + what + " has no provider" + others}), say(0, word{st, "✗ service down"})}
	}
	where := fit(names[0], 16) + andMore(len(names)-1)
	return phrase{
		say(7, word{st, "▲ " + what + " backend unhealthy on " + where + others}),
		say(1, word{st, "▲ backend unhealthy on " + where}),
		say(0, word{st, "▲ unhealthy backend"}),
	}
}

var serviceHeader = []string{"SERVICE", "TYPE", "STATUS", "PROVIDERS", "CALLS", "CALLS/S", "ERRORS"}

func (s *scene) serviceRows() (rows []listRow) {
	if s.snap == nil {
		return nil
	}
	for _, svc := range s.snap.services {
		errors := word{plain, fmt.Sprint(svc.stats.errors)}
		if svc.stats.errors > 0 {
			errors.s = warn
		}
		traffic := []word{{plain, fmt.Sprint(svc.stats.calls)}, {plain, s.snap.callRate(svc)}, errors}
		if !s.snap.GetSelf().GetHasRules() {
			traffic = slices.Repeat([]word{{dim, "-"}}, len(traffic))
		}
		var roles []string
		for _, p := range svc.providers {
			roles = append(roles, p.roles...)
		}
		rows = append(rows, listRow{svc.name, roles, append([]word{
			{plain, svc.name}, {plain, svc.protocol}, svc.status(), {plain, fmt.Sprintf("%d of %d", svc.available, len(svc.providers))},
		}, traffic...)})
	}
	return search(rows, s.ui.search)
}

// callRate formats the calls per second since the previous snapshot.
func (p *snapshot) callRate(svc *service) string {
	before := statsOf(p.previousStats, svc.name).calls
	if p.sincePrevious <= 0 || before > svc.stats.calls {
		return "-"
	}
	return fmt.Sprintf("%.1f", float64(svc.stats.calls-before)/p.sincePrevious.Seconds())
}

// drawServices lists the services, with the details of the selected one below.
func drawServices(a area, s *scene) {
	rows := s.serviceRows()
	cursor := rowIndex(rows, s.ui.service)
	list, rest := listPanels(a, s, "Services (calls through this node)", len(rows), cursor)
	drawList(list, serviceHeader, rows, cursor)
	caveat := func(text string) {
		rest.put(1, rest.h-1, warn, fit(text, rest.w-1))
		rest = rest.at(0, 0, rest.w, rest.h-1)
	}
	if s.snap.GetSelf().GetPartialView() {
		caveat("This node sees only part of the network; g2g catalog lists all providers.")
	}
	if !s.snap.GetSelf().GetHasRules() {
		caveat("This node is too old to report its own services and calls.")
	}
	switch {
	case len(rows) > 0:
		i := slices.IndexFunc(s.snap.services, func(svc *service) bool { return svc.name == rows[cursor].id })
		drawService(rest, s, s.snap.services[i])
	case s.ui.search != "":
		list.put(margin, 1, dim, "no services match the filter")
	case s.snap.GetSelf().GetHasRules():
		list.put(margin, 1, dim, "no services; add one with g2g route add")
	}
}

func drawService(a area, s *scene, svc *service) {
	in := panel(a, s.framed(), "Providers of "+svc.name, nil)
	y := drawFields(in, localRules(s.snap.GetSelf(), svc))
	providers := slices.Clone(svc.providers)
	slices.SortStableFunc(providers, func(a, b provider) int {
		return cmp.Or(compareBool(health.Available(a.health), health.Available(b.health)), natural(a.name, b.name))
	})
	rows := make([]listRow, len(providers))
	for i, p := range providers {
		rows[i] = providerRow(p)
	}
	header := []string{"PROVIDER", "HEALTH", "RTT", "GROUP", "TAGS"}
	if s.snap.hasRoles {
		header = addRolesColumn(header, rows)
	}
	drawList(withCursorColumn(in.at(0, y, in.w, in.h)), header, rows, noCursor)
}

func providerRow(p provider) listRow {
	state := word{bold | bad, "✗ " + p.health}
	if p.throttled() {
		state = word{warn, "▲ throttled by " + health.RelayName(p.peer.GetVia())}
	} else if health.Available(p.health) {
		state = word{good, "● " + p.health}
	}
	trip := "-"
	switch {
	case p.peer == nil:
		trip = "this node"
	case p.health != "dead":
		trip = rtt(p.peer)
	}
	return listRow{roles: p.roles, cells: []word{
		{plain, p.name}, state, {plain, trip}, {plain, orDash(p.peer.GetGroup())}, {plain, orDash(tagList(p.peer))},
	}}
}

// localRules describes this node's routes and forwards for a service.
func localRules(self *adminpb.Self, svc *service) (fields []field) {
	for _, r := range self.GetRoutes() {
		if r.GetService() != svc.name {
			continue
		}
		fields = append(fields, field{"route", []word{{plain, "to " + r.GetAddress() + ", " + r.GetHealth()}}})
		if r.GetError() != "" {
			fields = append(fields, field{"", []word{{bad, r.GetError()}}})
		}
	}
	for _, f := range self.GetForwards() {
		if serviceName(f.GetService()) == svc.name {
			text := fmt.Sprintf("from %s to %s, %s", f.GetAddress(), f.GetService(), count(int(f.GetProviders()), "provider"))
			fields = append(fields, field{"forward", []word{{plain, text}}})
			if checks := health.ChecksOf(self.GetId(), f); len(checks) > 0 {
				fields = append(fields, field{"error", []word{{bad, checks[0].String()}}}, field{"fix", []word{{plain, checks[0].Advice}}})
			} else if f.GetProviders() == 0 && svc.available > 0 {
				fields = append(fields, field{"", []word{{bad, "its tags, protocol or allow list exclude every other member that provides it"}}})
			}
		}
	}
	if len(fields) > 0 || svc.stats != (serviceStats{}) {
		fields = append(fields, field{"calls", []word{{plain, fmt.Sprintf("%d in flight, %d denied", svc.stats.running, svc.stats.denied)}}})
	}
	return fields
}

// compareBool orders false before true.
func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}
