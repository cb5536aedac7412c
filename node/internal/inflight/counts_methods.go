package inflight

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

// A SeriesQuota counts the named series of all services of a node.
type SeriesQuota struct{ used int }

// MethodCounts counts the calls of one service since it was added. The zero value is ready for use.
type MethodCounts struct {
	named  map[string]*namedMethod
	other  [StatusCodes]uint64
	series int // in named
}

type namedMethod struct {
	byCode          [StatusCodes]uint64
	severalRequests bool // a call has had more than one
}

// Add counts a call that has ended. The call can give its method a name only if a backend has answered it other than
// with UNIMPLEMENTED, so that a caller cannot use up the limits with methods that do not exist.
func (m *MethodCounts) Add(quota *SeriesQuota, method string, code codes.Code, answered bool) {
	code = KnownCode(code)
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
func (m *MethodCounts) NoteSeveralRequests(method string) {
	if named := m.named[method]; named != nil {
		named.severalRequests = true
	}
}

// TakesOneRequest reports whether a backend has answered the method, and none of its calls has sent more than one request.
func (m *MethodCounts) TakesOneRequest(method string) bool {
	named := m.named[method]
	return named != nil && !named.severalRequests
}

// Release clears the counts, and returns their series to the quota.
func (m *MethodCounts) Release(quota *SeriesQuota) {
	quota.used -= m.series
	*m = MethodCounts{}
}

// Counts returns the counts that are not zero, sorted by method and code.
func (m *MethodCounts) Counts() (all []MethodCount) {
	add := func(method string, counts *[StatusCodes]uint64) {
		for code := codes.OK; code <= codes.Unauthenticated; code++ {
			if counts[code] > 0 {
				all = append(all, MethodCount{method, code, counts[code]})
			}
		}
	}
	for method, named := range m.named {
		add(method, &named.byCode)
	}
	add(OtherMethods, &m.other)
	slices.SortFunc(all, byMethodAndCode)
	return all
}
