package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/upstream"
)

const (
	// copyBelow is the size below which a read is copied, so that it does not tie up a whole buffer.
	copyBelow = 4 << 10

	// After one end of a tunnel has closed, the far end may keep writing for maxDiscard without visibly reading. A
	// slow reader can need that long for a whole window. If it writes bulkSize or more, it gets only maxBulkDiscard.
	maxDiscard     = 15 * time.Second
	maxBulkDiscard = 3 * time.Second
	bulkSize       = 256 << 10
)

// A messageStream is either end of a gRPC stream.
type messageStream interface {
	SendMsg(m any) error
	RecvMsg(m any) error
}

// A socketError is a failure of the local TCP connection, as opposed to the stream.
type socketError struct{ error }

func isSocketError(err error) bool {
	_, ok := errors.AsType[socketError](err)
	return ok
}

var (
	errTruncated = errors.New("the stream ended before the other side closed its connection")
	errUnread    = errors.New("the other side keeps writing to a closed connection")
)

// A socket is the local TCP connection at one end of a tunnel.
//
// Its peer sees a normal end only after it has been sent all data. Until then, closing the socket
// resets the connection, and so does the kernel if this process is killed.
type socket struct {
	conn        net.Conn
	call        *inflight.Call
	connected   func(*upstream.Attempt) // if not nil, is called with the attempt that succeeds
	deliver     func(net.Buffers) error // writeOrSpool, or a filter in front of write
	session     session                 // splice, or something that understands the protocol
	established bool                    // an attempt has succeeded
	left        chan struct{}           // has an element once the client no longer reads

	dialDeadline time.Time // when the client stops waiting for a provider, if that is known

	pauseState
	clientPause

	writing  sync.Mutex
	writeErr error
}

// A session uses the stream of an open tunnel on the caller's node, and returns the status of the tunnel. The call has
// ended once ctx ends, and cancel resets the tunnel.
type session func(ctx context.Context, out grpc.ClientStream, cancel context.CancelFunc) error

func newSocket(conn net.Conn) *socket {
	s := &socket{conn: conn, left: make(chan struct{}, 1)}
	s.deliver = s.writeOrSpool
	s.session = s.splice
	s.linger(0)
	return s
}

// leave records that the client has closed both directions.
func (s *socket) leave() { base.TrySend(s.left, struct{}{}) }

// underlying returns the connection beneath a wrapper that hides its optional methods.
func (s *socket) underlying() net.Conn {
	conn := s.conn
	for {
		wrapper, ok := conn.(interface{ Unwrap() net.Conn })
		if !ok {
			return conn
		}
		conn = wrapper.Unwrap()
	}
}

// linger sets SO_LINGER if the connection supports it. With 0, closing resets the connection. With -1, it ends
// normally.
func (s *socket) linger(seconds int) {
	if tcp, ok := s.underlying().(interface{ SetLinger(int) error }); ok {
		_ = tcp.SetLinger(seconds) // fails only if the connection is gone
	}
}

// limitBuffers keeps the kernel's buffers as small as the initial window of a stream if memory is scarce.
// They can otherwise grow to several MiB each, which count toward the limit of a container.
func (s *socket) limitBuffers(budget *grpcx.Budget) {
	size := int(budget.Initial(window))
	if tcp, ok := s.underlying().(*net.TCPConn); ok && size < window {
		_, _ = tcp.SetReadBuffer(size), tcp.SetWriteBuffer(size) // they fail only if the connection is gone
	}
}

func (s *socket) close() {
	_ = s.conn.Close()
	s.spool.release()
	s.settle(sockets.Reset)
}

// read returns the next bytes in a buffer from the pool.
func (s *socket) read() (*[]byte, error) {
	if p, ok := s.conn.(*pipe); ok {
		return p.take()
	}
	buffer := chunks.forCall(s.call)
	n, err := s.conn.Read(*buffer)
	*buffer = (*buffer)[:n]
	return buffer, err
}

// send copies from the socket to the stream. It returns nil after passing on a half-close, and errPaused
// after interruptRead.
func (s *socket) send(to messageStream) error {
	for {
		buffer, err := s.read()
		if buffer != nil {
			if err := s.sendChunk(to, buffer); err != nil {
				return err
			}
		}
		if s.pausable && errors.Is(err, os.ErrDeadlineExceeded) {
			return errPaused
		}
		if errors.Is(err, io.EOF) {
			if err = s.consumedReset(); err == nil {
				return to.SendMsg(new(frame))
			}
		}
		if err != nil {
			return socketError{err}
		}
	}
}

// sendChunk sends a buffer from the pool, unless it is empty. The caller must not use the buffer afterward.
func (s *socket) sendChunk(to messageStream, buffer *[]byte) error {
	var f frame
	if len(*buffer) >= copyBelow {
		f.data = mem.BufferSlice{mem.NewBuffer(buffer, chunks)}
	} else {
		f.data = mem.BufferSlice{mem.Copy(*buffer, mem.DefaultBufferPool())}
		chunks.Put(buffer)
	}
	defer f.free()

	if f.data.Len() == 0 { // it would be a half-close
		return nil
	}
	s.call.BytesSent.Add(int64(f.data.Len()))
	return to.SendMsg(&f)
}

