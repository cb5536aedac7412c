package inflight

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
)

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
