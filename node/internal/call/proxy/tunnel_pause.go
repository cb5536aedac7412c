package proxy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/mem"

	"github.com/g2g-net/g2g/node/internal/conn/handover"
)

// A tunnel outlives the restart of either node by pausing:
//
//  1. The restarting node announces the restart on its connections. Both ends then spool what they receive, so that the
//     stream empties however slowly the client and the backend read.
//  2. The caller's node stops reading from its client, and sends the mark: a message that equals the tunnel's token.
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

	inherited func(continued bool) // see settle; nil unless the socket is from the previous program

	spooling atomic.Bool
	spool    []byte // received but not yet written; owned by the goroutine that receives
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
func (s *socket) settle(continued bool) {
	if s.inherited != nil {
		s.inherited(continued)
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
	if len(s.spool) == 0 {
		rest, err := s.writeUntilPause(data, true)
		if err != nil || len(rest) == 0 {
			return err
		}
		data = rest
	}

	for _, b := range data {
		s.spool = append(s.spool, b...)
	}
	s.call.Keep(len(s.spool))
	if !s.call.Budget().CanSpool() { // the tunnel waits for its reader again
		return s.flushSpool(s.write)
	}
	return nil
}

// flushSpool empties the spool through write, which may fill it again.
func (s *socket) flushSpool(write func(net.Buffers) error) error {
	data := s.spool
	if len(data) == 0 {
		return nil
	}
	s.spool = nil
	s.call.Keep(len(data))
	err := write(net.Buffers{data})
	s.call.Keep(len(s.spool))
	return err
}

// finishSpool delivers the spool and the half-close behind it, to a backend whose client has left.
func (s *socket) finishSpool() error {
	if len(s.spool) == 0 {
		return nil
	}
	if err := s.flushSpool(s.write); err != nil {
		return socketError{err}
	}
	s.closeWrite()
	return nil
}

// canHandOver reports whether the socket can outlive this node's program. A pipe cannot.
func (s *socket) canHandOver() bool {
	_, ok := s.underlying().(handover.Socket)
	return ok
}

// A pausedEnd describes one end of a paused tunnel to the next program.
type pausedEnd struct {
	Token   string `json:"token"`
	Service string `json:"service"` // of the route or forward
	Address string `json:"address"` // the backend's, or the key of the forward's port

	Caller []byte `json:"caller,omitempty"` // at a route: its admission chain

	// At a forward:
	Client   string `json:"client,omitempty"`   // its address, which the system forgets when the connection ends
	Provider string `json:"provider,omitempty"` // its ID; empty if the tunnel has not opened yet
	Proxied  string `json:"proxied,omitempty"`  // the service that the client of an HTTP proxy has asked for
	ByMember bool   `json:"by_member,omitempty"`
	Ended    bool   `json:"ended,omitempty"`
}

// handOver keeps the socket for the next program. Its data is a line with end, followed by the spool.
func (s *socket) handOver(set *handover.Set, name string, end pausedEnd) error {
	end.Token = s.token
	line, _ := json.Marshal(end) // cannot fail for this type
	return set.KeepConn(name, s.underlying(), slices.Concat(line, []byte("\n"), s.spool))
}

// inheritSocket undoes handOver. It reports false if the data is malformed.
func inheritSocket(in handover.Inherited) (s *socket, end pausedEnd, ok bool) {
	line, spool, _ := bytes.Cut(in.Data, []byte("\n"))
	err := json.Unmarshal(line, &end)
	s = newSocket(in.Conn)
	s.inherited = in.Settle
	s.token = end.Token
	s.spool = spool
	return s, end, err == nil && len(end.Token) == tokenSize
}
