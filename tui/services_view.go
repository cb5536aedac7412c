package tui

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/health"
)

var serviceHeader = []string{"SERVICE", "TYPE", "STATUS", "PROVIDERS", "CALLS", "CALLS/S", "ERRORS", "THIS NODE"}

// drawServiceList draws the table of services. It drops the last column if it is narrow, or if a protocol
// would be cut.
func drawServiceList(a area, rows []listRow, cursor int) {
	header := serviceHeader
	const protocolColumn = 1
	protocolWidth := listWidths(header, rows, a.w-margin)[protocolColumn]
	cutsProtocol := slices.ContainsFunc(rows, func(r listRow) bool { return width(r.cells[protocolColumn].text) > protocolWidth })
	if a.w < 72 || cutsProtocol {
		header = header[:len(header)-1]
	}
	drawList(a, header, rows, cursor)
}

// serviceRows returns the rows of the services view.
func (s *scene) serviceRows() []listRow {
	if s.snap == nil {
		return nil
	}
	return search(s.snap.rowsOf(s.snap.services), s.ui.search)
}

// rowsOf returns a row for each service, with the cells of serviceHeader.
func (p *snapshot) rowsOf(services []*service) (rows []listRow) {
	for _, svc := range services {
		errors := word{plain, fmt.Sprint(svc.stats.errors)}
		// Highlight errors that are new. Without a previous snapshot, they count as new only if the service is not up.
		if svc.stats.errors > statsOf(p.previousStats, svc.name).errors && (p.sincePrevious > 0 || svc.status().style != good) {
			errors.style = warn
		}
		traffic := []word{{plain, fmt.Sprint(svc.stats.calls)}, {plain, p.callRate(svc)}, errors}
		var roles []string
		for _, p := range svc.providers {
			roles = append(roles, p.roles...)
		}
		usable := fmt.Sprintf("%d of %d", len(svc.names(provider.usable)), len(svc.providers))
		if svc.isWildcard() {
			usable = "-"
		}
		cells := []word{{plain, svc.name}, {plain, svc.protocol}, svc.status(), {plain, usable}}
		rows = append(rows, listRow{svc.name, roles, append(append(cells, traffic...), word{plain, svc.localUse()})})
	}
	return rows
}

// localUse says what this node does with the service.
func (svc *service) localUse() string {
	var uses []string
	if svc.route.GetDrain() {
		uses = append(uses, svc.callsLeft())
	} else if slices.ContainsFunc(svc.providers, func(p provider) bool { return p.peer == nil }) {
		uses = append(uses, "provides")
	}
	if inUse := svc.names(func(p provider) bool { return p.inUse }); len(inUse) > 0 {
		uses = append(uses, "calls "+someOf(inUse, 1))
	} else if len(svc.forwards) > 0 {
		uses = append(uses, "forwards")
	}
	return commaList(uses)
}

// callsLeft counts the calls that a draining route still serves.
func (svc *service) callsLeft() string { return health.Count(svc.stats.serving, "call") + " left" }

// callRate formats the calls per second since the previous snapshot.
func (p *snapshot) callRate(svc *service) string {
	before := statsOf(p.previousStats, svc.name).calls
	if p.sincePrevious <= 0 || before > svc.stats.calls {
		return "-"
	}
	return fmt.Sprintf("%.1f", float64(svc.stats.calls-before)/p.sincePrevious.Seconds())
}

// usageFields returns the overview's lines below the services: the error of the worst one, the relays
// and this node's roles.
func (s *scene) usageFields() (fields []field) {
	if failing := s.snap.failingServices(); len(failing) > 0 {
		fields = append(failing[0].failureFields(s.link), failing[0].errorFields()...)
	}
	return slices.Concat(fields, s.snap.relayFields(), s.snap.ownRoles())
}

