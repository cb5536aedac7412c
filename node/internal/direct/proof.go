package direct

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"time"
)

// A message is a kind of message on the new socket. Its value is its size.
type message int

const (
	// A hello fills a packet, so that a path that drops large ones fails before the stream moves.
	helloMessage message = 1500
	countMessage         = message(countOffset + 8 + sha256.Size)

	countOffset = len(Protocol) + 1
)

var errProof = errors.New("the other end does not hold the TLS session")

// A prover writes and verifies the messages of one end, with a key from the TLS session.
type prover struct {
	key  []byte
	edge bool
}

// encode returns the protocol's name, the sender, the count, padding, and the HMAC of these.
func (p prover) encode(kind message, count uint64) []byte {
	b := make([]byte, kind-sha256.Size)
	n := copy(b, Protocol)
	if p.edge {
		b[n] = 1 // marks the sender, so that a message cannot be reflected
	}
	binary.BigEndian.PutUint64(b[countOffset:], count)
	mac := hmac.New(sha256.New, p.key)
	mac.Write(b)
	return mac.Sum(b)
}

func (p prover) send(w io.Writer, kind message, count uint64) error {
	_, err := w.Write(p.encode(kind, count))
	return err
}

// receive reads and verifies a message of the other end, and returns its count.
func (p prover) receive(r io.Reader, kind message) (uint64, error) {
	b := make([]byte, kind)
	if _, err := io.ReadFull(r, b); err != nil {
		return 0, err
	}
	count := binary.BigEndian.Uint64(b[countOffset:])
	if !hmac.Equal(b, prover{p.key, !p.edge}.encode(kind, count)) {
		return 0, errProof
	}
	return count, nil
}

// greet exchanges hellos, starting with the edge's. The caller dials an address that its peer chose, so it sends
// nothing until it has verified the edge's hello.
func (p prover) greet(conn net.Conn, deadline time.Time) error {
	err := conn.SetDeadline(deadline)
	if err == nil && p.edge {
		err = p.send(conn, helloMessage, 0)
	}
	if err == nil {
		_, err = p.receive(conn, helloMessage)
	}
	if err == nil && !p.edge {
		err = p.send(conn, helloMessage, 0)
	}
	return cmp.Or(err, conn.SetDeadline(time.Time{}))
}
