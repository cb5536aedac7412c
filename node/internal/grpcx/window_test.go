package grpcx

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/mem"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/memnet"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// These tests also fail if a version of gRPC changes the private fields that the package uses.

const testWindow = 8 << 20

var content = func() []byte {
	b := make([]byte, 24<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}()

// A link is a client and a server that share a budget.
type link struct {
	t        *testing.T
	conn     *grpc.ClientConn
	handlers sync.Map // by method
	opened   atomic.Int32
}

// newLink connects a client and a server over an in-memory network with the given round-trip time.
func newLink(t *testing.T, b *Budget, rtt time.Duration) *link {
	l := &link{t: t}
	measured := func(context.Context) time.Duration { return rtt }
	network := memnet.New(func(_, _ netip.Addr) time.Duration { return rtt / 2 })
	server := grpc.NewServer(append(b.ServerOptions(testWindow, measured), grpc.ForceServerCodecV2(Codec{}),
		grpc.StaticConnWindowSize(4*testWindow), grpc.UnknownServiceHandler(func(_ any, in grpc.ServerStream) error {
			method, _ := grpc.Method(in.Context())
			handler, _ := l.handlers.Load(method)
			handler.(func(stream, *WindowReader))(in, InboundReader(in.Context()))
			return nil
		}))...)
	listener := testutil.Must(network.Host("10.0.0.1").Listen("10.0.0.1:0"))
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	l.conn = testutil.Must(grpc.NewClient("passthrough:///"+listener.Addr().String(), append(b.DialOptions(testWindow, measured),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStaticConnWindowSize(4*testWindow),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(Codec{})),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return network.Host("10.0.0.2").Dial(ctx, address)
		}))...))
	t.Cleanup(func() { _ = l.conn.Close() })
	return l
}

// transfer runs send at one end of a new stream and receive at the other, until the receiver returns. With upload, the
// client sends; otherwise, the server does.
func (l *link) transfer(upload bool, send func(stream), receive func(stream, *WindowReader)) {
	method := fmt.Sprint("/a.B/", l.opened.Add(1))
	received := make(chan struct{})
	l.handlers.Store(method, func(in stream, r *WindowReader) {
		if upload {
			defer close(received)
			receive(in, r)
		} else {
			send(in)
		}
	})
	ctx, cancel := context.WithTimeout(l.t.Context(), time.Hour) // turns a deadlock into an error
	defer cancel()
	r, option := OutboundReader()
	out := testutil.Must(l.conn.NewStream(ctx, bidirectional, method, option))
	if !upload {
		receive(out, r)
		return
	}
	send(out)
	_ = out.CloseSend()
	<-received
}

// sendAll returns a sender of data in messages whose sizes come from size.
func sendAll(data []byte, size func() int) func(stream) {
	return func(s stream) {
		for len(data) > 0 {
			m := raw(data[:min(size(), len(data))])
			data = data[len(m):]
			if s.SendMsg(&m) != nil {
				return
			}
		}
	}
}

// receiveAll fails the test unless the stream carries exactly data. It calls after for each message.
func receiveAll(t *testing.T, s stream, data []byte, after func(m raw)) {
	for {
		var m raw
		err := s.RecvMsg(&m)
		if errors.Is(err, io.EOF) && len(data) == 0 {
			return
		}
		if err != nil || !bytes.HasPrefix(data, m) {
			t.Errorf("wrong data or an error with %d bytes left: %v", len(data), err)
			return
		}
		data = data[len(m):]
		after(m)
	}
}

// expectReleased checks that nothing is still reserved in the budget.
func expectReleased(t *testing.T, b *Budget) {
	t.Helper()
	synctest.Wait()
	if b.growth.Load() != 0 || b.messages.Load() != 0 {
		t.Errorf("after all streams have ended, %d bytes of growth and %d of messages are reserved", b.growth.Load(), b.messages.Load())
	}
}

// Whatever the sizes of messages, the speeds of readers and the changes of the budget, all data arrives, and the
// data that waits stays within the initial windows plus half of the memory.
func TestWindowsStayWithinTheBudget(t *testing.T) {
	for seed := range uint64(testenv.ByTier(2, 12, 200)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				const streams, memory = 12, 32 << 20
				random := rand.New(rand.NewPCG(seed, 0))
				b := NewBudget(memory)
				l := newLink(t, b, time.Duration(1+random.IntN(200))*time.Millisecond)
				var readers sync.Map
				var all sync.WaitGroup
				for i := range uint64(streams) {
					sizes, pauses := rand.New(rand.NewPCG(seed, 2*i+1)), rand.New(rand.NewPCG(seed, 2*i+2))
					data := content[i:][:random.IntN(6<<20)]
					largest := 4 << 10 << random.IntN(9) // messages of up to 4 KiB to 1 MiB
					all.Go(func() {
						// Every second stream is an upload, and every third one may get its messages in pieces.
						l.transfer(i%2 == 0, sendAll(data, func() int { return sizes.IntN(largest) }), func(s stream, r *WindowReader) {
							readers.Store(r, nil)
							defer readers.Delete(r)
							if i%3 == 0 {
								r.SplitAbove(math.MaxInt32)
							}
							receiveAll(t, s, data, func(m raw) {
								// About once per MiB, the reader changes the budget and pauses, so that data piles up.
								if pauses.IntN(1<<20) >= len(m) {
									return
								}
								b.SetMemory(memory >> pauses.IntN(3))
								time.Sleep(time.Duration(pauses.IntN(3000)) * time.Millisecond)
								if n := unreadOf(&readers); n > streams*minWindow+memory/2 {
									t.Errorf("%d bytes are unread, want at most %d", n, streams*minWindow+memory/2)
								}
							})
						})
					})
				}
				all.Wait()
				expectReleased(t, b)
			})
		})
	}
}