// usageHeight returns the height that drawUsage needs at width w, or 0 if it has nothing to show.
func usageHeight(s *scene, w int) int {
	const mostServices = 8
	border := tableBorder(s.framed())
	h := len(wrapFields(s.usageFields(), w-2*border))
	if n := len(s.snap.services); n > 0 {
		h += 1 + min(n, mostServices)
	}
	return h + min(h, 1)*border // an empty panel has no border either
}

// drawUsage draws the overview's panel of services, relays and roles. Its title names those in use.
func drawUsage(a area, s *scene) {
	var titles []string
	n := len(s.snap.services)
	for i, used := range []bool{n > 0, len(s.snap.relays) > 0, s.snap.hasRoles} {
		if used {
			titles = append(titles, []string{"Services", "Relays", "Roles"}[i])
		}
	}
	in := panel(a, s.framed(), strings.Join(titles, " / "), nil)
	fields := s.usageFields()
	if n > 0 {
		// The list has a header, and the rows that fit above the fields. It keeps two rows even if that cuts the fields.
		h := 1 + min(n, max(2, in.h-1-len(wrapFields(fields, in.w))))
		drawServiceList(withCursorColumn(in.at(0, 0, in.w, h)), s.snap.rowsOf(s.snap.worstFirst()), noCursor)
		in = in.at(0, h, in.w, in.h)
	}
	drawFields(in, fields)
}

// drawServices lists the services, with the details of the selected one below.
func drawServices(a area, s *scene) {
	rows := s.serviceRows()
	cursor := rowIndex(rows, s.ui.service)

	// Methods need more space below the list. The selection has no say, or the list would change height as it moves.
	listHeight := a.h * 3 / 5
	if slices.ContainsFunc(s.snap.services, func(svc *service) bool { return len(svc.methods) > 0 }) {
		listHeight = a.h * 2 / 5
	}
	list, rest := listPanels(a, s, "Services (calls through this node)", len(rows), cursor, listHeight)
	drawServiceList(list, rows, cursor)

	if s.snap.GetSelf().GetPartialView() {
		const caveat = "This node sees only part of the network; g2g catalog lists all providers."
		rest.put(1, rest.h-1, warn, fit(caveat, rest.w-1))
		rest = rest.at(0, 0, rest.w, rest.h-1)
	}

	switch {
	case len(rows) > 0:
		i := slices.IndexFunc(s.snap.services, func(svc *service) bool { return svc.name == rows[cursor].id })
		drawService(rest, s, s.snap.services[i])
	case s.ui.search != "":
		list.put(margin, 1, dim, "no services match the filter")
	default:
		list.put(margin, 1, dim, s.link.advice("no services; add one with g2g route add"))
	}
}

// drawService draws the details of a service, followed by the tables of its providers, their errors and its methods.
func drawService(a area, s *scene, svc *service) {
	var hint []word
	if (svc.balancer != nil || svc.routeHasErrors()) && !svc.isWildcard() {
		hint = []word{{dim, "details: g2g why " + svc.name + s.link.onFlag()}}
	}
	in := panel(a, s.framed(), "Providers of "+svc.name, hint)
	recent := svc.recentErrors()
	var tables []stackedTable
	if !svc.isWildcard() {
		tables = append(tables, stackedTable{1 + len(svc.providers), 4, func(a area) { drawProviders(a, s, svc) }})
	}
	if len(recent) > 0 {
		tables = append(tables, stackedTable{1 + len(recent), 2, func(a area) { drawRecentErrors(a, recent) }})
	}
	if len(svc.methods) > 0 {
		tables = append(tables, stackedTable{1 + len(svc.methods), 2, func(a area) { drawMethods(a, svc.methods) }})
	}
	// A failure and its fix matter more than the tables. The other fields do not.
	fieldsArea := in
	if len(svc.failureFields(s.link)) == 0 {
		fieldsArea = in.at(0, 0, in.w, max(2, in.h-minStackHeight(tables)))
	}
	y := drawFields(fieldsArea, slices.Concat(svc.balancerFields(), svc.ruleFields(), svc.failureFields(s.link), s.snap.ownRoles()))
	drawStack(withCursorColumn(in.at(0, y, in.w, in.h)), tables)
}

