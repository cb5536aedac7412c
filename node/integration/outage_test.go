package integration

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// The link of either end is down for 30 s. Sessions survive although their only provider is declared dead, even with
// dead.keep = 0. New calls succeed 4 s after the outage, without waiting for TCP's backoff on the old connection.
func TestSessionsOutlastAnOutage(t *testing.T) {
	parallel(t)
	for _, end := range []string{"provider", "caller"} {
		withAndWithoutResume(t, end, func(t *testing.T, version func(*testNode)) {
			runOutage(t, func(n *outageNetwork) {
				sessions := n.openAll()
				attempts := n.attempts()
				n.expectSuccess("before the outage", attempts, time.Second)
				n.cut(30*time.Second, map[string]*testNode{"provider": n.provider, "caller": n.caller}[end])
				n.advance(34 * time.Second)
				n.expectSuccess("after the outage", attempts, 2*time.Second)
				n.expectWorking(sessions)
			}, version, func(tn *testNode) { tn.cfg.Dead.Keep = 0 })
		})
	}
}

// An idle session survives an outage of 30 s that begins at the worst time, just before the session's keepalive ping. With
// TCP's backoff, that ping gets through more than 70 s after the last byte.
func TestIdleSessionOutlastsAnOutage(t *testing.T) {
	testenv.Long(t)
	withAndWithoutResume(t, "forward", func(t *testing.T, version func(*testNode)) {
		runOutage(t, func(n *outageNetwork) {
			s := n.open("forward", n.tunnels(n.caller)["forward"], never) // it sends only its first byte
			n.advance(patience.Ping - time.Second)
			n.cut(30*time.Second, n.provider)
			n.advance(80 * time.Second)
			n.expectWorking([]*session{s})
		}, version)
	})
}

// While the only provider is dead, a new call waits for it for up to patience.Hold, and fails as unavailable before its
// own deadline. A call through a gRPC forward fails at once. After patience.Limit (70 s), the sessions have ended at both
// ends, and new calls no longer wait.
func TestWorkOnAVanishedHostEnds(t *testing.T) {
	testenv.Medium(t)
	withAndWithoutResume(t, "provider", checkWorkOnAVanishedHost)
}

func checkWorkOnAVanishedHost(t *testing.T, version func(*testNode)) {
	runOutage(t, func(n *outageNetwork) {
		sessions := n.openAll()
		attempts := n.attempts()
		n.expectSuccess("before the outage", attempts, time.Second)
		began := time.Now()
		n.cut(never, n.provider)
		n.awaitDead(n.provider)
		n.advance(time.Second)
		expectFailure := func(within time.Duration) {
			atOnce(attempts, within, func(name string, took time.Duration, err error) {
				want := min(within, patience.Hold)
				if name == "gRPC forward" {
					want = 100 * time.Millisecond
				}
				// The client of a TCP forward sees only a broken connection, so any error is acceptable there.
				wantedError := status.Code(err) == codes.Unavailable || errors.Is(err, node.ErrUnreachable) || (name == "forward" && err != nil)
				if !wantedError || took > want || took < want-time.Second {
					n.t.Errorf("%s with a deadline of %s: got %v after %s, want it to be unavailable after %s", name, within, err, took, want)
				}
			})
		}
		expectFailure(3 * time.Second) // shorter than patience.Hold
		expectFailure(time.Minute)     // longer than patience.Hold

		// The sessions end 68 to 75 s after the start of the outage.
		n.expectEnded(sessions, 68*time.Second-time.Since(began), 75*time.Second-time.Since(began))
		if open := n.served.Load(); open != 0 {
			n.t.Errorf("the provider still has %d connections of the vanished caller", open)
		}
		n.advance(2 * time.Second)
		atOnce(attempts, time.Minute, func(name string, took time.Duration, err error) {
			if err == nil || took > providerWaitLimit {
				n.t.Errorf("%s after the limit: got %v after %s, want a quick failure", name, err, took)
			}
		})
	}, version)
}

// providerWaitLimit is the longest that a dial takes to fail if the node does not expect the provider back.
const providerWaitLimit = 3 * time.Second

