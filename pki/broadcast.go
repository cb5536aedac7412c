package pki

import (
	"bytes"
	"fmt"
)

const (
	// MaxBroadcast is the maximum size of a broadcast's payload, in bytes.
	MaxBroadcast = 1024

	broadcastVersion = 1
)

// A Broadcast is a small, named message from one member to all others. Sender and Number together
// identify it.
type Broadcast struct {
	Sender Key
	// Number is the send time in Unix milliseconds on the sender's clock. It increases with every
	// broadcast from that sender, unless the clock is set back by more than Tolerance.
	Number  uint64
	Name    string // see EncodeMessageName
	Payload []byte
}

// Check returns an error if the name is invalid or the payload exceeds [MaxBroadcast].
func (b Broadcast) Check() error {
	if _, err := EncodeMessageName(b.Name); err != nil {
		return fmt.Errorf("broadcast: %w", err)
	}
	if len(b.Payload) > MaxBroadcast {
		return fmt.Errorf("broadcast: payload is too large: %d bytes (maximum %d)", len(b.Payload), MaxBroadcast)
	}
	return nil
}

// Sign validates the broadcast and returns it in an envelope signed by sender.
func (b Broadcast) Sign(sender *Identity, network NetworkID) (Envelope, error) {
	if err := b.Check(); err != nil {
		return Envelope{}, err
	}
	name, _ := EncodeMessageName(b.Name) // validated by Check
	w := make(writer, 0, 128+len(b.Payload))
	w.u8(broadcastVersion)
	w.u64(b.Number)
	w.short([]byte(name))
	w.raw(b.Payload)
	return sender.Sign(DomainBroadcast, network, w)
}

// OpenBroadcast verifies the envelope's signature, then parses and validates the broadcast in it.
// It does not check that the sender is a member.
func OpenBroadcast(e Envelope, network NetworkID) (Broadcast, error) {
	if err := e.Verify(DomainBroadcast, network); err != nil {
		return Broadcast{}, fmt.Errorf("open broadcast: %w", err)
	}
	r := reader{b: e.Payload}
	r.version(broadcastVersion)
	b := Broadcast{Sender: e.Key, Number: r.u64(), Name: string(r.short()), Payload: bytes.Clone(r.raw(len(r.b)))}
	err := r.done()
	// The name is still in its wire form, which must pass CheckName.
	if err == nil {
		if err = CheckName(b.Name); err != nil {
			err = fmt.Errorf("broadcast: %w", err)
		}
	}
	if err == nil {
		b.Name = DecodeMessageName(b.Name)
		err = b.Check()
	}
	if err != nil {
		return Broadcast{}, fmt.Errorf("open broadcast: %w", err)
	}
	return b, nil
}