// drawProviders draws the table of a service's providers.
func drawProviders(a area, s *scene, svc *service) {
	providers := slices.Clone(svc.providers)
	slices.SortStableFunc(providers, func(a, b provider) int {
		return cmp.Or(compareBool(b.hasErrors(), a.hasErrors()), compareLoad(a, b), compareBool(b.inUse, a.inUse),
			compareBool(a.usable(), b.usable()), compareNames(a.name, b.name))
	})

	rows := make([]listRow, len(providers))
	for i, p := range providers {
		rows[i] = providerRow(p)
	}

	header := []string{"PROVIDER", "HEALTH", "CALLS", "RTT", "GROUP", "TAGS"}
	if s.snap.hasRoles {
		header = addRolesColumn(header, rows)
	}

	if svc.balancer != nil {
		// The balancer's figures replace the CALLS column.
		header = slices.Replace(header, 2, 3, "SHARE", "RESPONSE", "FAILED", "ERRORS")
		for i, p := range providers {
			rows[i].cells = slices.Replace(rows[i].cells, 2, 3, p.loadCells(rows[i].cells[2])...)
		}

		// Drop the tags, roles, group and RTT rather than cut the names or the health.
		fullWidths := listWidths(header[:2], rows, a.w-margin)
		for slices.Contains(header, "RTT") && !slices.Equal(listWidths(header, rows, a.w-margin)[:2], fullWidths) {
			header = header[:len(header)-1]
		}
	}
	drawList(a, header, rows, noCursor)
}

// compareLoad orders providers by their balancer's figures: first those with a condition, then the others
// with figures, each by RTT, and last those without figures. An order by share would change with every
// snapshot.
func compareLoad(a, b provider) int {
	if a.load == nil || b.load == nil {
		return compareBool(a.load == nil, b.load == nil)
	}
	return cmp.Or(compareBool(a.load.GetCondition() == "", b.load.GetCondition() == ""), cmp.Compare(a.peer.GetLatencyMs(), b.peer.GetLatencyMs()))
}

// loadCells returns a provider's share, response time, failure rate and error rate. If the balancer has no figures for
// it, callsCell replaces the share, because another balancer may be calling the provider.
func (p provider) loadCells(callsCell word) []word {
	unknown := word{dim, "-"}
	if p.load == nil {
		return []word{callsCell, unknown, unknown, unknown}
	}
	response := latency(cmp.Or(p.load.GetResponseMs(), math.NaN()))
	return []word{{bold, health.Percent(p.load.GetShare())}, {plain, response}, rateCell(p.load.GetFailureRate()), rateCell(p.load.GetErrorRate())}
}

// rateCell formats a fraction of calls that went wrong, and highlights it from 1%.
func rateCell(rate float64) word {
	if rate >= 0.01 {
		return word{warn, health.Percent(rate)}
	}
	return word{plain, health.Percent(rate)}
}

// balancerFields says why calls overflow and, if there is a choice, whose figures the table shows.
func (svc *service) balancerFields() (fields []field) {
	b := svc.balancer
	if b.GetOverflow() > 0 {
		fields = append(fields, textField("overflow", warn, health.Percent(b.GetOverflow())+" of calls go beyond the nearest group, which is "+b.GetOverflowCause()))
	}
	if b.GetOthers() > 0 {
		fields = append(fields, textField("balancer", plain, fmt.Sprintf("%s, pick %s (1 of %d)", b.GetService(), b.GetPick(), b.GetOthers()+1)))
	}
	return fields
}

