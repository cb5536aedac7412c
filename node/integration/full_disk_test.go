package integration

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// injectFullDisk makes writes to the node's data directory fail with cause while full is set.
func (tn *testNode) injectFullDisk(cause error) (full *atomic.Bool, undo func()) {
	full, dir := new(atomic.Bool), tn.dir
	return full, store.InjectFaults(dir, func(at, _ string) error {
		if at == dir && full.Load() {
			return errors.New("file resize error: " + cause.Error()) // like bbolt, which does not wrap the system's error
		}
		return nil
	})
}

// severities returns the severities of the node's events of one kind, each followed by a space.
func (tn *testNode) severities(kind gossip.Kind) (all string) {
	for _, e := range tn.parts.Events.Ring.Since(0, time.Now()) {
		if e.Kind == kind {
			all += string(e.Severity) + " "
		}
	}
	return all
}

// hasNomination reports whether the node knows the token's nomination.
func (tn *testNode) hasNomination(token pki.Token) bool {
	return slices.ContainsFunc(tn.gossipSnapshot().Nominations, func(n records.SignedNomination) bool { return n.TokenID() == token.ID() })
}

// A member's disk fills up, and it stays a member. It refuses, with the cause, every request that must be saved before
// it is acknowledged. When space is available again, it saves what it has learned from its peers, and its tokens work
// again.
func TestMemberSurvivesAFullDisk(t *testing.T) {
	parallel(t)
	testenv.Long(t)
	for _, why := range []error{syscall.ENOSPC, syscall.EDQUOT, syscall.EROFS, syscall.EIO} {
		t.Run(why.Error(), func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				founder := nw.startFounder()
				member := nw.joinServer(1, founder)
				token, unused := member.newToken(node.NominateRequest{}), member.newToken(node.NominateRequest{})
				nw.waitForAlivePeers(10*time.Second, []*testNode{founder, member}, 1)
				full, undo := member.injectFullDisk(why)
				defer undo()
				full.Store(true)
				learned := founder.newToken(node.NominateRequest{})
				expectUnconfirmed(t, founder.forceEvict(pki.ID{2}))
				nw.waitFor(20*time.Second, "the node learns of a nomination and a revocation record", func() bool {
					return member.hasNomination(learned) && member.hasRevocation(pki.ID{2})
				})

				member.expectDurableRequestsFail(unused.ID(), why)
				joiner := nw.startUnjoined(2)
				for _, at := range []string{"", founder.Info().Register} {
					if _, err := joiner.Join(context.Background(), token, at); !errors.Is(err, node.ErrRefused) || !strings.Contains(err.Error(), "the disk of the token's nominator takes no writes") {
						t.Errorf("join at %q: got %v, want ErrRefused because of the nominator's disk", at, err)
					}
				}
				nw.advance(time.Minute)
				nw.waitForAlivePeers(time.Second, []*testNode{founder, member}, 1)

				full.Store(false)
				if _, err := joiner.Join(context.Background(), token, ""); err != nil {
					t.Errorf("joining right after space is available again: %v", err)
				}
				if severities := member.severities(gossip.KindDisk); severities != "error info " ||
					member.status().GetDiskError() != "" {
					t.Errorf("got disk events %q and disk error %q, want an error event, an info event and no disk error",
						severities, member.status().GetDiskError())
				}
				member.stop()
				if !member.hasSavedRevocation(pki.ID{2}, founder.genesis()) {
					t.Error("the revocation record that arrived while the disk was full is not saved")
				}
				member.start()
				if !member.hasNomination(learned) {
					t.Error("the nomination that arrived while the disk was full is lost after a restart")
				}
				stopAll([]*testNode{founder, member, joiner})
			})
		})
	}
}

// expectDurableRequestsFail checks that each request that needs the disk fails with ErrNoRoom and the cause, and leaves
// the nominations unchanged. unused is a valid token of the node, which the check tries to revoke.
func (tn *testNode) expectDurableRequestsFail(unused pki.TokenID, cause error) {
	t, ctx := tn.nw.t, context.Background()
	before := len(tn.gossipSnapshot().Nominations)
	_, _, nominateErr := tn.Nominate(ctx, node.NominateRequest{Life: time.Hour, Uses: 1, Mode: pki.Server})
	_, revokeErr := tn.Revoke(ctx, unused.String())
	_, rotateErr := tn.Rotate(ctx, true)
	for what, err := range map[string]error{
		"nominate": nominateErr, "revoke": revokeErr, "revoke certificates": rotateErr,
		"add a seed address": tn.parts.Dialer.AddSeed(ctx, "mesh.example:7401"), "evict": tn.forceEvict(pki.ID{1}),
	} {
		if !errors.Is(err, node.ErrNoRoom) || !strings.Contains(err.Error(), cause.Error()) {
			t.Errorf("%s: got %v, want ErrNoRoom with the cause %q", what, err, cause)
		}
	}
	if n := len(tn.gossipSnapshot().Nominations); n != before || tn.nomination(unused).RevokedAt != 0 {
		t.Errorf("a refused request changed the nominations: got %d, want %d with the token not revoked", n, before)
	}
	if _, err := tn.Rotate(ctx, false); err != nil {
		t.Errorf("a plain rotation must not need the disk: %v", err)
	}
	if diskErr := tn.status().GetDiskError(); !strings.Contains(diskErr, cause.Error()) {
		t.Errorf("status: got disk error %q, want %q", diskErr, cause)
	}
}

// The request that first hits a full disk is refused. Once space is available, its change is saved and the disk error
// clears, without another request.
func TestRequestFindsTheDiskFull(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		full, undo := founder.injectFullDisk(syscall.ENOSPC)
		defer undo()
		full.Store(true)
		if err := founder.parts.Dialer.AddSeed(context.Background(), "mesh.example:7401"); !errors.Is(err, node.ErrNoRoom) {
			t.Errorf("AddService: got %v, want ErrNoRoom", err)
		}
		full.Store(false)
		nw.waitFor(10*time.Second, "the disk error clears", func() bool { return founder.status().GetDiskError() == "" })
		stopAll([]*testNode{founder})
	})
}

// A node restarts while its disk is full and another program has taken its port. It starts at another port and rejoins
// its peer, although it cannot save anything.
func TestMemberStartsOnAFullDisk(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		member := nw.joinServer(1, founder)
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, member}, 1)
		oldAddress := member.Info().Gossip
		member.stop()
		taken, err := member.host.Listen(oldAddress)
		if err != nil {
			t.Fatal(err)
		}
		full, undo := member.injectFullDisk(syscall.ENOSPC)
		defer undo()
		full.Store(true)
		member.start()
		nw.waitForAlivePeers(rejoinTimeout, []*testNode{founder, member}, 1)
		if member.Info().Gossip == oldAddress {
			t.Error("the node kept its old port, so the test shows nothing")
		}
		stopAll([]*testNode{founder, member})
		_ = taken.Close()
	})
}
