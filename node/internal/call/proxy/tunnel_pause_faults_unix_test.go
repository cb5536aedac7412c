//go:build unix

package proxy

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/call/inflight"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// A socket that was reset before it is inherited has no remote address to compare with the sources.
func TestClientIsResetDuringARestart(t *testing.T) {
	r := newRestartable(t)
	client, _ := r.openFully()
	inherited := r.stopCaller()
	_ = client.SetLinger(0)
	_ = client.Close()

	r.forward.Sources = "127.0.0.0/8"
	r.startCaller(inherited)
	r.openFully()
}

func TestNextProgramResetsTheSocketOfADeniedCaller(t *testing.T) {
	r := newRestartable(t)
	_, server := r.openFully()
	r.route.Allow = config.Allow(otherMember.String())
	r.startProvider(r.stopProvider())
	wantReset(t, "backend", server)
}

// The list can change between the end of a stream and the parking of its socket.
func TestSocketOfADeniedCallerIsNotParked(t *testing.T) {
	withParking(t, func(p *parking) {
		p.apply(func(db *config.Passage) { db.Allow = config.Allow(otherMember.String()) })
		near, backend := net.Pipe()
		p.routes.paused.park((*p.routes.table.Load())["db"], pki.Member{ID: owner}, newSocket(near))
		if !isClosed(backend) {
			p.Error("the socket is open")
		}
	})
}

func TestWholeConnectionCannotClaimToContinue(t *testing.T) {
	withParking(t, func(p *parking) {
		p.apply(func(db *config.Passage) {
			db.Protocol = config.ProtocolGRPC
			db.Balance = config.BalanceConnection
			db.Drain = true
		})
		_, err := p.connect(owner).request(p.Context(), "db", connectionKey, "true", inflight.Continue, "true")
		if len(p.backends) > 0 {
			p.Errorf("the draining route has connected to its backend, and the caller got %v", err)
		}
	})
}

func TestUnconfirmedAttemptEndsWithThePause(t *testing.T) {
	withParking(t, func(p *parking) {
		p.pauseTunnel()
		_, err := p.connect(owner).resume(p.Context(), "db", testToken)
		testutil.NoError(p.T, err)
		<-time.After(inflight.PauseLimit)
		synctest.Wait()
		if running := p.routes.Status()[0].Running; running != 0 {
			p.Errorf("the route has %d calls after the pause has expired, want none", running)
		}
	})
}
