package integration

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A connCutter breaks a dialer's connections after a total number of reads and writes.
type connCutter struct {
	left atomic.Int64 // operations until the cut; negative if disabled
	used atomic.Int64 // operations since the cut was scheduled
}

// off disables the cut.
func (s *connCutter) off() { s.left.Store(-1) }

// at schedules the cut after n more reads and writes.
func (s *connCutter) at(n int) {
	s.left.Store(int64(n))
	s.used.Store(0)
}

// shouldCut counts a read or write, and reports whether it must fail.
func (s *connCutter) shouldCut() bool {
	s.used.Add(1)
	for {
		left := s.left.Load()
		if left <= 0 {
			return left == 0
		}
		if s.left.CompareAndSwap(left, left-1) {
			return false
		}
	}
}

// A cuttable is a connection that a connCutter can break.
type cuttable struct {
	net.Conn
	by *connCutter
}

func (c *cuttable) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.by.shouldCut() {
		_ = c.Close()
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *cuttable) Write(b []byte) (int, error) {
	if c.by.shouldCut() {
		_ = c.Close()
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

// wrap returns a dialer whose connections to host are subject to the cut. An empty host matches all.
func (s *connCutter) wrap(dial transport.Dialer, host string) transport.Dialer {
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err != nil || host != "" && conn.RemoteAddr().(*net.TCPAddr).IP.String() != host {
			return conn, err
		}
		return &cuttable{conn, s}, nil
	}
}

// A connection breaks after each read and write of a registration in turn, between joiner and acceptor or between
// acceptor and nominator. In some cases, nodes then crash and restart. Joining again with the same token works, and its
// single use is counted once.
func TestRegistrationSurvivesACutAtEachStep(t *testing.T) {
	parallel(t)
	testenv.Long(t)
	for _, c := range []struct {
		what          string
		cutAcceptor   bool // the acceptor's connection to the nominator is cut, not the joiner's to the acceptor
		killJoiner    bool // the joiner is killed and restarted before it tries again
		killNominator bool // the nominator is killed and restarted too
	}{
		{what: "joiner"},
		{what: "joiner, killed", killJoiner: true},
		{what: "acceptor to nominator", cutAcceptor: true},
		{what: "joiner and nominator killed", killJoiner: true, killNominator: true},
	} {
		t.Run(c.what, func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				cut := &connCutter{}
				cut.off()
				nominator := nw.startFounder()
				acceptor := nw.newNode(1)
				if c.cutAcceptor {
					acceptor.dial = cut.wrap(acceptor.dial, "10.0.0.1") // the nominator's host
				}
				acceptor.start()
				if _, err := acceptor.Join(context.Background(), nominator.newToken(node.NominateRequest{}), ""); err != nil {
					t.Fatal(err)
				}
				failed, completed := 0, false
				for step := 0; !completed; step++ {
					token := nominator.newToken(node.NominateRequest{Label: fmt.Sprint("step ", step)})
					nw.settle()
					joiner := nw.newNode(10 + step)
					if !c.cutAcceptor {
						joiner.dial = cut.wrap(joiner.dial, "10.0.0.2") // the acceptor's host
					}
					joiner.start()
					cut.at(step)
					_, err := joiner.Join(context.Background(), token, acceptor.Info().Register)
					completed = cut.left.Load() > 0 // the registration ended before the cut, so this is the last step
					cut.off()
					if err != nil {
						failed++
					}
					if (err == nil) != joiner.isMemberOnDisk() {
						t.Errorf("step %d: Join returned %v, but the data directory has member = %t",
							step, err, joiner.isMemberOnDisk())
					}
					if c.killJoiner {
						joiner.kill()
						joiner.start()
					}
					if c.killNominator {
						nominator.kill()
						nominator.start()
						nw.settle()
					}
					if !joiner.Info().Member {
						nw.advance(6 * time.Second) // until the acceptor has reconnected to the nominator
						if _, err := joiner.Join(context.Background(), token, acceptor.Info().Register); err != nil {
							t.Errorf("step %d: joining again: %v", step, err)
						}
					}
					n := nominator.nomination(token.ID())
					if n.Used != 1 || n.Version != 2 || n.Users[0].Joiner != joiner.ID() {
						t.Errorf("step %d: got %d uses and version %d, want 1 use by the joiner and version 2",
							step, n.Used, n.Version)
					}
					nw.waitFor(20*time.Second, "the members and the joiner see each other alive", func() bool {
						return seesAlive(nominator, joiner) && seesAlive(acceptor, joiner) && seesAlive(joiner, nominator, acceptor)
					})
					joiner.stop()
				}
				t.Logf("%d attempts failed", failed)
				stopAll([]*testNode{nominator, acceptor})
			})
		})
	}
}

// At each moment of a registration, the operator cancels it or the acceptor is killed. Joining again with the same
// token works, at the same acceptor or another one, and the use is counted once.
func TestRegistrationSurvivesAnAbortAtAnyTime(t *testing.T) {
	parallel(t)
	testenv.Long(t)
	for _, killAcceptor := range []bool{false, true} {
		t.Run(fmt.Sprintf("acceptor killed %t", killAcceptor), func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				nominator := nw.startFounder()
				acceptor := nw.joinServer(1, nominator)
				failed := 0
				for moment := time.Duration(0); moment < 80*time.Millisecond; moment += 4 * time.Millisecond {
					token := nominator.newToken(node.NominateRequest{})
					nw.settle()
					joiner := nw.startUnjoined(10 + int(moment/time.Millisecond))
					at := acceptor.Info().Register
					ctx, cancel := context.WithCancel(context.Background())
					done := make(chan error)
					go func() {
						_, err := joiner.Join(ctx, token, at)
						done <- err
					}()
					nw.advance(moment)
					if killAcceptor {
						acceptor.kill()
					} else {
						cancel()
					}
					err := <-done
					cancel()
					if err != nil {
						failed++
					}
					if member := joiner.Info().Member; (err == nil) != member || joiner.isMemberOnDisk() != member {
						t.Errorf("abort after %s: Join returned %v, but the node has member = %t and its data directory %t",
							moment, err, member, joiner.isMemberOnDisk())
					}
					if killAcceptor {
						acceptor.start()
						at = nominator.Info().Register
					}
					if err != nil {
						if _, err := joiner.Join(context.Background(), token, at); err != nil {
							t.Errorf("abort after %s: joining again: %v", moment, err)
						}
					}
					if n := nominator.nomination(token.ID()); n.Used != 1 || n.Version != 2 {
						t.Errorf("abort after %s: got %d uses and version %d, want 1 and 2", moment, n.Used, n.Version)
					}
					nw.waitFor(20*time.Second, "the members and the joiner see each other alive", func() bool {
						return seesAlive(nominator, joiner) && seesAlive(acceptor, joiner) && seesAlive(joiner, nominator, acceptor)
					})
					joiner.stop()
				}
				t.Logf("%d attempts failed", failed)
				stopAll([]*testNode{nominator, acceptor})
			})
		})
	}
}
