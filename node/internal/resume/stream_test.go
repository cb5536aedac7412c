package resume

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

var errAborted = errors.New("aborted by the test")

// pattern is the data that every test stream carries.
var pattern = func() []byte {
	b := make([]byte, 400<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}()

// An end is one end of a stream, with what has passed through it.
type end struct {
	*Stream
	allocated atomic.Int64
	changed   chan struct{}
	accepted  int // bytes that Write has taken
	received  int
	err       error // of Read
}

func newEnd(first Carrier) *end {
	e := &end{changed: make(chan struct{}, 1)}
	e.Stream = New(first, Config{
		Limit:     func() int64 { return 1 << 20 },
		Allocated: func(n int64) { e.allocated.Add(n) }, Changed: func() { base.TrySend(e.changed, struct{}{}) },
	})
	return e
}

// smallOrLarge returns a number below 2^bits, whose magnitude is uniformly distributed.
func smallOrLarge(random *rand.Rand, bits int) int { return random.IntN(1 << random.IntN(bits+1)) }

// write writes size bytes of the pattern in random pieces, or until it fails.
func (e *end) write(random *rand.Rand, size int) {
	for e.accepted < size {
		n, err := e.Write(pattern[e.accepted:min(size, e.accepted+1+smallOrLarge(random, 16))])
		if e.accepted += n; err != nil {
			return
		}
		time.Sleep(time.Duration(smallOrLarge(random, 22)))
	}
}

// read checks what arrives until it has size bytes or fails, and confirms it to the peer now and then.
func (e *end) read(t *testing.T, random *rand.Rand, peer *end, size int) {
	b := make([]byte, 1<<16)
	for e.received < size && e.err == nil {
		var n int
		n, e.err = e.Read(b[:1+smallOrLarge(random, 16)])
		if !bytes.HasPrefix(pattern[e.received:], b[:n]) {
			t.Errorf("the %d bytes at offset %d are not the ones that were written", n, e.received)
		}
		e.received += n
		peer.Confirm(uint32(e.received - random.IntN(2)*random.IntN(e.received+1))) // half are outdated
		time.Sleep(time.Duration(smallOrLarge(random, 20)))
	}
}

// randomPath returns a path that is cut after a random number of bytes. Either end may not notice that.
func randomPath(random *rand.Rand) (caller, provider *fakeCarrier) {
	caller, provider = newPath(1+smallOrLarge(random, 19), 1+smallOrLarge(random, 19))
	caller.notices, provider.notices = random.IntN(3) > 0, random.IntN(3) > 0
	return caller, provider
}

// redial attaches one random path after another until the caller has ended: when a carrier has failed, and at random
// times. Some hellos arrive after later ones. It returns the number of attaches.
func redial(random *rand.Rand, caller, provider *end) (attached int) {
	var accepting sync.WaitGroup
	defer accepting.Wait()
	for {
		select {
		case <-caller.Done():
			return attached
		case <-caller.changed:
		case <-time.After(time.Duration(smallOrLarge(random, 28))):
		}

		near, far := randomPath(random)
		delay := time.Duration(smallOrLarge(random, 31))
		accepting.Go(func() {
			_ = far.SetReadDeadline(time.Now().Add(time.Second))
			hello, err := ReadHello(far)
			_ = far.SetReadDeadline(time.Time{})
			time.Sleep(delay)
			abandon := time.AfterFunc(time.Second, far.Discard)
			defer abandon.Stop()
			if err != nil || Postpone(far) != nil || provider.Accept(far, hello) != nil {
				_ = far.Close()
			}
		})

		abandon := time.AfterFunc(time.Second, near.Discard)
		err := caller.Resume(near, ID{}, 300*time.Millisecond, func() error { return nil })
		abandon.Stop()
		switch {
		case err == nil:
			attached++
		case errors.Is(err, ErrEnded):
			caller.Abort(err)
			near.Discard()
		default:
			near.Discard()
		}
	}
}

// Carriers are cut at random bytes, also within an attach and before the end of the data. If neither end aborts, all data
// arrives and the stream ends cleanly. Otherwise, a reader gets a prefix, and io.EOF only if that is everything.
func TestEveryByteArrivesOnceAndInOrder(t *testing.T) {
	attaches, cleanEnds, failures := 0, 0, 0
	for seed := range testenv.ByTier[uint64](150, 1500, 20000) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				source := func(stream uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, stream)) }
				random := source(0)
				near, far := randomPath(random)
				caller, provider := newEnd(near), newEnd(far)
				request, response := smallOrLarge(random, 18), smallOrLarge(random, 18)
				aborts := seed%3 == 0
				if aborts {
					victim := []*end{caller, provider}[random.IntN(2)]
					time.AfterFunc(time.Duration(smallOrLarge(random, 31)), func() { victim.Abort(errAborted) })
				}

				var calling, providing sync.WaitGroup
				calling.Go(func() { attaches += redial(source(1), caller, provider) })
				calling.Go(func() { caller.write(source(2), request) })
				calling.Go(func() { caller.read(t, source(3), provider, len(pattern)) })
				providing.Go(func() {
					var writing sync.WaitGroup
					writing.Go(func() { provider.write(source(4), response) })
					provider.read(t, source(5), caller, request)
					writing.Wait()
					provider.Finish()
				})
				calling.Wait()
				time.Sleep(time.Minute)
				provider.Abort(errAborted) // if the caller's goodbye was lost
				providing.Wait()
				<-provider.Done()

				if errors.Is(caller.err, io.EOF) {
					cleanEnds++
				} else {
					failures++
				}
				if !aborts && (!errors.Is(caller.err, io.EOF) || caller.received != response || provider.received != request) {
					t.Errorf("the caller got %d of %d bytes and %v, and the provider %d of %d", caller.received, response, caller.err, provider.received, request)
				}
				for _, ends := range [][2]*end{{caller, provider}, {provider, caller}} {
					reader, writer := ends[0], ends[1]
					if errors.Is(reader.err, io.EOF) && reader.received != writer.accepted {
						t.Errorf("the stream ended cleanly after %d of %d bytes", reader.received, writer.accepted)
					}
					if n := reader.allocated.Load(); n != 0 {
						t.Errorf("%d bytes are still allocated", n)
					}
				}
			})
		})
	}
	t.Logf("%d attaches, %d clean ends, %d failures", attaches, cleanEnds, failures)
}