// Calls that start while the only provider is dead wait for it, and succeed when its link returns 7 s later.
func TestHeldCallsContinueWhenTheProviderReturns(t *testing.T) {
	runOutage(t, func(n *outageNetwork) {
		attempts := n.attempts()
		n.expectSuccess("before the outage", attempts, time.Second)
		delete(attempts, "gRPC forward") // its calls do not wait
		n.cut(13*time.Second, n.provider)
		n.advance(verdictTime)
		n.expectSuccess("7 s before the return", attempts, 9500*time.Millisecond)
	})
}

// A tunnel is requested at the start of an outage of 14 s, before the provider is declared dead. It opens within 18 s, as
// a new TCP connection would. It does not wait for the next retransmission on the old connection, which comes after 27 s.
func TestTunnelRequestedInAnOutageStartsOver(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	for _, end := range []string{"provider", "caller"} {
		t.Run(end, func(t *testing.T) {
			runOutage(t, func(n *outageNetwork) {
				attempts := n.attempts()
				n.expectSuccess("before the outage", attempts, time.Second)
				// Keep only the tunnels.
				maps.DeleteFunc(attempts, func(name string, _ func(time.Duration) error) bool { return n.tunnels(n.caller)[name] == nil })
				n.cut(14*time.Second, map[string]*testNode{"provider": n.provider, "caller": n.caller}[end])
				n.expectSuccess("at the start of the outage", attempts, 18*time.Second)
			})
		})
	}
}

// A TCP forward with wait = true holds a connection for 30 s while its only provider is dead, and then resets it.
func TestWaitingForwardGivesUpAfter30Seconds(t *testing.T) {
	testenv.Long(t)
	runOutage(t, func(n *outageNetwork) {
		n.cut(never, n.provider)
		n.awaitDead(n.provider)
		began := time.Now()
		err := echoOnce(n.tunnels(n.caller)["forward"], time.Minute)
		if took := time.Since(began); err == nil || took < 29*time.Second || took > 31*time.Second {
			n.t.Errorf("got %v after %s, want a reset after 30 s", err, took)
		}
	}, func(tn *testNode) { tn.cfg.Forwards[0].Wait = true })
}

// The caller's host loses an IP address that no connection uses. The caller must keep its connections, because some could
// not be replaced, such as direct ones whose relay is down.
func TestLossOfAnUnusedAddressReplacesNoConnection(t *testing.T) {
	testenv.Long(t)
	var lost atomic.Bool
	twoAddresses := func(tn *testNode) {
		hosts := []netip.Addr{netip.MustParseAddr(hostPart(tn.cfg.Gossip.Listen)), netip.MustParseAddr("192.0.2.1")}
		tn.hosts = func() []netip.Addr {
			if lost.Load() {
				return hosts[:1]
			}
			return hosts
		}
	}
	runOutage(t, func(n *outageNetwork) {
		sessions := n.openAll()
		before := n.caller.parts.Self.Member().Registry.Traffic().Dialled
		lost.Store(true)
		n.advance(10 * time.Second)
		if dials := n.caller.parts.Self.Member().Registry.Traffic().Dialled - before; dials > 0 {
			n.t.Errorf("the caller opened %d connections, want none", dials)
		}
		n.expectWorking(sessions)
	}, twoAddresses)
}

// Without patience, sessions end as soon as their provider is declared dead, and new calls do not wait for it.
func TestImpatientSessionsEndAtTheVerdict(t *testing.T) {
	runOutage(t, func(n *outageNetwork) {
		sessions := n.openAll()
		attempts := n.attempts()
		n.cut(never, n.provider)
		n.expectEnded(sessions, 2*time.Second, verdictTime)
		atOnce(attempts, time.Minute, func(name string, took time.Duration, err error) {
			if err == nil || took > providerWaitLimit {
				n.t.Errorf("%s: got %v after %s, want a quick failure", name, err, took)
			}
		})
	}, impatient)
}

