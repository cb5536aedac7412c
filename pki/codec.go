package pki

import (
	"encoding/binary"
	"errors"
	"fmt"
)

var errTrailing = errors.New("unexpected trailing bytes")

// A writer appends the fields of a record. Integers are big-endian, and variable-length fields have
// a length prefix.
type writer []byte

func (w *writer) u8(v uint8)      { *w = append(*w, v) }
func (w *writer) u16(v uint16)    { *w = binary.BigEndian.AppendUint16(*w, v) }
func (w *writer) u32(v uint32)    { *w = binary.BigEndian.AppendUint32(*w, v) }
func (w *writer) u64(v uint64)    { *w = binary.BigEndian.AppendUint64(*w, v) }
func (w *writer) raw(b []byte)    { *w = append(*w, b...) }
func (w *writer) time(unix int64) { w.u64(uint64(unix)) } //nolint:gosec // two's complement on the wire

// short appends a field of at most 255 bytes. The caller must have checked the length.
func (w *writer) short(b []byte) {
	w.u8(uint8(len(b))) //nolint:gosec // bounded by every caller
	w.raw(b)
}

// A reader reads the fields of a record. After the first error, all further fields are zero and
// done returns that error.
type reader struct {
	b   []byte
	err error
}

// fail records err and discards the remaining input, unless an earlier error is already recorded.
func (r *reader) fail(err error) {
	if r.err == nil {
		r.err, r.b = err, nil
	}
}

// raw returns the next n bytes without copying them. After an error, it returns up to 255 zeros, so
// that callers can convert the result to an array without checking for errors.
func (r *reader) raw(n int) []byte {
	if r.err != nil || len(r.b) < n {
		r.fail(fmt.Errorf("truncated input: %d bytes left, need %d", len(r.b), n))
		return make([]byte, min(n, 255))
	}
	out := r.b[:n]
	r.b = r.b[n:]
	return out
}

func (r *reader) u8() uint8     { return r.raw(1)[0] }
func (r *reader) u16() uint16   { return binary.BigEndian.Uint16(r.raw(2)) }
func (r *reader) u32() uint32   { return binary.BigEndian.Uint32(r.raw(4)) }
func (r *reader) u64() uint64   { return binary.BigEndian.Uint64(r.raw(8)) }
func (r *reader) time() int64   { return int64(r.u64()) } //nolint:gosec // two's complement on the wire
func (r *reader) short() []byte { return r.raw(int(r.u8())) }

func (r *reader) id() ID             { return ID(r.raw(len(ID{}))) }
func (r *reader) key() Key           { return Key(r.raw(len(Key{}))) }
func (r *reader) network() NetworkID { return NetworkID(r.raw(len(NetworkID{}))) }

// version reads and checks the version byte that starts every record.
func (r *reader) version(want uint8) {
	if v := r.u8(); r.err == nil && v != want {
		r.fail(fmt.Errorf("unsupported version %d, expected %d", v, want))
	}
}

// flag reads a boolean, which must be 0 or 1.
func (r *reader) flag() bool {
	v := r.u8()
	if v > 1 {
		r.fail(fmt.Errorf("flag %d is neither 0 nor 1", v))
	}
	return v == 1
}

func (r *reader) mode() Mode {
	m := Mode(r.u8())
	if r.err == nil && !m.Valid() {
		r.fail(fmt.Errorf("mode %d is unknown", uint8(m)))
	}
	return m
}

// done returns the first error, or errTrailing if bytes remain after the last field.
func (r *reader) done() error {
	if r.err == nil && len(r.b) > 0 {
		return errTrailing
	}
	return r.err
}

func boolByte(b bool) uint8 {
	if b {
		return 1
	}
	return 0
}
