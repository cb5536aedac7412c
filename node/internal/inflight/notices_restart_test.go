package inflight

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"testing/synctest"

	"golang.org/x/net/http2"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// Whenever either end announces its restart, even before its first write, the other learns of it exactly once. The other
// frames stay intact, and a reader that watches only for drains notices nothing.
func TestPeerLearnsOfARestartOnce(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		for seed := range uint64(200) {
			random := rand.New(rand.NewPCG(seed, 0))
			fromClient, draining := seed%2 == 0, seed%4 == 1
			var announcer Announcer
			var released counter
			restarts := 0

			wire := new(bufferConn)
			sender, receiver, preface := announcer.Wrap, WatchDrains(wire, &released), ""
			if fromClient {
				sender, receiver, preface = announcer.WrapClient, net.Conn(wire), http2.ClientPreface
			}
			if draining {
				announcer.Set([]string{"a"})
			}
			out, in := sender(wire), WatchRestart(receiver, fromClient, func() { restarts++ })

			var read bytes.Buffer
			written := slices.Concat([]byte(preface), response(1), response(3))
			pieces := append(slices.Collect(slices.Chunk(written, 1+random.IntN(50))), nil) // the last finds the connection idle
			announceAt := random.IntN(len(pieces))
			for i, piece := range pieces {
				if i < announceAt && restarts > 0 {
					t.Fatalf("seed %d: a restart was reported before it was announced", seed)
				}
				if i >= announceAt {
					announcer.AnnounceRestart()
					synctest.Wait()
				}
				if piece != nil {
					_, _ = out.Write(piece)
				}
				_, _ = io.Copy(&read, in)
			}

			if restarts != 1 || (released.drains == 1) != draining {
				t.Fatalf("seed %d: got %d restarts and %d drains, want 1 restart and draining = %t", seed, restarts, released.drains, draining)
			}
			frames, hasPreface := bytes.CutPrefix(read.Bytes(), []byte(preface))
			if !hasPreface || !bytes.Equal(withoutNotices(t, frames), written[len(preface):]) {
				t.Fatalf("seed %d: the notice has changed the other frames", seed)
			}
		}
	})
}
