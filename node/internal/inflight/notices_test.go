package inflight

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"testing/synctest"

	"golang.org/x/net/http2"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// A bufferConn returns what was written to it.
type bufferConn struct {
	net.Conn
	data bytes.Buffer
}

func (c *bufferConn) Read(b []byte) (int, error)  { return c.data.Read(b) }
func (c *bufferConn) Write(b []byte) (int, error) { return c.data.Write(b) }
func (*bufferConn) Close() error                  { return nil }

// A counter watches the service "a".
type counter struct{ drains int }

func (*counter) Service() string         { return "a" }
func (c *counter) CountDrains(delta int) { c.drains += delta }

// response returns a header block of two frames, and data that looks like a notice.
func response(stream uint32) []byte {
	var b bytes.Buffer
	framer := http2.NewFramer(&b, nil)
	_ = framer.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: []byte{1}})
	_ = framer.WriteContinuation(stream, true, []byte{2})
	_ = framer.WriteData(stream, true, appendNotice(nil, "a", drainingFlag))
	return b.Bytes()
}

// withoutNotices parses frames as a client would, and returns the others.
func withoutNotices(t *testing.T, data []byte) (rest []byte) {
	t.Helper()
	var raw bytes.Buffer
	framer := http2.NewFramer(nil, io.TeeReader(bytes.NewReader(data), &raw))
	for {
		raw.Reset()
		frame, err := framer.ReadFrame()
		if errors.Is(err, io.EOF) {
			return rest
		}
		if err != nil {
			t.Fatalf("got %v, want valid frames", err)
		}
		if frame.Header().Type != noticeFrame {
			rest = append(rest, raw.Bytes()...)
		}
	}
}

// However the writes are split and whenever the drains change, the other frames stay intact, and the caller knows the
// state of its service by the end of each response.
func TestCallerFollowsTheAnnouncer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(1, 0))
		var announcer Announcer
		var watcher counter
		var written, read bytes.Buffer
		wire := new(bufferConn)
		provider, caller := announcer.Wrap(wire), WatchDrains(wire, &watcher)

		for i := range uint32(300) {
			for piece := range slices.Chunk(response(2*i+1), 1+random.IntN(50)) {
				_, _ = io.MultiWriter(provider, &written).Write(piece)
				announcer.Set([][]string{nil, {"a"}, {"b"}, {"b", "a"}}[random.IntN(4)])
				synctest.Wait()
				_, _ = read.ReadFrom(caller)
			}
			if want := slices.Contains(announcer.Draining(), "a"); (watcher.drains == 1) != want {
				t.Fatalf("response %d: got a count of %d, want draining = %t", i, watcher.drains, want)
			}
		}
		if !bytes.Equal(withoutNotices(t, read.Bytes()), written.Bytes()) {
			t.Error("the notices have changed the other frames")
		}
	})
}

func TestNoticeEndsWithItsConnection(t *testing.T) {
	var announcer Announcer
	var watcher counter
	announcer.Set([]string{"a"})
	wire := new(bufferConn)
	provider, caller := announcer.Wrap(wire), WatchDrains(wire, &watcher)

	_, _ = provider.Write(response(1))
	_, _ = wire.Write(appendNotice(nil, "a", drainingFlag)) // a repeat does not count
	_, _ = io.Copy(io.Discard, caller)
	if watcher.drains != 1 {
		t.Errorf("got a count of %d on the open connection, want 1", watcher.drains)
	}

	_ = caller.Close()
	_ = provider.Close()
	if watcher.drains != 0 {
		t.Errorf("got a count of %d after the close, want 0", watcher.drains)
	}
	for range announcer.conns.Range {
		t.Error("the announcer still holds the closed connection")
	}
}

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
