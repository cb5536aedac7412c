// Package relay passes connections on to members that their callers cannot reach. Such a member is
// called an edge. TLS runs from the caller to the edge, so a relay only copies bytes.
//
// The package owns the relay's side: sessions, tickets, limits and pacing. It must not terminate
// the relayed TLS or decide which relays a node uses. See "Relays" in docs/internals/protocol.md.
package relay

import (
	"bytes"
	"crypto/tls"
	"encoding/base32"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"

	"github.com/g2g-net/g2g/pki"
)

const (
	// MaxRecord limits the first TLS record of a connection that is to be relayed.
	MaxRecord = 4 << 10

	pickupMagic  = "g2g-relay1"
	observeMagic = "g2g-relay2"
	recordHeader = 5
	recordType   = 22 // a TLS handshake
)

var nameEncoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// A Ticket identifies a connection that waits for its edge.
type Ticket [16]byte

// Pickup returns what an edge sends on a new connection to have it joined to the waiting one.
func (t Ticket) Pickup() []byte { return append([]byte(pickupMagic), t[:]...) }

// ObservedPickup is like Pickup, but the relay first replies with the address at which it sees the edge.
func (t Ticket) ObservedPickup() []byte { return append([]byte(observeMagic), t[:]...) }

// ServerName returns the TLS server name that makes a connection a pickup over TLS.
func (t Ticket) ServerName() string { return "t" + nameEncoding.EncodeToString(t[:]) }

// edgeKey is the part of an edge's ID that a server name contains.
type edgeKey [16]byte

func keyOf(id pki.ID) edgeKey { return edgeKey(id[:len(edgeKey{})]) }

// ServerName returns the TLS server name that asks a relay for a connection to an edge, for the
// calls of programs or for gossip.
func ServerName(edge pki.ID, programs bool) string {
	key, prefix := keyOf(edge), "g"
	if programs {
		prefix = "p"
	}
	return prefix + nameEncoding.EncodeToString(key[:])
}

// ForPrograms reports whether a [ServerName] is for the calls of programs.
func ForPrograms(name string) bool { return strings.HasPrefix(name, "p") }

// An Opening is the start of a connection to the gossip port.
type Opening struct {
	Bytes   []byte  // everything that was read
	Ticket  *Ticket // set if an edge is picking up a connection
	Observe bool    // the pickup is a [Ticket.ObservedPickup]
	TLS     bool    // the pickup is a ClientHello with [Ticket.ServerName]

	named    bool // the connection is for an edge
	edge     edgeKey
	programs bool
}

// ReadOpening reads just enough of a connection to identify its destination.
func ReadOpening(r io.Reader) (o Opening, err error) {
	o.Bytes = make([]byte, recordHeader)
	if _, err := io.ReadFull(r, o.Bytes); err != nil {
		return o, err
	}
	// The last two bytes of a TLS record header hold its length. Both kinds of pickup begin with the same five bytes.
	size := recordHeader + int(binary.BigEndian.Uint16(o.Bytes[3:]))
	pickup := strings.HasPrefix(pickupMagic, string(o.Bytes))
	if pickup {
		size = len(Ticket{}.Pickup())
	} else if o.Bytes[0] != recordType || size > MaxRecord {
		return o, nil
	}
	o.Bytes = append(o.Bytes, make([]byte, size-recordHeader)...)
	if _, err := io.ReadFull(r, o.Bytes[recordHeader:]); err != nil {
		return o, err
	}
	o.Observe = bytes.HasPrefix(o.Bytes, []byte(observeMagic))
	if o.Observe || bytes.HasPrefix(o.Bytes, []byte(pickupMagic)) {
		o.Ticket = (*Ticket)(o.Bytes[len(pickupMagic):])
	} else if !pickup {
		o.parseName(serverName(o.Bytes))
	}
	return o, nil
}

// parseName fills in the ticket or the edge that a TLS server name encodes. It ignores any other name.
func (o *Opening) parseName(name string) {
	switch key, err := nameEncoding.DecodeString(name[min(1, len(name)):]); {
	case err != nil || len(key) != len(o.edge):
	case name[0] == 't':
		o.Ticket, o.TLS = (*Ticket)(key), true
	case name[0] == 'g' || name[0] == 'p':
		o.named = true
		o.edge = edgeKey(key)
		o.programs = ForPrograms(name)
	}
}

// serverName returns the name in a ClientHello. It lets crypto/tls parse the record, and then ends
// the handshake.
func serverName(record []byte) (name string) {
	config := &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			name = hello.ServerName
			return nil, errors.ErrUnsupported
		},
	}
	_ = tls.Server(recorded{reader: bytes.NewReader(record)}, config).Handshake()
	return name
}

// recorded is a connection that replays bytes and discards its output.
type recorded struct {
	net.Conn
	reader io.Reader
}

func (r recorded) Read(b []byte) (int, error) { return r.reader.Read(b) }
func (recorded) Write(b []byte) (int, error)  { return len(b), nil }
