package sockets

import (
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
)

// The names and the data of handover items pass between releases, so they must stay readable.

// A HandoverItem is an open file, which may be nil, with what the next program must know about it.
type HandoverItem struct {
	Name string
	File *os.File
	Data []byte
}

// The names of items.
const (
	KindLock     = "lock"     // state.db, which holds the lock of the data directory
	KindListener = "listener" // its data is its key; see ListenerKey
	KindClient   = "client"   // the caller's end of a paused tunnel
	KindBackend  = "backend"  // the provider's end
	KindSpool    = "spool"    // a file with data for the paused tunnel in the previous item
	KindState    = "state"    // what the node remembers besides; it has no file
)

// AdminKey is the key of the admin socket's listener.
const AdminKey = "admin"

// ListenerKey identifies a listener by its configured address. The purpose distinguishes those whose port the system chooses.
func ListenerKey(address, purpose string) string {
	if strings.HasSuffix(address, ":0") {
		return address + " " + purpose
	}
	return address
}

// An Inheritable is a connection or a listener that can outlive its program.
type Inheritable interface {
	// File returns a duplicate, after which CloseItems no longer ends the socket.
	File() (*os.File, error)
	Close() error
}

// A Handover is safe for concurrent use. The zero value has inherited nothing.
type Handover struct {
	mu        sync.Mutex
	listeners map[string][]net.Listener // inherited and not yet taken, by key
	inherited []pausedConn              // likewise
	outcomes  Outcomes
	unsettled int // see Unsettled
	kept      []HandoverItem
	unkept    int // see Unkept
}

// A pausedConn is the item of a paused connection, with the file of its item KindSpool, which may be nil.
type pausedConn struct {
	HandoverItem
	spool *os.File
}

func (c pausedConn) close() {
	_ = c.File.Close()
	_ = c.spool.Close() // a nil file is only an error
}

// InheritListener adds a listener of the previous program.
func (s *Handover) InheritListener(key string, l net.Listener) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listeners == nil {
		s.listeners = map[string][]net.Listener{}
	}
	s.listeners[key] = append(s.listeners[key], l)
}

// InheritConn adds an item KindClient, KindBackend or KindSpool of the previous program. They must be added in their order.
func (s *Handover) InheritConn(item HandoverItem) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch last := len(s.inherited) - 1; {
	case item.Name != KindSpool:
		s.inherited = append(s.inherited, pausedConn{HandoverItem: item})
		s.outcomes.Paused++
		s.unsettled++
	case last >= 0:
		s.inherited[last].spool = item.File
	default:
		_ = item.File.Close()
	}
}

// TakeListener returns an inherited listener, or nil.
func (s *Handover) TakeListener(key string) net.Listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	listeners := s.listeners[key]
	if len(listeners) == 0 {
		return nil
	}
	s.listeners[key] = listeners[1:]
	return listeners[0]
}

// An Inherited is a paused connection of the previous program.
type Inherited struct {
	Conn  net.Conn
	Data  []byte
	Spool *os.File // may be nil

	// Settle records what has become of the connection. Only its first call counts.
	Settle func(Outcome)
}

// An Outcome is what a program has done with an inherited connection.
type Outcome int

// The outcomes.
const (
	Continued Outcome = iota
	Reset
	PassedOn // to the next program, while it was still paused
)

// TakeConns passes each inherited connection with the given name to adopt. It closes those for which adopt returns false.
func (s *Handover) TakeConns(name string, adopt func(Inherited) bool) {
	s.mu.Lock()
	hasName := func(c pausedConn) bool { return c.Name == name }
	all := slices.Clone(s.inherited)
	s.inherited = slices.DeleteFunc(s.inherited, hasName)
	s.mu.Unlock()

	for _, c := range all {
		if !hasName(c) {
			continue
		}
		settle := s.settler()
		conn, err := net.FileConn(c.File)
		if err != nil {
			c.close()
			settle(Reset)
			continue
		}

		_ = c.File.Close() // conn is a duplicate
		if !adopt(Inherited{Conn: conn, Data: c.Data, Spool: c.spool, Settle: settle}) {
			_ = conn.Close()
			c.close()
			settle(Reset)
		}
	}
}

func (s *Handover) settler() func(Outcome) {
	settled := false
	return func(outcome Outcome) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !settled {
			settled = true
			s.settle(outcome)
		}
	}
}

// settle counts the outcome of one connection. The caller holds the lock.
func (s *Handover) settle(outcome Outcome) {
	s.unsettled--
	switch outcome {
	case Continued:
		s.outcomes.Paused--
	case Reset:
		s.outcomes.Paused--
		s.outcomes.Reset++
	case PassedOn: // the next restart reports its fate
	}
}

// Unsettled returns the number of inherited connections that this program may yet continue.
func (s *Handover) Unsettled() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unsettled
}

// Outcomes counts the inherited connections that have not continued.
type Outcomes struct {
	Reset  int
	Paused int // they may yet continue
}

// Outcomes returns what has become of the inherited connections so far.
func (s *Handover) Outcomes() Outcomes {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.outcomes
}

// CloseUnused closes what was inherited and has not been taken.
func (s *Handover) CloseUnused() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, listeners := range s.listeners {
		for _, l := range listeners {
			_ = l.Close()
		}
	}
	for _, c := range s.inherited {
		c.close()
		s.settle(Reset)
	}
	s.listeners = nil
	s.inherited = nil
}

// KeepListener closes l, but keeps its socket open, so that new connections wait in the kernel for the next program.
// If that fails, l is left as it is, and the next program binds the address again.
func (s *Handover) KeepListener(key string, l net.Listener) {
	if socket, ok := l.(Inheritable); ok {
		_ = s.keep(KindListener, socket, []byte(key), nil)
	}
}

// KeepConn is like KeepListener for a paused connection. It takes over spool, which may be nil.
func (s *Handover) KeepConn(name string, conn net.Conn, data []byte, spool *os.File) error {
	err := errors.ErrUnsupported
	if socket, ok := conn.(Inheritable); ok {
		err = s.keep(name, socket, data, spool)
	}
	if err != nil {
		_ = spool.Close()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.unkept++
	}
	return err
}

// Unkept returns how often KeepConn has failed, as it does when the process has no descriptors left.
func (s *Handover) Unkept() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unkept
}

func (s *Handover) keep(name string, socket Inheritable, data []byte, spool *os.File) error {
	file, err := socket.File()
	if err != nil {
		return err
	}
	_ = socket.Close()

	s.mu.Lock()
	defer s.mu.Unlock()
	s.kept = append(s.kept, HandoverItem{Name: name, File: file, Data: data})
	if spool != nil {
		s.kept = append(s.kept, HandoverItem{Name: KindSpool, File: spool})
	}
	return nil
}

// KeptConns returns the number of paused connections that are kept.
func (s *Handover) KeptConns() (count int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, item := range s.kept {
		if item.Name == KindClient || item.Name == KindBackend {
			count++
		}
	}
	return count
}

// TakeKept returns the items for the next program, which the caller then owns.
func (s *Handover) TakeKept() []HandoverItem {
	s.mu.Lock()
	defer s.mu.Unlock()
	kept := s.kept
	s.kept = nil
	return kept
}

// CloseItems closes the files of items. That resets a paused connection.
func CloseItems(items []HandoverItem) {
	for _, item := range items {
		_ = item.File.Close() // a nil file is only an error
	}
}
