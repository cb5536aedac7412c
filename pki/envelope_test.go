package pki

import (
	"bytes"
	"encoding/hex"
	"errors"
	"testing"
)

var domains = []Domain{
	DomainGenesis, DomainAdmission, DomainCertificate, DomainNomination, DomainMemberRecord, DomainSignature, DomainRevocation,
	DomainGrant, DomainBroadcast, DomainQuery, DomainManifest, DomainPurge, DomainRegisterToken, DomainRegisterIdentity,
}

// A signature verifies in the domain that it was made for, and fails with ErrSignature in the others.
func TestSignatureVerifiesInOneDomainOnly(t *testing.T) {
	i := namedIdentity(t, "a")
	for _, signedFor := range domains {
		e, err := i.Sign(signedFor, NetworkID{1}, []byte("payload"))
		noError(t, err)
		for _, verifiedFor := range domains {
			if err := e.Verify(verifiedFor, NetworkID{1}); (err == nil) != (signedFor == verifiedFor) || (err != nil && !errors.Is(err, ErrSignature)) {
				t.Errorf("signed for %s, verified for %s: got error %v, want ErrSeal exactly if the domains differ",
					signedFor, verifiedFor, err)
			}
		}
	}
}

// Verify returns ErrSignature if the key, payload, signature or network differs from what was signed. An oversized payload has
// its own error.
func TestSignatureRefusesTampering(t *testing.T) {
	i := namedIdentity(t, "a")
	payload, network := []byte("payload"), NetworkID{1}
	good, err := i.Sign(DomainMemberRecord, network, payload)
	noError(t, err)
	noError(t, good.Verify(DomainMemberRecord, network))
	key := i.Key()
	withSignature := func(signature []byte) Envelope { return Envelope{Key: key, Payload: payload, Signature: signature} }
	for name, e := range map[string]Envelope{
		"another key":       {Key: namedIdentity(t, "b").Key(), Payload: payload, Signature: good.Signature},
		"no key":            {Payload: payload, Signature: good.Signature},
		"longer payload":    {Key: key, Payload: append(payload[:7:7], 0), Signature: good.Signature},
		"shorter payload":   {Key: key, Payload: payload[:6], Signature: good.Signature},
		"no payload":        {Key: key, Signature: good.Signature},
		"no signature":      withSignature(nil),
		"short signature":   withSignature(good.Signature[:63]),
		"long signature":    withSignature(append(good.Signature[:64:64], 0)),
		"zero signature":    withSignature(make([]byte, 64)),
		"malleated (S + L)": withSignature(malleateSignature(good.Signature)),
	} {
		if err := e.Verify(DomainMemberRecord, network); !errors.Is(err, ErrSignature) {
			t.Errorf("%s: got error %v, want ErrSeal", name, err)
		}
	}
	for bit := range SignatureSize * 8 {
		if err := withSignature(flipBit(good.Signature, bit)).Verify(DomainMemberRecord, network); !errors.Is(err, ErrSignature) {
			t.Errorf("signature bit %d flipped: got error %v, want ErrSeal", bit, err)
		}
	}
	for _, other := range []NetworkID{{}, {2}, {0: 1, 31: 1}} {
		if err := good.Verify(DomainMemberRecord, other); !errors.Is(err, ErrSignature) {
			t.Errorf("in network %s: got error %v, want ErrSeal", other, err)
		}
	}
	oversized := Envelope{Key: key, Payload: make([]byte, MaxPayload+1), Signature: good.Signature}
	expectRejected(t, nil, oversized.Verify(DomainMemberRecord, network), "payload is too large: 6145 bytes (maximum 6144)")
}

// Fields are length-prefixed, so different inputs never produce the same signed message.
func TestSignedMessageIsUnambiguous(t *testing.T) {
	seen := map[string]string{}
	for _, d := range []Domain{"", "a", "ab", "b", "a\x00"} {
		for _, payload := range []string{"", "a", "b", "ab", "\x00", "\x00\x00"} {
			for _, network := range []NetworkID{{}, {'a'}, {'b'}, {31: 'a'}} {
				message := string(signedMessage(d, network, []byte(payload)))
				inputs := string(d) + "|" + payload + "|" + network.String()
				if other, ok := seen[message]; ok {
					t.Errorf("%q and %q produce the same signed message", inputs, other)
				}
				seen[message] = inputs
			}
		}
	}
}