// Sessions that any provider could serve end when their provider is declared dead and another is available. They continue
// if they name the provider, or if the other provider is excluded or silent as well.
func TestSilenceEndsWorkIfThereIsAnAlternative(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	balanced := []string{"forward", "dial of any"}
	t.Run("from the start", func(t *testing.T) {
		runOutage(t, func(n *outageNetwork) {
			sessions := n.openAll(balanced...)
			named := n.openAll("dial by name")
			n.addProvider()
			n.converge()
			n.cut(20*time.Second, n.provider)
			n.awaitDead(n.provider)
			n.expectEnded(sessions, -time.Second, 100*time.Millisecond)
			n.expectWorking(named)
		})
	})
	t.Run("later", func(t *testing.T) {
		runOutage(t, func(n *outageNetwork) {
			sessions := n.openAll(balanced...)
			n.cut(never, n.provider)
			n.advance(10 * time.Second)
			n.addProvider()
			n.expectEnded(sessions, 0, 10*time.Second)
		})
	})
	t.Run("not if the allow list excludes it", func(t *testing.T) {
		runOutage(t, func(n *outageNetwork) {
			n.caller.cfg.Forwards = slices.Clone(n.caller.cfg.Forwards)
			n.caller.cfg.Forwards[0].Allow = node.Allow(n.provider.ID().String())
			n.caller.reload(n.caller.cfg)
			n.addProvider()
			n.converge()
			sessions := n.openAll("forward")
			n.cut(15*time.Second, n.provider)
			n.advance(15 * time.Second)
			n.expectWorking(sessions)
		})
	})
	for _, shared := range []string{"the caller's link", "the link of both providers"} {
		t.Run("not if "+shared+" is down", func(t *testing.T) {
			runOutage(t, func(n *outageNetwork) {
				sessions := n.openAll(balanced...)
				second := n.addProvider()
				n.converge()
				if shared == "the caller's link" {
					n.cut(28*time.Second, n.caller)
				} else {
					n.cut(28*time.Second, n.provider)
					n.cut(26*time.Second, second)
				}
				n.advance(28 * time.Second)
				n.expectWorking(sessions)
			})
		})
	}
}

// A provider that responds but has stopped its heartbeats is stalled, not cut off, so patience does not apply. Its
// sessions end within 10 s of the time at which its link works.
func TestSessionsEndWithAStalledProvider(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	for _, outage := range []time.Duration{0, 10 * time.Second} {
		t.Run(fmt.Sprint("after an outage of ", outage), func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				n := newOutageNetwork(nw, 0)
				stalled := new(atomic.Bool)
				defer n.close()
				n.provider = n.addProvider(func(tn *testNode) { tn.editOptions = func(o *instance.Options) { o.Stalled = stalled.Load } })
				n.caller = n.addCaller()
				n.converge()
				sessions := n.openAll()
				stalled.Store(true)
				n.cut(outage, n.provider)
				n.expectEnded(sessions, outage, outage+10*time.Second)
			})
		})
	}
}

// A caller that is evicted or loses a role ends its own sessions with a silent provider. That provider cannot know of the
// removal, and would otherwise serve the sessions on its return.
// A compromised caller can keep them until the provider returns and learns of the removal.
func TestRemovedCallerEndsItsSessionsWithASilentProvider(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	for name, remove := range map[string]func(*outageNetwork) error{
		"eviction": func(n *outageNetwork) error { return n.founder.Evict(n.t.Context(), n.caller.ID(), "stolen") },
		"role": func(n *outageNetwork) error {
			return n.founder.SetRoles(n.t.Context(), node.Grant{Peer: n.caller.ID()})
		},
	} {
		t.Run(name, func(t *testing.T) {
			runOutage(t, func(n *outageNetwork) {
				testutil.NoError(n.t, n.founder.SetRoles(n.t.Context(), node.Grant{Peer: n.caller.ID(), Roles: roleSet("app")}))
				n.settle()
				sessions := n.openAll()
				n.cut(never, n.provider)
				n.advance(2 * verdictTime)
				n.expectOpen(sessions)
				go func() { _ = remove(n) }() // in the background, because the removal waits for the silent provider
				n.expectEnded(sessions, 0, 3*time.Second)
			})
		})
	}
}

// A NAT forgets the connection that carries the sessions, while gossip keeps working. The sessions continue within 6 s.
func TestSilentCarrierIsReplaced(t *testing.T) {
	runOutage(t, func(n *outageNetwork) {
		var sessions []*session
		n.openedBy(func() { sessions = n.openAll() })()
		n.advance(6 * time.Second)
		if got := n.caller.resumed(); got != uint64(len(sessions)) {
			n.t.Errorf("%d of %d connections have resumed", got, len(sessions))
		}
		n.expectWorking(sessions)
	})
}

