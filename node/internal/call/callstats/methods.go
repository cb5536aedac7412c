package callstats

import (
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
)

// Limits on what is counted by name. A series is one method of one service with one status code.
const (
	MaxMethods = 128  // of one service
	MaxSeries  = 4096 // of one node
)

// A Quota counts the named series of all services of a node.
type Quota struct{ used int }

// Methods counts the calls of one service since it was added. The zero value is ready for use.
type Methods struct {
	named  map[string]*namedMethod
	other  [Codes]uint64
	series int // in named
}

type namedMethod struct {
	byCode          [Codes]uint64
	severalRequests bool // a call has had more than one
}

// Add counts a call that has ended. The call can give its method a name only if a backend has answered it other than
// with UNIMPLEMENTED, so that a caller cannot use up the limits with methods that do not exist.
func (m *Methods) Add(quota *Quota, method string, code codes.Code, answered bool) {
	code = Known(code)
	named := m.named[method]
	if named != nil && named.byCode[code] > 0 {
		named.byCode[code]++
		return
	}
	exists := answered && code != codes.Unimplemented
	earnsName := named == nil && exists && len(m.named) < MaxMethods && isPlain(method)
	hasName := named != nil || earnsName
	if !hasName || quota.used == MaxSeries {
		m.other[code]++
		return
	}
	if m.named == nil {
		m.named = map[string]*namedMethod{}
	}
	if earnsName {
		named = new(namedMethod)
		m.named[strings.Clone(method)] = named
	}
	named.byCode[code] = 1
	m.series++
	quota.used++
}

// NoteSeveralRequests records that a call which Add has counted sent more than one request.
func (m *Methods) NoteSeveralRequests(method string) {
	if named := m.named[method]; named != nil {
		named.severalRequests = true
	}
}

// TakesOneRequest reports whether a backend has answered the method, and none of its calls has sent more than one request.
func (m *Methods) TakesOneRequest(method string) bool {
	named := m.named[method]
	return named != nil && !named.severalRequests
}

// Release clears the counts, and returns their series to the quota.
func (m *Methods) Release(quota *Quota) {
	quota.used -= m.series
	*m = Methods{}
}

// Counts returns the counts that are not zero, sorted by method and code.
func (m *Methods) Counts() (all []Count) {
	add := func(method string, counts *[Codes]uint64) {
		for code := codes.OK; code <= codes.Unauthenticated; code++ {
			if counts[code] > 0 {
				all = append(all, Count{method, code, counts[code]})
			}
		}
	}
	for method, named := range m.named {
		add(method, &named.byCode)
	}
	add(Other, &m.other)
	slices.SortFunc(all, byMethodAndCode)
	return all
}
