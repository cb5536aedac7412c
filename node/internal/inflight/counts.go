package inflight

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
)

// Callers choose the names of methods, so every count has a limit, and only names that are safe to display are kept.
// The counts do not influence how calls are balanced.
//
// The balancer counts only the errors that suggest a broken provider, because wrong requests would otherwise move
// the load. An operator needs all of them.

// OtherMethods stands for the methods that are not counted by name.
const OtherMethods = "other"

// MaxMethodName limits the length of a method's name, in bytes.
const MaxMethodName = 200

// StatusCodes is the number of status codes.
const StatusCodes = int(codes.Unauthenticated) + 1

// A MethodCount is the number of calls to one method that ended with one status code.
type MethodCount struct {
	Method string // as in "/pkg.Service/Method", or OtherMethods; empty for tunnels
	Code   codes.Code
	Calls  uint64
}

func byMethodAndCode(a, b MethodCount) int {
	return cmp.Or(strings.Compare(a.Method, b.Method), cmp.Compare(a.Code, b.Code))
}

// KnownCode returns code, or UNKNOWN if gRPC does not define it. A backend can send any number.
func KnownCode(code codes.Code) codes.Code {
	if code > codes.Unauthenticated {
		return codes.Unknown
	}
	return code
}

// IsError reports whether a call that ended with code has an error. A cancellation is how callers end streams.
func IsError(code codes.Code) bool { return code != codes.OK && code != codes.Canceled }

var methodName = regexp.MustCompile(`^/[\w.-]+/[\w.-]+$`)

// isPlain reports whether a method's name is short, and has only characters that no log, terminal or metric interprets.
func isPlain(method string) bool {
	return len(method) <= MaxMethodName && methodName.MatchString(method)
}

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

const (
	// Recent calls are those of the current period and of the periods before it, so they cover 25 to 30 s.
	periodSeconds = 5
	periods       = 6

	// maxKinds limits the pairs of method and code that one period counts by name. Methods that may not exist get at
	// most half of them, so that they cannot hide the errors of those that do.
	maxKinds = 16

	minCalls     = 10 // for a verdict
	maxCommonest = 3
)

// RecentCalls counts the calls that ended in about the last 30 s, and their errors. The zero value is ready for use.
type RecentCalls struct{ periods [periods]period }

type period struct {
	number int64 // since the Unix epoch
	calls  uint64
	errors []MethodCount
}

func periodOf(now time.Time) int64 { return max(0, now.Unix()/periodSeconds) }

// Add counts a call that has ended. The method is empty for a tunnel.
func (r *RecentCalls) Add(now time.Time, method string, code codes.Code) {
	number := periodOf(now)
	p := &r.periods[number%periods]
	if p.number != number {
		*p = period{number: number, errors: p.errors[:0]}
	}
	p.calls++
	if IsError(code) {
		p.addError(method, KnownCode(code))
	}
}

// addError counts an error under its method if the limits allow that, and otherwise under OtherMethods.
func (p *period) addError(method string, code codes.Code) {
	i := indexOf(p.errors, method, code)
	if i < 0 && method != "" && !p.mayName(method, code) {
		method = OtherMethods
		i = indexOf(p.errors, method, code)
	}
	if i < 0 {
		p.errors = append(p.errors, MethodCount{strings.Clone(method), code, 1})
		return
	}
	p.errors[i].Calls++
}

func (p *period) mayName(method string, code codes.Code) bool {
	limit := maxKinds
	if code == codes.Unimplemented {
		limit /= 2
	}
	return len(p.errors) < limit && isPlain(method)
}

func indexOf(counts []MethodCount, method string, code codes.Code) int {
	return slices.IndexFunc(counts, func(c MethodCount) bool { return c.Code == code && c.Method == method })
}

// A RecentSummary describes recent calls.
type RecentSummary struct {
	Calls, Errors uint64
	Commonest     []MethodCount // up to three errors, commonest first
}

// Summary describes the calls that are recent at now.
func (r *RecentCalls) Summary(now time.Time) (s RecentSummary) {
	var errors []MethodCount
	for _, p := range r.periods {
		if age := periodOf(now) - p.number; age < 0 || age >= periods { // negative if the clock was set back
			continue
		}
		s.Calls += p.calls
		for _, c := range p.errors {
			s.Errors += c.Calls
			if i := indexOf(errors, c.Method, c.Code); i >= 0 {
				errors[i].Calls += c.Calls
			} else {
				errors = append(errors, c)
			}
		}
	}
	slices.SortFunc(errors, func(a, b MethodCount) int { return cmp.Or(cmp.Compare(b.Calls, a.Calls), byMethodAndCode(a, b)) })
	s.Commonest = errors[:min(len(errors), maxCommonest)]
	return s
}

// ErrorRate returns the fraction of the calls that had an error, or 0 if there were none.
func (s RecentSummary) ErrorRate() float64 { return float64(s.Errors) / float64(max(1, s.Calls)) }

// MostlyErrors reports whether over half of the calls had an error, and they were enough for that to matter.
func (s RecentSummary) MostlyErrors() bool { return s.Calls >= minCalls && 2*s.Errors > s.Calls }
