package inflight

import (
	"slices"
	"testing"

	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

func TestRestartAwaitsOnlyEarlierCallsThatCannotPause(t *testing.T) {
	tracker := NewTracker(Config{})
	route, caller := tracker.NewRule(Server, "db", allow.Of(config.Allow("*"))), pki.Member{ID: pki.ID{1}}
	open := func(kind Kind) *Conn { return tracker.Open(kind, func() {}) }
	begin := func(conn *Conn) *Call {
		return testutil.Must(route.Begin(t.Context(), conn, caller, func(*status.Status) {}))
	}

	member, local, lost := open(Member), open(Local), open(Member)
	download, whole, opening, unread := begin(member), begin(member), begin(member), begin(local)
	begin(lost)
	dismissed := 0
	whole.SetDismiss(func() { dismissed++ })

	// None of these counts.
	begin(member).SetPausable(true)
	begin(open(Loopback))
	route.Park(caller, func() {})
	remaining := tracker.WatchUnpausable()
	begin(member)
	begin(open(Member))

	want := func(count int, when string) {
		t.Helper()
		if got := remaining(); got != count {
			t.Errorf("%s: got %d calls, want %d", when, got, count)
		}
	}
	want(5, "at first")
	opening.SetPausable(true)
	want(4, "after a tunnel has become pausable")
	lost.Closed()
	want(3, "after a connection has closed")
	_ = whole.End(nil)
	want(2, "after a call has ended")

	member.Queued(writeQuota + 1)
	_ = download.End(nil)
	local.SetStreams(1)
	_ = unread.End(nil)
	want(2, "while responses are unsent or unread")
	member.Written(writeQuota + 1)
	local.SetStreams(0)
	want(0, "after the responses have left")
	member.Queued(writeQuota + 1)
	want(0, "with the responses of a later call")

	if dismissed != 1 {
		t.Errorf("the whole connection was dismissed %d times, want once", dismissed)
	}
}

// A node that has just restarted lacks the roles of its callers, which is no reason to end their paused tunnels.
func TestPausedTunnelAwaitsRoles(t *testing.T) {
	identity := allow.Member{ID: pki.ID{1}, Roles: testutil.Must(pki.NewRoles("ops"))}
	tracker := NewTracker(Config{Identify: func(pki.ID, pki.Chain) allow.Member { return identity }})
	ended := false
	tracker.NewRule(Server, "db", allow.Of(config.Allow("role:ops"))).Park(pki.Member{ID: identity.ID}, func() { ended = true })

	identity = allow.Member{ID: identity.ID, Unsynchronized: true}
	tracker.Recheck()
	if ended {
		t.Fatal("the tunnel has ended before the roles were known")
	}
	identity.Unsynchronized = false
	tracker.Recheck()
	if !ended {
		t.Error("the tunnel has outlived the role of its caller")
	}
}

// An opening tunnel must not prolong a restart while it has no provider, because every paused session would wait for it.
func TestRestartAwaitsAnOpeningTunnelOnceItHasAProvider(t *testing.T) {
	tracker := NewTracker(Config{})
	forward, provider := tracker.NewRule(Client, "db", allow.Of(config.Allow("*"))), pki.ID{1}
	call := testutil.Must(forward.Begin(t.Context(), tracker.Open(Local, func() {}), pki.Member{}, func(*status.Status) {}))
	want := func(when string, peers ...pki.ID) {
		t.Helper()
		if got := tracker.PausingPeers(Client); !slices.Equal(got, peers) {
			t.Errorf("%s: got the peers %v, want %v", when, got, peers)
		}
	}

	call.SetOpening()
	want("without a provider")
	testutil.NoError(t, call.SetVerifiedPeer(provider, pki.Chain{}))
	want("before the provider has answered", provider)
	call.SetPausable(false)
	want("after a provider that cannot pause has answered")
}
