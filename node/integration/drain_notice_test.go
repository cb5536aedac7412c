package integration

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// upload makes a call that a Go client cannot repeat, because it has sent two messages before any refusal can arrive.
func (nw *testNetwork) upload(conn grpc.ClientConnInterface) error {
	stream := nw.chat(conn)
	defer stream.finish()
	_ = stream.SendMsg(text("first"))
	return stream.ping()
}

// While one of two replicas is drained or has lost its route, a device that rarely gossips loses no upload, whether its
// connection was open and idle or is new. It also returns to a replica that accepts calls again.
func TestQuietCallerLosesNoUploadToADrain(t *testing.T) {
	testenv.Long(t)
	for _, relayed := range []bool{false, true} {
		t.Run(fmt.Sprint("relayed=", relayed), func(t *testing.T) {
			runNATNetwork(t, natNetwork{}, 1, 0, func(n *natNetwork) {
				b := n.backend()
				defer b.close()
				var replicas []*testNode
				for i := range 2 {
					if relayed {
						replicas = append(replicas, n.addEdge(routing(b)))
						n.settle(1)
					} else {
						replicas = append(replicas, n.joinServer(i+1, n.public[0], routing(b)))
					}
				}
				device := n.joinClient(9, n.public[0], n.configure, func(tn *testNode) {
					tn.cfg.Gossip.Interval = 30 * time.Second
					tn.cfg.Signature.Period = 30 * time.Second
				})
				n.waitFor(2*time.Minute, "the device knows both replicas", func() bool { return len(device.Serving(backendName)) == 2 })
				open := device.newClient(backendName)
				defer open.Close()
				expectUploads := func(when string) {
					fresh := device.newClient(backendName)
					defer fresh.Close()
					for range 3 {
						n.expectCode(when+", on a new connection", n.upload(fresh), codes.OK)
						n.expectCode(when+", on an open connection", n.upload(open), codes.OK)
					}
				}
				expectUploads("before any drain")

				random := rand.New(rand.NewPCG(1, 0))
				for round := range 6 {
					replica := replicas[round%2]
					replica.setDrain(true)
					n.advance(2*time.Second + time.Duration(random.IntN(8000))*time.Millisecond)
					expectUploads(fmt.Sprint("during drain ", round))
					replica.setDrain(false)
				}

				for _, replica := range replicas {
					n.advance(2 * time.Minute) // the device has the latest records again
					without := replica.cfg
					without.Routes = nil
					replica.reload(without)
					replica.reload(without) // a later reload must not withdraw the notice
					n.advance(time.Second)
					expectUploads("after the removal of a route")
					replica.reload(replica.cfg)
				}
			})
		})
	}
}

// A member gets the notice in the first TLS record of its connection. Anyone else must not learn which services exist.
func TestOnlyMembersGetDrainNotices(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		p.far.setDrain(true)
		digest := sha256.Sum256([]byte(backendName))
		notice := append([]byte{0, 0, 8, 0xF2, 1, 0, 0, 0, 0}, digest[:8]...)

		member, outsider := p.admittedAttacker("10.0.9.1", p.far, pki.Client), p.unauthenticatedAttacker("10.0.9.2", p.far)
		for _, from := range []*attacker{member, outsider} {
			raw, err := from.host.Dial(p.t.Context(), p.far.Info().Gossip)
			if err != nil {
				p.t.Fatal(err)
			}
			conn := tls.Client(raw, &tls.Config{
				NextProtos: []string{"h2"}, InsecureSkipVerify: true, Certificates: []tls.Certificate{from.Certificate().TLS},
			})
			record := make([]byte, 4096)
			n, err := conn.Read(record)
			_ = conn.Close()
			if want := from == member; err != nil || bytes.Contains(record[:n], notice) != want {
				p.t.Errorf("got %x, %v; want a notice: %t", record[:n], err, want)
			}
		}
	})
}
