package proxy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/mem"

	"github.com/g2g-net/g2g/node/internal/sockets"
)

// A tunnel outlives the restart of either node by pausing:
//
//  1. The restarting node announces the restart on its connections. Both ends then spool what they receive, so that the
//     stream empties however slowly the client and the backend read.
//  2. The caller's node stops reading from its client, and sends the mark: a message that equals the tunnel's token. It
//     empties the stream only after that, because the provider would fill the spool as fast as its backend writes.
//  3. On the mark, the provider stops reading from its backend, parks that socket, and ends the stream with a trailer.
//  4. Nothing is in transit any more, so the two sockets and their spools are all that must be kept. A socket remembers a
//     half-close by itself, and reports it again.
//  5. The tunnel continues as a new call, which is checked like any other. The caller confirms the provider's headers with
//     the mark. Only then does the provider take the parked socket, so an attempt that fails can be repeated.
//
// An end that does not see its part of this exchange complete resets its socket, so data is never lost unnoticed.

// tokenSize is the length of the result of rand.Text. Only the two nodes know a token, so no data can look like the mark.
const tokenSize = 26

// errPaused ends one direction of a stream whose tunnel pauses.
var errPaused = errors.New("the tunnel is paused")

// A pauseState is the part of a socket that lets its tunnel pause.
type pauseState struct {
	token    string // empty unless this end can pause
	pausable bool   // both ends of the present stream can

	inherited func(sockets.Outcome) // see settle; nil unless the socket is from the previous program

	spooling atomic.Bool
	spool    spool     // owned by the goroutine that receives
	spoolDir *SpoolDir // may be nil

	requestsSent <-chan struct{} // at a forward, is closed after the last message of the present stream
}

// onPause makes the socket spool once one of the signals ends, and then calls next, unless that is nil. It does neither
// for a socket on which a write has failed, because the next program could take its reset for a normal end. Nothing of
// this runs after stop has returned.
func (s *socket) onPause(signals []context.Context, next func()) (stop func()) {
	var mu sync.Mutex
	stopped := false
	begin := func() {
		mu.Lock()
		defer mu.Unlock()
		if stopped {
			return
		}
		s.spooling.Store(true)
		if s.interruptWrite() == nil && next != nil {
			next()
		}
	}

	stops := make([]func() bool, len(signals))
	for i, signal := range signals {
		stops[i] = context.AfterFunc(signal, begin)
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
		mu.Lock()
		defer mu.Unlock()
		stopped = true
	}
}

// interruptRead makes send return errPaused.
func (s *socket) interruptRead() { _ = s.conn.SetReadDeadline(time.Unix(1, 0)) }

// unpause prepares a paused socket for its next stream.
func (s *socket) unpause() {
	s.spooling.Store(false)
	_ = s.conn.SetReadDeadline(time.Time{}) // the next read reports a broken connection
}

// settle lets g2g restart know whether an inherited socket has found its tunnel again. Only its first call counts.
func (s *socket) settle(outcome sockets.Outcome) {
	if s.inherited != nil {
		s.inherited(outcome)
	}
}

func (s *socket) isMark(f *frame) bool {
	return s.pausable && f.data.Len() == tokenSize && string(f.data.Materialize()) == s.token
}

func sendMark(to messageStream, token string) error {
	return to.SendMsg(&frame{data: mem.BufferSlice{mem.SliceBuffer(token)}})
}

// receiveMark returns nil if the next message is the mark.
func receiveMark(from messageStream, token string) error {
	var f frame
	if err := from.RecvMsg(&f); err != nil {
		return err
	}
	defer f.free()
	if token == "" || f.data.Len() != tokenSize || string(f.data.Materialize()) != token {
		return errors.New("the caller has sent data instead of the mark of a pause")
	}
	return nil
}

// writeOrSpool writes data to the socket, or adds it to the spool while the tunnel pauses.
func (s *socket) writeOrSpool(data net.Buffers) error {
	if s.spool.isEmpty() {
		rest, err := s.writeUntilPause(data, true)
		if err != nil || len(rest) == 0 {
			return err
		}
		data = rest
	}

	if s.requestsSent != nil { // see step 2
		<-s.requestsSent
	}
	s.spool.add(data)
	s.chargeSpool()
	if !s.call.Budget().CanSpool() { // the tunnel waits for its reader again
		return s.flushSpool(false)
	}
	return nil
}