// consumedReset returns the error of a write that found the connection reset, or nil. The kernel reports a reset only
// once, so a read after such a write appears to be a normal end. EPIPE does not count, because it means that the peer
// had closed normally before.
func (s *socket) consumedReset() error {
	if err := s.interruptWrite(); !errors.Is(err, syscall.EPIPE) {
		return err
	}
	return nil
}

// interruptWrite makes a blocked write start over, and returns the error of the last one that has ended.
func (s *socket) interruptWrite() error {
	_ = s.conn.SetWriteDeadline(time.Unix(1, 0)) // makes a blocked write release the lock
	s.writing.Lock()
	defer s.writing.Unlock()
	_ = s.conn.SetWriteDeadline(time.Time{})
	return s.writeErr
}

// receive copies from the stream to the socket. It returns nil after a half-close, which it passes on unless that must wait
// for the spool. It returns errPaused after the caller's mark.
func (s *socket) receive(from messageStream, d inflight.Direction) error {
	var f frame
	var scratch net.Buffers
	s.limitBuffers(s.call.Budget())

	s.call.Sending(d, 0) // the stream's window fills meanwhile
	err := s.flushSpool(true)
	s.call.Sent(d)
	if err != nil {
		return socketError{err}
	}

	for {
		if err := from.RecvMsg(&f); errors.Is(err, io.EOF) {
			return errTruncated
		} else if err != nil {
			return err
		}
		if f.data.Len() == 0 { // an empty message is a half-close
			if s.spool.isEmpty() {
				s.closeWrite()
			}
			return nil
		}
		if d == inflight.Request && s.isMark(&f) {
			f.free()
			return errPaused
		}

		scratch = scratch[:0]
		for _, b := range f.data {
			scratch = append(scratch, b.ReadOnlyData())
		}

		s.call.BytesReceived.Add(int64(f.data.Len()))
		s.call.Sending(d, f.data.Len())
		err := s.deliver(scratch)
		s.call.Sent(d)
		f.free()
		if isRejection(err) {
			return err
		}
		if err != nil {
			return socketError{err}
		}
	}
}

// discard drops incoming messages until the stream ends. A far end that writes before it reads would otherwise block,
// and never get what the socket has sent. It returns errUnread if the far end keeps writing for too long while the
// socket sends nothing more.
//
// TCP resets as soon as data reaches a closed socket, which can destroy a response. A tunnel first gives the far
// end time to read.
func (s *socket) discard(from messageStream) error {
	var lastProgress time.Time // when BytesSent last changed
	sent := int64(-1)          // differs from every count, so that the first message sets lastProgress
	dropped := 0
	f := new(frame)
	for {
		if err := from.RecvMsg(f); err != nil {
			return err
		}
		size := f.data.Len()
		f.free()
		if total := s.call.BytesSent.Load(); total != sent {
			lastProgress = time.Now()
			sent = total
			dropped = 0
		}
		dropped = min(dropped+size, bulkSize)
		stalled := time.Since(lastProgress)
		bulkExpired := dropped == bulkSize && stalled > maxBulkDiscard
		expired := stalled > maxDiscard || bulkExpired
		if size > 0 && expired {
			return errUnread
		}
	}
}

// refuseWrites makes the writes of the socket's peer fail, because a peer that is blocked in a write may never read. A
// program in this process can go on reading for as long as it likes. Any other connection is closed after lastRead.
func (s *socket) refuseWrites() {
	if p, ok := s.conn.(*pipe); ok {
		p.closeRead()
	} else {
		time.AfterFunc(lastRead, s.close)
	}
}

// write sends data to the socket, and records the result for consumedReset.
func (s *socket) write(data net.Buffers) error {
	_, err := s.writeUntilPause(data, false)
	return err
}

// writeUntilPause is like write. If yields is set, it returns the rest of data once the socket is spooling.
func (s *socket) writeUntilPause(data net.Buffers, yields bool) (rest net.Buffers, err error) {
	for {
		s.writing.Lock()
		if yields && s.spooling.Load() {
			s.writing.Unlock()
			return data, nil
		}
		_, err := data.WriteTo(s.conn)
		interrupted := errors.Is(err, os.ErrDeadlineExceeded) // by interruptWrite
		if !interrupted {
			s.writeErr = err
		}
		s.writing.Unlock()
		if !interrupted {
			return nil, err
		}
	}
}

// closeWrite passes a half-close on. It closes a connection that does not support that.
func (s *socket) closeWrite() {
	s.linger(-1)
	if tcp, ok := s.underlying().(interface{ CloseWrite() error }); ok {
		_ = tcp.CloseWrite() // the next read reports a broken connection
	} else {
		s.close()
	}
}
