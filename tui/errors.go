package tui

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// methodStats counts the calls to one method that have ended on one side.
type methodStats struct {
	name, side    string
	calls, errors uint64            // errors excludes cancellations
	byCode        map[string]uint64 // without OK
}

// methodsOf sums the calls of the named service by method and side, over all selectors. Those with the most errors come
// first. The sides stay apart, because a call to the local route counts on both.
func methodsOf(all []*adminpb.ServiceStats, name string) (methods []*methodStats) {
	type key struct{ method, side string }
	byKey := map[key]*methodStats{}
	for _, s := range all {
		if serviceName(s.GetService()) != name {
			continue
		}
		for _, c := range s.GetMethods() {
			k := key{c.GetMethod(), s.GetSide()}
			if byKey[k] == nil {
				byKey[k] = &methodStats{name: k.method, side: k.side, byCode: map[string]uint64{}}
				methods = append(methods, byKey[k])
			}
			byKey[k].add(c.GetCode(), c.GetCalls())
		}
	}
	slices.SortFunc(methods, func(a, b *methodStats) int {
		return cmp.Or(cmp.Compare(b.errors, a.errors), strings.Compare(a.name, b.name), strings.Compare(a.side, b.side))
	})
	return methods
}

func (m *methodStats) add(code string, calls uint64) {
	m.calls += calls
	if code == codes.OK.String() {
		return
	}
	m.byCode[code] += calls
	if code != codes.Canceled.String() {
		m.errors += calls
	}
}

// A recentError is one of a provider's commonest errors.
type recentError struct {
	*adminpb.MethodCalls
	provider provider
}

// recentErrors returns the commonest errors of all providers. Those of providers with mostly errors come first, because
// a provider with a small share has few calls.
func (svc *service) recentErrors() (recent []recentError) {
	for _, p := range svc.providers {
		for _, e := range p.load.GetErrors() {
			recent = append(recent, recentError{e, p})
		}
	}
	slices.SortStableFunc(recent, func(a, b recentError) int {
		return cmp.Or(compareBool(b.provider.hasErrors(), a.provider.hasErrors()), cmp.Compare(b.GetCalls(), a.GetCalls()))
	})
	return recent
}

// hasErrors reports whether most calls to a provider fail, although nothing else is wrong with it.
func (p provider) hasErrors() bool { return p.mostlyErrors && p.usable() }

// routeHasErrors reports whether most calls to this node's route or Go service fail. A draining route refuses them on
// purpose.
func (svc *service) routeHasErrors() bool {
	mostlyErrors := svc.route.GetMostlyErrors() || svc.stats.servesErrors
	return mostlyErrors && !svc.route.GetDrain()
}

// forwardHasErrors reports whether most calls of one of this node's forwards fail.
func (svc *service) forwardHasErrors() bool {
	return slices.ContainsFunc(svc.forwards, (*adminpb.ProxyRule).GetMostlyErrors)
}

// errorProblem says where most calls fail, or returns "".
func (svc *service) errorProblem() string {
	failing := svc.names(provider.hasErrors)
	someWork := len(failing) < len(svc.names(provider.usable))
	switch {
	case len(svc.denied) > 0 && slices.Equal(failing, []string{thisNode}):
		return "" // the denials are the likely cause, and say more
	case len(failing) > 0 && someWork:
		return "most calls fail on " + someOf(failing, 1)
	case len(failing) > 0 || svc.routeHasErrors() || svc.forwardHasErrors():
		return "most calls fail"
	}
	return ""
}

// errorFields names the commonest error of a service whose calls mostly fail, for the overview.
func (svc *service) errorFields() []field {
	if svc.errorProblem() == "" {
		return nil
	}
	const methodWidth = 40
	text := "press 4 for details"
	if recent := svc.recentErrors(); len(recent) > 0 {
		e := recent[0]
		text = e.GetCode() + " from " + e.provider.name
		if e.GetMethod() != "" {
			text += " in " + fitMethod(e.GetMethod(), methodWidth)
		}
	}
	return []field{textField("errors", warn, text)}
}