// providerRow returns a provider's row: its name, health, use by this node, RTT, latency group and tags.
func providerRow(p provider) listRow {
	state := word{good, "● " + p.health}
	calls := word{dim, "-"}
	rttText := "-"

	// These conditions explain a provider's errors, so they say more than "errors" does.
	explained := slices.Contains([]string{"failing", "unreachable", "unhealthy"}, p.load.GetCondition())
	switch {
	case p.health == draining:
		state = word{good, "○ " + draining}
	case !p.available():
		state = word{bold | bad, "✗ " + p.health}
	case p.obstacle != "":
		state = word{warn, "▲ " + p.obstacle}
	case p.hasErrors() && !explained:
		state = word{bold | bad, "✗ errors"}
	case p.throttled:
		state = word{warn, "▲ throttled by " + cmp.Or(health.RelayName(p.peer.GetVia()), "its relay")}
	case p.load.GetCondition() != "":
		state = word{warn, "▲ " + p.load.GetCondition()}
	}

	if p.inUse {
		calls = word{bold, "◀ in use"}
	}
	switch {
	case p.peer == nil:
		rttText = thisNode
	case p.health != "dead":
		rttText = rtt(p.peer)
	}

	group := p.peer.GetGroup()
	if p.peer == nil && p.load != nil {
		group = "local"
	}

	return listRow{roles: p.roles, cells: []word{
		{plain, p.name}, state, calls, {plain, rttText}, {plain, orDash(group)}, {plain, orDash(tagList(p.peer))},
	}}
}

// ruleFields describes this node's route and forwards for a service.
func (svc *service) ruleFields() (fields []field) {
	if svc.route != nil {
		fields = append(fields, svc.routeField())
	}
	for _, f := range svc.forwards {
		text := fmt.Sprintf("from %s to %s, %s", f.GetAddress(), f.GetService(), health.Count(int(f.GetProviders()), "provider"))
		if svc.isWildcard() {
			text = fmt.Sprintf("from %s to %s, which is any TCP service that a request names", f.GetAddress(), f.GetService())
		}
		fields = append(fields, textField("forward", plain, text))
	}
	if len(fields) > 0 || svc.stats != (serviceStats{}) {
		fields = append(fields, textField("calls", plain, fmt.Sprintf("%d in flight, %d denied", svc.stats.running, svc.stats.denied)))
	}
	return fields
}

// routeField describes this node's route for a service.
func (svc *service) routeField() field {
	r := svc.route
	text := "to " + r.GetAddress() + ", "
	switch {
	case r.GetDrain():
		text += draining + ", " + svc.callsLeft()
		// A stopped backend is expected during maintenance, but the user must know of it before undoing the drain.
		if r.GetError() != "" {
			text += ", backend down"
		}
		if !slices.ContainsFunc(svc.providers, provider.available) {
			text += "; this node sees no other available provider"
		}
		return textField("route", plain, text)
	case svc.routeHasErrors() && !health.Down(r):
		return textField("route", bad, text+"errors: most calls fail")
	}
	return textField("route", plain, text+r.GetHealth())
}

// failureFields explains why this node's route or forwards for a service fail, and what to do.
func (svc *service) failureFields(l link) (fields []field) {
	if text := svc.route.GetError(); text != "" && !svc.route.GetDrain() {
		fields = append(fields, textField("error", bad, text), textField("fix", plain, l.advice(health.BackendAdvice(svc.route))))
	}
	if len(svc.checks) > 0 {
		check := svc.checks[0]
		fields = append(fields, textField("error", bad, check.String()), textField("fix", plain, l.advice(check.Advice)))
	} else if svc.stranded() && len(svc.names(provider.available)) > 0 {
		fields = append(fields, textField("error", bad, "the forward's tags, protocol or allow list exclude every other provider"))
	}
	if len(svc.denied) > 0 {
		fix := fmt.Sprintf("if you trust %s, run g2g route allow %s %s", svc.denied[0], svc.name, svc.route.GetDenied()[0])
		fields = append(fields, textField("denied", warn, someOf(svc.denied, 4)+": not in the route's allow list"),
			textField("fix", plain, l.advice(fix)))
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