// A detached writer pauses at MinKept, and continues on the next carrier.
func TestWriterPausesWithoutACarrier(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		near, far := newPath(uncut, uncut)
		caller, provider := newEnd(near), newEnd(far)
		defer caller.Abort(errAborted)
		defer provider.Abort(errAborted)
		caller.Detach()
		go func() {
			for piece := 0; piece < len(pattern); piece += 1 << 10 {
				_, _ = caller.Write(pattern[piece : piece+1<<10])
			}
		}()
		synctest.Wait()
		if kept := caller.State().Kept; kept != MinKept {
			t.Errorf("the writer paused at %d bytes, want %d", kept, MinKept)
		}

		near, far = newPath(uncut, uncut)
		go func() { _ = provider.Accept(far, testutil.Must(ReadHello(far))) }()
		testutil.NoError(t, caller.Resume(near, ID{}, time.Second, func() error { return nil }))
		provider.read(t, rand.New(rand.NewPCG(1, 1)), caller, len(pattern))
		testutil.NoError(t, provider.err)
	})
}

// No kept byte is sent to a provider that the caller does not admit.
func TestNothingIsResentBeforeAdmission(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		near, far := newPath(uncut, uncut)
		caller, provider := newEnd(near), newEnd(far)
		defer caller.Abort(errAborted)
		defer provider.Abort(errAborted)
		caller.Detach()
		_, _ = caller.Write([]byte("secret"))

		near, far = newPath(uncut, uncut)
		go func() { _ = provider.Accept(far, testutil.Must(ReadHello(far))) }()
		err := caller.Resume(near, ID{}, time.Second, func() error {
			time.Sleep(time.Minute)
			return errAborted
		})
		synctest.Wait()
		if !errors.Is(err, errAborted) || len(far.in.data) > 0 {
			t.Errorf("got %v, and %q was sent; want the refusal, and nothing", err, far.in.data)
		}
	})
}