// A NAT forgets the connection that carries the sessions, while gossip keeps working. If it cannot be resumed, new calls
// succeed on a new connection after 14 s, and the sessions on the old one end after about 30 s.
func TestSilentConnectionIsReplaced(t *testing.T) {
	testenv.Long(t)
	runOutage(t, func(n *outageNetwork) {
		var sessions []*session
		forget := n.openedBy(func() { sessions = n.openAll() })
		attempts := n.attempts()
		forget()
		began := time.Now()
		n.advance(100 * time.Millisecond) // until the packets in flight have arrived
		// These attempts only put traffic on the silent connection, so their results do not matter.
		atOnce(attempts, time.Second, func(string, time.Duration, error) {})
		n.advance(13 * time.Second)
		n.expectSuccess("after 14 s", attempts, time.Second)
		n.expectEnded(sessions, 28*time.Second-time.Since(began), 33*time.Second-time.Since(began))
	}, unresumable)
}

// The provider is behind a NAT, and the relay that carries a session is down for 20 s. The session survives if that is the
// provider's only relay. If there is a second relay, the session moves there. One that cannot be resumed ends instead, when
// the first relay is declared dead.
func TestSessionsOutlastTheirOnlyRelay(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	for i := range 4 {
		relays, resumable := 1+i%2, i < 2
		t.Run(fmt.Sprint(relays, " relays, resumable ", resumable), func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				n := newOutageNetwork(nw, 0)
				defer n.close()
				var relayNames []string
				for range relays {
					relayNames = append(relayNames, n.add().name)
				}
				n.provider = n.addProvider(behindNAT, func(tn *testNode) { tn.cfg.Relay.Use = relayNames })
				n.caller = n.addCaller(func(tn *testNode) {
					if !resumable {
						unresumable(tn)
					}
				})
				n.waitFor(time.Minute, "the provider has its relays", func() bool { return len(n.provider.parts.Self.MemberRecord().Relays) == relays })
				n.converge()
				sessions := n.openAll("forward")
				relayAddress := n.caller.parts.Self.Member().Registry.Relayed()[n.provider.ID()][0]
				relay := n.nodes[slices.IndexFunc(n.nodes, func(tn *testNode) bool { return tn.Info().Gossip == relayAddress })]
				n.cut(20*time.Second, relay)
				if relays == 2 {
					n.awaitDead(relay)
				}
				switch {
				case relays == 1:
					n.advance(20 * time.Second)
					n.expectWorking(sessions)
				case resumable:
					n.waitFor(5*time.Second, "the session moves", func() bool { return n.caller.resumed() > 0 })
					n.expectWorking(sessions)
				default:
					n.expectEnded(sessions, -time.Second, time.Second)
				}
			})
		})
	}
}

// A provider crashes, and restarts as soon as it is declared dead. That verdict must not end the sessions that the caller
// then opens to the new process.
func TestVerdictSparesARestartedProvider(t *testing.T) {
	testenv.Medium(t)
	runOutage(t, func(n *outageNetwork) {
		id := n.provider.ID()
		for round := range 4 {
			// Silent connections are reviewed about once a second, so each round crashes at another point of that second.
			n.advance(time.Minute + time.Duration(round)*200*time.Millisecond)
			n.provider.kill()
			n.waitFor(time.Minute, "the provider is dead", func() bool { return n.caller.peer(id).State == view.Dead })
			n.provider.start()
			go n.serveEcho(testutil.Must(n.provider.Listen("echo", node.Allow("*"))))
			n.waitFor(time.Minute, "the provider is back in the order", func() bool { return len(n.caller.Serving("echo")) == 1 })
			sessions := n.openAll()
			n.advance(2 * time.Second)
			n.expectOpen(sessions)
		}
	})
}

// After an outage, the path to the provider has an RTT of 2 s, so that a handshake takes longer than several of the usual
// timeouts. The nodes reconnect, calls succeed, and the provider is not reported as unreachable again.
func TestSlowPathRecovers(t *testing.T) {
	testenv.Long(t)
	runOutage(t, func(n *outageNetwork) {
		n.cut(10*time.Second, n.provider)
		n.impair(impairment{queue: time.Second}, never, n.provider)
		n.awaitDead(n.provider)
		n.waitFor(time.Minute, "the provider is back in the order", func() bool { return len(n.caller.Serving("echo")) == 1 })
		attempts := n.attempts()
		delete(attempts, "gRPC forward")
		n.expectSuccess("at an RTT of 2 s", attempts, 15*time.Second)
		before := len(n.caller.eventDetails(gossip.KindUnreached))
		n.advance(time.Minute)
		if events := n.caller.eventDetails(gossip.KindUnreached); len(events) > before {
			n.t.Errorf("the timeouts have not adapted: %q", events[before:])
		}
	})
}