// Anyone can forge a signature for a small-order key. The test finds forgeries that crypto/ed25519 accepts, and checks that
// Verify rejects them.
func TestSignatureOfWeakKeyIsRefused(t *testing.T) {
	message := signedMessage(DomainMemberRecord, NetworkID{1}, []byte("payload"))
	forgeries := 0
	for _, y := range smallOrder {
		for _, signBit := range []byte{0, 0x80} {
			b, err := hex.DecodeString(y)
			noError(t, err)
			key := Key(b)
			key[31] |= signBit
			if signature := forgeSignature(key, message); signature != nil {
				forgeries++
				expectRejected(t, nil, Envelope{Key: key, Payload: []byte("payload"), Signature: signature}.Verify(DomainMemberRecord, NetworkID{1}), "invalid signature")
			}
		}
	}
	// Not every weak key has a forgery for this message, but enough must for the test to be meaningful.
	if forgeries < 8 {
		t.Errorf("test setup: forged %d signatures, want at least 8", forgeries)
	}
	if namedIdentity(t, "a").Key().weak() {
		t.Error("weak() = true for a normally generated key")
	}
}

// An envelope survives a round trip and still verifies, for payload sizes from 0 to MaxPayload.
func TestEnvelopeParses(t *testing.T) {
	for _, size := range []int{0, 1, 255, 256, MaxPayload} {
		e, err := namedIdentity(t, "a").Sign(DomainMemberRecord, NetworkID{1}, bytes.Repeat([]byte{7}, size))
		noError(t, err)
		b := e.AppendBinary([]byte("before"))[6:] // the encoding follows the 6 existing bytes
		got, err := ParseEnvelope(b)
		noError(t, err)
		noError(t, got.Verify(DomainMemberRecord, NetworkID{1}))
		if !bytes.Equal(got.AppendBinary(nil), b) {
			t.Errorf("an envelope with a payload of %d bytes changed in a round trip", size)
		}
	}
}

// A parsed envelope must not change when the caller reuses the input buffer.
func TestEnvelopeDoesNotAliasInput(t *testing.T) {
	e, err := namedIdentity(t, "a").Sign(DomainMemberRecord, NetworkID{1}, []byte("payload"))
	noError(t, err)
	b := e.AppendBinary(nil)
	got, err := ParseEnvelope(b)
	noError(t, err)
	clear(b)
	if string(got.Payload) != "payload" || got.Verify(DomainMemberRecord, NetworkID{1}) != nil {
		t.Error("the envelope changed with its input")
	}
}

// ParseEnvelope rejects truncated input, trailing bytes and an oversized payload.
func TestParseEnvelopeRefuses(t *testing.T) {
	e, err := namedIdentity(t, "a").Sign(DomainMemberRecord, NetworkID{1}, []byte("payload"))
	noError(t, err)
	good := e.AppendBinary(nil) // 32 bytes of key, 2 of length, 7 of payload and 64 of signature
	// The key, followed by a payload length of MaxPayload+1.
	oversizedHeader := append(append([]byte(nil), good[:32]...), 0x18, 0x01)
	for _, c := range []struct {
		b    []byte
		want string
	}{
		{nil, "parse envelope: truncated input: 0 bytes left, need 32"},
		{good[:31], "parse envelope: truncated input: 31 bytes left, need 32"},
		{good[:33], "parse envelope: truncated input: 1 bytes left, need 2"},
		{good[:40], "parse envelope: truncated input: 6 bytes left, need 7"},
		{good[:41], "parse envelope: truncated input: 0 bytes left, need 64"},
		{good[:104], "parse envelope: truncated input: 63 bytes left, need 64"},
		{append(good[:105:105], 0), "parse envelope: unexpected trailing bytes"},
		{oversizedHeader, "parse envelope: payload is too large: 6145 bytes (maximum 6144)"},
		{append(oversizedHeader, make([]byte, 6145+64)...), "parse envelope: payload is too large: 6145 bytes (maximum 6144)"},
	} {
		got, err := ParseEnvelope(c.b)
		expectRejected(t, got, err, c.want)
	}
}