// unreadOf returns the total number of bytes that wait in the readers.
func unreadOf(readers *sync.Map) (sum int64) {
	for r := range readers.Range {
		n, _ := r.(*WindowReader).Unread()
		sum += n
	}
	return sum
}

// The window opens within one round trip for a fast reader, and shrinks to its initial size for a slow one.
func TestWindowFollowsTheReader(t *testing.T) {
	for _, upload := range []bool{false, true} {
		t.Run(fmt.Sprint("upload=", upload), func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				const rtt = 100 * time.Millisecond
				// The checks are made after these numbers of bytes have been read.
				const (
					firstRoundTrip = 31 << 15 // just under the initial window of 1 MiB
					endOfFast      = 12 << 20 // from here on, the reader takes one message per round trip
					afterSlow      = 22 << 20
				)
				b := NewBudget(0)
				newLink(t, b, rtt).transfer(upload, sendAll(content, func() int { return 32 << 10 }), func(s stream, r *WindowReader) {
					read := 0
					receiveAll(t, s, content, func(m raw) {
						read += len(m)
						switch {
						case read == firstRoundTrip:
							if growth := b.growth.Load(); growth < testWindow*3/4 {
								t.Errorf("the first round trip opened the window by only %d bytes", growth)
							}
						case read == endOfFast:
							time.Sleep(time.Second) // lets the sender fill the window
							if n, _ := r.Unread(); n < testWindow/2 || n > testWindow {
								t.Errorf("a fast reader that stops has %d bytes unread", n)
							}
						case read == afterSlow:
							if n, _ := r.Unread(); n > int64(b.Initial(testWindow)) || b.growth.Load() != 0 {
								t.Errorf("a slow reader has %d bytes unread, and has reserved %d", n, b.growth.Load())
							}
						case read > endOfFast:
							time.Sleep(rtt)
						}
					})
				})
				expectReleased(t, b)
			})
		})
	}
}

// A stream cannot give its window back while it is idle, so near ones must leave the growth to distant ones.
func TestIdleNearStreamsLeaveMemoryForDistantOnes(t *testing.T) {
	b := NewBudget(0)
	// A thousand streams with a StreamRTT of 1 ms take all the growth that they can get.
	for range 1000 {
		b.growth.Add(min(testWindow, b.growthFor(0, time.Millisecond)))
	}
	// Fifty distant streams must still get a full window each.
	for i := range 50 {
		if got := b.growthFor(0, farRTT); got < testWindow {
			t.Fatalf("distant stream %d may grow by only %d bytes", i, got)
		}
		b.growth.Add(testWindow)
	}
}

// With a full budget, large messages are read in pieces. Forwarding the pieces reproduces the messages.
func TestPiecesAddUpToTheirMessages(t *testing.T) {
	sizes := []int{0, 1, pieceSize, pieceSize + 1, 3 * pieceSize, 0, 1 << 20, 7}
	for _, full := range []bool{false, true} {
		testutil.Bubble(t, func(t *testing.T) {
			b := NewBudget(64 << 20)
			pieces := 0
			queued := int64(0)
			if full {
				queued = 64 << 20
			}
			b.Queue(queued)
			l := newLink(t, b, time.Millisecond)
			// The server echoes each message or piece as it arrives.
			l.handlers.Store("/a.B/Echo", func(in stream, r *WindowReader) {
				r.SplitAbove(math.MaxInt32)
				for m := new(raw); in.RecvMsg(m) == nil; m = new(raw) {
					if p := r.Piece(); p.Total > 0 {
						pieces++
						_ = in.SendMsg(p.Prepare(mem.BufferSlice{mem.SliceBuffer(*m)}))
					} else {
						_ = in.SendMsg(m)
					}
				}
			})
			out := testutil.Must(l.conn.NewStream(t.Context(), bidirectional, "/a.B/Echo"))
			for _, size := range sizes {
				sent, echoed := raw(content[size:][:size]), raw{}
				_ = out.SendMsg(&sent) // RecvMsg reports any error
				if err := out.RecvMsg(&echoed); err != nil || !slices.Equal(sent, echoed) {
					t.Fatalf("a message of %d bytes came back as %d bytes: %v", size, len(echoed), err)
				}
			}
			_ = out.CloseSend()
			if err := out.RecvMsg(new(raw)); !errors.Is(err, io.EOF) || (pieces > 0) != full {
				t.Errorf("got %d pieces with full=%t and error %v; want pieces only with a full budget, and io.EOF",
					pieces, full, err)
			}
			b.Queue(-queued)
			expectReleased(t, b)
		})
	}
}

// If gRPC's private fields are missing, a reader does not attach and no window is resized. This package's own wrapper
// types simulate the streams of such a version of gRPC.
func TestUnknownStreamsAreLeftAlone(t *testing.T) {
	var r WindowReader
	r.attach(t.Context(), &path{budget: NewBudget(0)}, serverParser(new(serverStream)))
	if _, known := r.Unread(); known || clientParser(new(clientStream)) != nil || inFlowOf((*hook)(&r)).resize(1) != 0 {
		t.Error("a type without gRPC's fields was taken for a stream")
	}
}