// New connections to the provider are blocked and the gossip connection is lost, but the connection for calls still works.
// Calls keep using it as a last resort. A client whose allow list excludes the provider does not.
func TestUnreachableProviderIsALastResort(t *testing.T) {
	parallel(t)
	for name, patienceMode := range map[string]func(*testNode){"patient": patient, "impatient": impatient} {
		t.Run(name, func(t *testing.T) {
			var blocked atomic.Pointer[string]
			firewall := func(tn *testNode) {
				dial := tn.dial
				tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
					if b := blocked.Load(); b != nil && *b == address {
						return nil, errors.New("no route to host")
					}
					return dial(ctx, address)
				}
			}
			runOutage(t, func(n *outageNetwork) {
				allowed := testutil.Must(n.caller.NewClientAllowing("g2g:///test.Echo", node.Allow(n.provider.ID().String())))
				defer allowed.Close()
				testutil.NoError(n.t, callWithin(allowed, time.Second))
				other := testutil.Must(n.caller.NewClientAllowing("g2g:///test.Echo", node.Allow(n.founder.ID().String())))
				defer other.Close()

				// Block new connections and drop the gossip connection, until the provider leaves the query order.
				blocked.Store(new(n.provider.Info().Gossip))
				n.caller.parts.Self.Member().Pool.Freshen(n.provider.ID())
				n.caller.parts.Self.Member().Pool.Freshen(n.provider.ID())
				n.waitFor(time.Minute, "the provider is unreachable", func() bool {
					_ = testutil.Must(n.caller.parts.Self.Member().Pool.Conn(n.provider.ID(), nil)).Close()
					return len(n.caller.Serving("test.Echo")) == 0
				})
				testutil.NoError(n.t, callWithin(allowed, time.Second))

				// The other client allows only the founder, which does not provide the service.
				leases := n.caller.parts.Self.Member().Pool.Lent()
				if err := callWithin(other, time.Second); !strings.Contains(fmt.Sprint(err), "no available") {
					n.t.Errorf("a client whose list excludes the last resort: got %v, want no provider", err)
				}
				if n.caller.parts.Self.Member().Pool.Lent() > leases {
					n.t.Error("a client whose list excludes the last resort has tried to connect to it")
				}
			}, patienceMode, firewall)
		})
	}
}

// An evicted provider joins again through another member. A dial of its ID is still refused, even once the provider is
// neither in the caller's query order nor a last resort, so that only the handshake reveals its admission chain.
func TestDialChecksTheChainInTheHandshake(t *testing.T) {
	testenv.Long(t)
	runOutage(t, func(n *outageNetwork) {
		evictor := n.provider
		stalled := new(atomic.Bool)
		db := n.joinServer(9, evictor, func(tn *testNode) { tn.editOptions = func(o *instance.Options) { o.Stalled = stalled.Load } })
		n.nodes = append(n.nodes, db)
		n.converge()
		id := db.ID()
		db.stop()
		testutil.NoError(n.t, evictor.Evict(n.t.Context(), id, "stolen"))
		n.advance(5 * time.Second)

		// It joins again with the same identity, this time through the founder.
		db.loseState()
		db.start()
		testutil.NoError(n.t, db.joinVia(n.founder.newToken(node.NominateRequest{}).Reveal(), n.founder))
		go n.serveEcho(testutil.Must(db.Listen("echo", node.Allow("*"))))
		n.converge()
		n.caller.expectDial(id.String()+":echo", node.ErrRefused, "its ID is evicted")

		// Without heartbeats it is declared dead, although it still accepts connections.
		stalled.Store(true)
		n.awaitDead(db)
		n.advance(time.Minute) // until no published order has its chain
		n.caller.expectDial(id.String()+":echo", node.ErrRefused, "its ID is evicted")
	})
}