// chargeSpool moves the spool to disk if memory is scarce, and charges the call for what stays in memory.
func (s *socket) chargeSpool() {
	if s.spoolDir != nil && !s.call.FitsEveryCall(int64(s.spool.inMemory())) {
		s.spool.spill(s.spoolDir)
	}
	s.call.Keep(s.spool.inMemory())
}

// flushSpool writes the spool to the socket. If yields is set, it leaves the rest once the socket is spooling.
func (s *socket) flushSpool(yields bool) error {
	if s.spool.isEmpty() {
		return nil
	}
	buffer := chunks.forCall(s.call)
	defer chunks.Put(buffer)

	for s.chargeSpool(); !s.spool.isEmpty(); s.chargeSpool() {
		data, err := s.spool.peek(*buffer)
		if err != nil {
			s.close() // its peer would otherwise wait for the lost bytes
			return err
		}

		rest, err := s.writeUntilPause(net.Buffers{data}, yields)
		if err != nil {
			return err
		}
		if len(rest) > 0 {
			s.spool.discard(len(data) - len(rest[0]))
			s.chargeSpool()
			return nil
		}
		s.spool.discard(len(data))
	}
	return nil
}

// finishSpool delivers the spool and the half-close behind it, to a backend whose client has left.
func (s *socket) finishSpool() error {
	if s.spool.isEmpty() {
		return nil
	}
	if err := s.flushSpool(false); err != nil {
		return socketError{err}
	}
	s.closeWrite()
	return nil
}

// canHandOver reports whether the socket can outlive this node's program. A pipe cannot.
func (s *socket) canHandOver() bool {
	_, ok := s.underlying().(sockets.Inheritable)
	return ok
}

// A pausedEnd describes one end of a paused tunnel to the next program.
type pausedEnd struct {
	Token   string `json:"token,omitempty"` // empty if Spilled has it
	Service string `json:"service"`         // of the route or forward
	Address string `json:"address"`         // the backend's, or the key of the forward's port

	Spilled *spilledEnd `json:"spilled,omitempty"` // set if the spool has a file

	Caller []byte `json:"caller,omitempty"` // at a route: its admission chain

	// At a forward:
	Client   string `json:"client,omitempty"`   // its address, which the system forgets when the connection ends
	Provider string `json:"provider,omitempty"` // its ID; empty if the tunnel has not opened yet
	Proxied  string `json:"proxied,omitempty"`  // the service that the client of an HTTP proxy has asked for
	ByMember bool   `json:"by_member,omitempty"`
	Ended    bool   `json:"ended,omitempty"`
}

// A spilledEnd describes the file of a spool. It holds the token, so that release 0.8 resets the connection instead of
// skipping the bytes in that file.
type spilledEnd struct {
	spoolExtent
	Token string `json:"token"`
}

// handOver keeps the socket for the next program. Its data is a line with end, followed by the spool's bytes in memory.
func (s *socket) handOver(set *sockets.Handover, name string, end pausedEnd) error {
	s.spool.mu.Lock()
	defer s.spool.mu.Unlock()

	var file *os.File
	if spilled := s.spool.file; spilled != nil {
		end.Spilled = &spilledEnd{spoolExtent: spilled.spoolExtent, Token: s.token}
		file = spilled.take()
	} else {
		end.Token = s.token
	}

	line, _ := json.Marshal(end) // cannot fail for this type
	if err := set.KeepConn(name, s.underlying(), slices.Concat(line, []byte("\n"), s.spool.tail), file); err != nil {
		return err
	}
	s.settle(sockets.PassedOn)
	return nil
}

// inheritSocket undoes handOver. It reports false if the data is malformed. The caller must close the socket, even then.
func inheritSocket(in sockets.Inherited, dir *SpoolDir) (s *socket, end pausedEnd, ok bool) {
	line, tail, _ := bytes.Cut(in.Data, []byte("\n"))
	err := json.Unmarshal(line, &end)
	s = newSocket(in.Conn)
	s.inherited = in.Settle
	s.token = end.Token
	s.spool.tail = tail
	s.spoolDir = dir

	if end.Spilled != nil && dir != nil {
		s.spool.file = dir.inherit(in.Spool, end.Spilled.spoolExtent)
		if s.spool.file != nil {
			s.token = end.Spilled.Token
		}
	}
	return s, end, err == nil && len(s.token) == tokenSize
}
