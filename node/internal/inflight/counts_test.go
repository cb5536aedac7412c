package inflight

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
)

func TestOnlyAnsweredMethodsWithPlainNamesAreNamed(t *testing.T) {
	var quota SeriesQuota
	var m MethodCounts
	m.Add(&quota, "/a.B/Refused", codes.Unavailable, false)
	m.Add(&quota, "/a.B/Missing", codes.Unimplemented, true)
	for _, name := range []string{"/a.B/\x1b[2J", "/a.B/C\n", "/a.B/\xff", "/a.B/" + strings.Repeat("C", MaxMethodName), OtherMethods} {
		m.Add(&quota, name, codes.OK, true)
	}
	m.Add(&quota, "/a.B/C", codes.NotFound, true)
	m.Add(&quota, "/a.B/C", codes.Unavailable, false) // the method is known by now
	m.Add(&quota, "/a.B/C", 1<<31, true)
	want := []MethodCount{
		{"/a.B/C", codes.Unknown, 1}, {"/a.B/C", codes.NotFound, 1}, {"/a.B/C", codes.Unavailable, 1},
		{OtherMethods, codes.OK, 5}, {OtherMethods, codes.Unimplemented, 1}, {OtherMethods, codes.Unavailable, 1},
	}
	if got := m.Counts(); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// Whatever the methods and codes, every call is counted once, the limits hold, and a service returns its series.
func TestMethodsStayWithinTheirLimits(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var quota SeriesQuota
	services := make([]MethodCounts, 8)
	const calls = 50_000
	for range calls {
		method := "/a.B/" + string(rune('a'+random.IntN(26))) + string(rune('a'+random.IntN(26)))
		services[random.IntN(len(services))].Add(&quota, method, codes.Code(random.Uint32N(20)), true)
	}
	var series, counted uint64
	for i := range services {
		methods := map[string]bool{}
		for _, c := range services[i].Counts() {
			counted += c.Calls
			if c.Method != OtherMethods {
				methods[c.Method] = true
				series++
			}
		}
		if len(methods) != MaxMethods {
			t.Errorf("service %d has %d methods, want %d", i, len(methods), MaxMethods)
		}
		services[i].Release(&quota)
	}
	if series != MaxSeries || counted != calls || quota.used != 0 {
		t.Errorf("got %d series with %d calls, and %d after releasing them; want %d, %d and 0", series, counted, quota.used, MaxSeries, calls)
	}
}

func TestRecentErrors(t *testing.T) {
	start := time.Unix(1_000_000, 0)
	var r RecentCalls
	add := func(after time.Duration, n int, method string, code codes.Code) {
		for range n {
			r.Add(start.Add(after), method, code)
		}
	}
	add(0, 4, "/a.B/Get", codes.NotFound)
	add(0, 3, "/a.B/Get", codes.OK)
	add(0, 4, "/a.B/Watch", codes.Canceled)
	add(10*time.Second, 1, "/a.B/Get", codes.NotFound)
	add(10*time.Second, 1, "/a.B/\x1b", codes.Internal)
	add(10*time.Second, 1, "", codes.Aborted)
	if s := r.Summary(start.Add(10 * time.Second)); s.ErrorRate() != 0.5 || s.MostlyErrors() {
		t.Errorf("got %+v, want exactly half errors, which is not most", s)
	}
	add(29*time.Second, 2, "/a.B/Put", codes.Internal)
	s := r.Summary(start.Add(29 * time.Second))
	want := []MethodCount{{"/a.B/Get", codes.NotFound, 5}, {"/a.B/Put", codes.Internal, 2}, {"", codes.Aborted, 1}}
	if !s.MostlyErrors() || !slices.Equal(s.Commonest, want) {
		t.Errorf("got %+v, want mostly errors, with %v", s, want)
	}
	if s := r.Summary(start.Add(30 * time.Second)); s.Calls != 5 || s.Errors != 5 || s.MostlyErrors() {
		t.Errorf("got %+v, want the five latest errors, which are too few for a verdict", s)
	}
}

// Calls to methods that do not exist cannot hide an error of one that does.
func TestUnknownMethodsLeaveSpaceForOtherErrors(t *testing.T) {
	now := time.Unix(1_000_000, 0)
	var r RecentCalls
	for i := range 100 {
		r.Add(now, "/a.B/"+strings.Repeat("x", i+1), codes.Unimplemented)
	}
	r.Add(now, "/a.B/Get", codes.Internal)
	r.Add(now, "/a.B/Get", codes.Internal)
	if got := r.Summary(now).Commonest; got[1] != (MethodCount{"/a.B/Get", codes.Internal, 2}) {
		t.Errorf("got %v, want the real method in second place", got)
	}
}
