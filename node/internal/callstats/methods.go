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
	named  map[string]*[Codes]uint64
	other  [Codes]uint64
	series int // in named
}

// Add counts a call that has ended. The call can give its method a name only if a backend has answered it other than
// with UNIMPLEMENTED, so that a caller cannot use up the limits with methods that do not exist.
func (m *Methods) Add(quota *Quota, method string, code codes.Code, answered bool) {
	code = Known(code)
	counts := m.named[method]
	if counts != nil && counts[code] > 0 {
		counts[code]++
		return
	}
	exists := answered && code != codes.Unimplemented
	earnsName := counts == nil && exists && len(m.named) < MaxMethods && isPlain(method)
	hasName := counts != nil || earnsName
	if !hasName || quota.used == MaxSeries {
		m.other[code]++
		return
	}
	if m.named == nil {
		m.named = map[string]*[Codes]uint64{}
	}
	if earnsName {
		counts = new([Codes]uint64)
		m.named[strings.Clone(method)] = counts
	}
	counts[code] = 1
	m.series++
	quota.used++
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
	for method, counts := range m.named {
		add(method, counts)
	}
	add(Other, &m.other)
	slices.SortFunc(all, byMethodAndCode)
	return all
}