func TestPeerThatNeverConfirmsIsDropped(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		near, far := newPath(uncut, uncut)
		caller := newEnd(near)
		go func() { _, _ = io.Copy(io.Discard, far) }()
		var err error
		for range 5 {
			_, err = caller.Write(pattern)
		}
		<-caller.Done()
		if !errors.Is(err, errUnconfirmed) || caller.allocated.Load() != 0 {
			t.Errorf("got %v with %d bytes allocated, want %v and none", err, caller.allocated.Load(), errUnconfirmed)
		}
	})
}

// FuzzAttach passes arbitrary hellos to a provider that has written 100 bytes, of which 10 are confirmed. It must accept
// one exactly if its attempt is the highest so far and its count is possible, and then send the rest.
func FuzzAttach(f *testing.F) {
	encode := func(hellos ...Hello) []byte { return testutil.Must(binary.Append(nil, binary.BigEndian, hellos)) }
	f.Add(encode(Hello{Attempt: 1, Read: 10}))
	f.Add(encode(Hello{Attempt: 2, Read: 50}, Hello{Attempt: 2, Read: 60}, Hello{Attempt: 3, Read: 49}))
	f.Add(encode(Hello{Attempt: 1, Read: 1<<32 + 20}, Hello{Attempt: 2, Read: 100}))
	f.Add([]byte("short"))
	f.Fuzz(func(t *testing.T, messages []byte) {
		_, first := newPath(uncut, uncut)
		provider := newEnd(first)
		defer provider.Abort(errAborted)
		_, _ = provider.Write(pattern[:100])
		provider.Confirm(10)

		attempt, confirmed, ended := uint32(0), uint64(10), false
		for r := bytes.NewReader(messages); ; {
			hello, err := ReadHello(r)
			if err != nil {
				return
			}
			isLatest := hello.Attempt > attempt
			attempt = max(attempt, hello.Attempt)
			ended = ended || (isLatest && (hello.Read < confirmed || hello.Read > 100))

			near, far := newPath(uncut, uncut)
			if err := provider.Accept(far, hello); (err == nil) != (isLatest && !ended) {
				t.Fatalf("%+v after attempt %d and %d confirmed bytes: got %v", hello, attempt, confirmed, err)
			} else if err != nil {
				continue
			}

			confirmed = hello.Read
			want := append([]byte{byte(accepted), 0, 0, 0, 0, 0, 0, 0, 0}, pattern[confirmed:100]...)
			got := make([]byte, len(want))
			if _, err := io.ReadFull(near, got); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("%+v: got %x, %v; want %x", hello, got, err, want)
			}
		}
	})
}

// FuzzAnswer passes an arbitrary answer to a caller, which must continue only from a count that it has kept.
func FuzzAnswer(f *testing.F) {
	f.Add([]byte{byte(postponed), 0, 0, 0, 0, 0, 0, 0, 0, byte(accepted), 0, 0, 0, 0, 0, 0, 0, 50})
	f.Add([]byte{byte(accepted), 0, 0, 0, 1, 0, 0, 0, 50})
	f.Add([]byte{9, 0, 0, 0, 0, 0, 0, 0, 50})
	f.Fuzz(func(t *testing.T, answers []byte) {
		first, _ := newPath(uncut, uncut)
		caller := newEnd(first)
		defer caller.Abort(errAborted)
		_, _ = caller.Write(pattern[:100])
		caller.Confirm(10)

		near, _ := newPath(uncut, uncut)
		near.in.data, near.in.finished = answers, true
		err := caller.Resume(near, ID{}, time.Minute, func() error { return nil })

		for len(answers) >= 9 && status(answers[0]) == postponed {
			answers = answers[9:]
		}
		valid := len(answers) >= 9 && status(answers[0]) == accepted && binary.BigEndian.Uint64(answers[1:])-10 <= 90
		if (err == nil) != valid || caller.State().Detached == valid {
			t.Errorf("the answer %x: got %v and %+v", answers, err, caller.State())
		}
	})
}