// drawRecentErrors draws as many of the providers' commonest errors as fit.
func drawRecentErrors(a area, recent []recentError) {
	shown, title := firstRows(a, recent, "RECENT ERRORS")
	if len(shown) == 0 {
		return
	}
	header := []string{title, "PROVIDER", "CALLS", "METHOD"}
	var rows []listRow
	for _, e := range shown {
		rows = append(rows, listRow{cells: []word{{warn, e.GetCode()}, {plain, e.provider.name}, {plain, fmt.Sprint(e.GetCalls())}}})
	}
	methodWidth := lastColumnWidth(a, header, rows)
	for i, e := range shown {
		rows[i].cells = append(rows[i].cells, word{plain, fitMethod(orDash(e.GetMethod()), methodWidth)})
	}
	drawList(a, header, rows, noCursor)
}

// drawMethods draws as many methods as fit. It shows their sides if this node both calls and provides the service.
func drawMethods(a area, methods []*methodStats) {
	shown, title := firstRows(a, methods, "METHOD TOTALS")
	if len(shown) == 0 {
		return
	}
	header := []string{title, "CALLS", "ERRORS", "CODES"}
	bothSides := slices.ContainsFunc(methods, func(m *methodStats) bool { return m.side != methods[0].side })
	if bothSides {
		header = slices.Insert(header, 1, "SIDE")
	}
	var rows []listRow
	for _, m := range shown {
		cells := []word{{plain, fitMethod(m.name, a.w/3)}, {plain, fmt.Sprint(m.calls)}, m.errorsCell()}
		if bothSides {
			cells = slices.Insert(cells, 1, word{plain, m.side})
		}
		rows = append(rows, listRow{cells: cells})
	}
	codesWidth := lastColumnWidth(a, header, rows)
	for i, m := range shown {
		rows[i].cells = append(rows[i].cells, word{plain, m.codeList(codesWidth)})
	}
	drawList(a, header, rows, noCursor)
}

// firstRows returns the items that fit below a header, and the title of the first column, which counts them if some do not.
func firstRows[T any](a area, items []T, title string) ([]T, string) {
	n := max(0, a.h-1)
	if n >= len(items) {
		return items, title
	}
	return items[:n], fmt.Sprintf("%s (%d of %d)", title, n, len(items))
}

// lastColumnWidth returns the width that the other columns leave for the last one. The rows need not have its cell yet.
func lastColumnWidth(a area, header []string, rows []listRow) int {
	last := len(header) - 1
	free := a.w - margin
	for _, w := range listWidths(header[:last], rows, free) {
		free -= w + listGap
	}
	return max(free, width(header[last]))
}

// errorsCell formats a method's errors as a count, by which the table is sorted, and as a share of its calls.
func (m *methodStats) errorsCell() word {
	if m.errors == 0 {
		return word{plain, "0"}
	}
	rate := rateCell(float64(m.errors) / float64(max(1, m.calls)))
	return word{rate.style, fmt.Sprintf("%d (%s)", m.errors, rate.text)}
}

// codeList lists the codes other than OK with their calls, the commonest first. It counts those that do not fit in width w.
func (m *methodStats) codeList(w int) string {
	codes := slices.SortedFunc(maps.Keys(m.byCode), func(a, b string) int {
		return cmp.Or(cmp.Compare(m.byCode[b], m.byCode[a]), strings.Compare(a, b))
	})
	var items []string
	for i, code := range codes {
		item := fmt.Sprint(code, " ", m.byCode[code])
		if i > 0 && width(commaList(items)+", "+item+andMore(len(codes)-i-1)) > w {
			break
		}
		items = append(items, item)
	}
	return fit(commaList(items)+andMore(len(codes)-len(items)), w)
}

// fitMethod truncates a method to width w at its start, because the methods of a service differ only at the end.
func fitMethod(method string, w int) string {
	excess := width(method) - w
	if excess <= 0 {
		return method
	}
	for i, r := range method {
		if excess < 0 { // the ellipsis takes a cell too
			return "…" + method[i:]
		}
		excess -= runeWidth(r)
	}
	return "…"
}
