package node

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/tokens"
	"github.com/g2g-net/g2g/pki"
)

// fills has the disk of a node take no writes while full is set.
func (tn *testNode) fills(why error) (full *atomic.Bool, undo func()) {
	full, folder := new(atomic.Bool), tn.dir
	return full, store.InjectFaults(folder, func(at, _ string) error {
		if at == folder && full.Load() {
			return errors.New("file resize error: " + why.Error()) // as bbolt says it, without the system's error in it
		}
		return nil
	})
}

// severities are those of a node's events of a kind.
func (tn *testNode) severities(kind gossip.Kind) (all string) {
	for _, e := range tn.events.Ring.Since(0, time.Now()) {
		if e.Kind == kind {
			all += string(e.Severity) + " "
		}
	}
	return all
}

func (tn *testNode) knows(token pki.Token) bool {
	return slices.ContainsFunc(tn.gossipSnapshot().Nominations, func(n tokens.Sealed) bool { return n.TokenID() == token.ID() })
}

// The fault: logs fill the disk of a member, then others nominate, join and leave. It stays a member. What it would have to keep before it is
// said it refuses, and says why. When there is room it saves what it learned, and the tokens of before are good again.
func TestMemberLivesOnAFullDisk(t *testing.T) {
	parallel(t)
	testenv.Long(t)
	for _, why := range []error{syscall.ENOSPC, syscall.EDQUOT, syscall.EROFS, syscall.EIO} {
		t.Run(why.Error(), func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				f := nw.startFounder()
				a := nw.joinServer(1, f)
				token, open := a.newToken(gossip.NominateRequest{}), a.newToken(gossip.NominateRequest{})
				nw.waitForAlivePeers(10*time.Second, []*testNode{f, a}, 1)
				full, undo := a.fills(why)
				defer undo()
				full.Store(true)
				learned := f.newToken(gossip.NominateRequest{})
				if err := f.force(pki.ID{2}); err != nil {
					t.Fatal(err)
				}
				nw.waitFor(20*time.Second, "it learns of a nomination and a ruling", func() bool { return a.knows(learned) && a.hasRevocation(pki.ID{2}) })

				a.refusesWhatMustLast(open.ID(), why)
				joiner := nw.startUnjoined(2)
				for _, at := range []string{"", f.Info().Register} {
					if _, err := joiner.Join(context.Background(), token, at); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "the disk of the token's nominator takes no writes") {
						t.Errorf("join at %q: %v", at, err)
					}
				}
				nw.advance(time.Minute)
				nw.waitForAlivePeers(time.Second, []*testNode{f, a}, 1)

				full.Store(false)
				if _, err := joiner.Join(context.Background(), token, ""); err != nil {
					t.Errorf("the token is not good again at once: %v", err)
				}
				if told := a.severities(gossip.KindDisk); told != "error info " || a.status().GetDiskError() != "" {
					t.Errorf("events %q, and it says %q", told, a.status().GetDiskError())
				}
				a.stop()
				if !a.kept(pki.ID{2}, f.genesis()) {
					t.Error("the ruling that it learned on the full disk is not saved")
				}
				a.start()
				if !a.knows(learned) {
					t.Error("what it learned on the full disk is forgotten")
				}
				stopAll([]*testNode{f, a, joiner})
			})
		})
	}
}

func (tn *testNode) refusesWhatMustLast(open pki.TokenID, why error) {
	t, ctx, held := tn.nw.t, context.Background(), len(tn.gossipSnapshot().Nominations)
	_, _, nominate := tn.Nominate(ctx, gossip.NominateRequest{Life: time.Hour, Uses: 1, Mode: pki.Server})
	_, revoke := tn.Revoke(ctx, open.String())
	_, rotate := tn.Rotate(ctx, true)
	for what, err := range map[string]error{"nominate": nominate, "revoke": revoke, "revoke leaves": rotate, "add a service": tn.AddService(ctx, "mesh.example:7401"), "evict": tn.force(pki.ID{1})} {
		if !errors.Is(err, ErrNoRoom) || !strings.Contains(err.Error(), why.Error()) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if n := len(tn.gossipSnapshot().Nominations); n != held || tn.nomination(open).RevokedAt != 0 {
		t.Errorf("it holds %d nominations, and held %d: a refusal changed something", n, held)
	}
	if _, err := tn.Rotate(ctx, false); err != nil {
		t.Errorf("a new leaf needs no disk: %v", err)
	}
	if said := tn.status().GetDiskError(); !strings.Contains(said, why.Error()) {
		t.Errorf("its picture says %q", said)
	}
}

// The request that finds the disk full is refused, too, and what it changed is saved when there is room, without a further request.
func TestRequestFindsTheDiskFull(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		full, undo := f.fills(syscall.ENOSPC)
		defer undo()
		full.Store(true)
		if err := f.AddService(context.Background(), "mesh.example:7401"); !errors.Is(err, ErrNoRoom) {
			t.Error(err)
		}
		full.Store(false)
		nw.waitFor(10*time.Second, "it saves by itself", func() bool { return f.status().GetDiskError() == "" })
		stopAll([]*testNode{f})
	})
}

// The fault: a machine starts again while its disk is full, and another program has the node's port.
func TestMemberStartsOnAFullDisk(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		a := nw.joinServer(1, f)
		nw.waitForAlivePeers(10*time.Second, []*testNode{f, a}, 1)
		at := a.Info().Gossip
		a.stop()
		taken, err := a.host.Listen(at)
		if err != nil {
			t.Fatal(err)
		}
		full, undo := a.fills(syscall.ENOSPC)
		defer undo()
		full.Store(true)
		a.start()
		nw.waitForAlivePeers(rejoinTimeout, []*testNode{f, a}, 1)
		if a.Info().Gossip == at {
			t.Error("the port was not taken")
		}
		stopAll([]*testNode{f, a})
		_ = taken.Close()
	})
}
