package wire

import (
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// maxText limits a peer's text that is shown to a user, in bytes.
const maxText = 512

// CheckHello returns an error if the joiner does not support this protocol version.
func CheckHello(pb *gossippb.RegisterHello) error {
	if low, high := pb.GetProtocolMin(), pb.GetProtocolMax(); !supports(low, high) {
		return fmt.Errorf("read hello: the joiner speaks protocol %d to %d, this node %d", low, high, ProtocolVersion)
	}
	return nil
}

// A Welcome is an acceptor's verified description of itself and its network.
type Welcome struct {
	Genesis      pki.Genesis
	MemberRecord *view.MemberRecord // of the acceptor, a server-mode member of that network
	Nonce        [pki.NonceSize]byte
	Time         time.Time // the acceptor's clock, used only to explain a refusal
}

// ParseWelcome verifies, at the joiner, that the acceptor belongs to the token's network. The
// caller must check that the member record belongs to the connection's peer.
func ParseWelcome(now time.Time, pb *gossippb.RegisterWelcome, network pki.Pin) (w Welcome, err error) {
	defer reject(&w, &err, "read welcome")
	if pb.GetProtocol() != ProtocolVersion {
		return w, fmt.Errorf("the remote node chose protocol version %d, but this node uses version %d",
			pb.GetProtocol(), ProtocolVersion)
	}
	if n := len(pb.GetNonce()); n != pki.NonceSize {
		return w, fmt.Errorf("nonce is %d bytes long, expected %d", n, pki.NonceSize)
	}
	if w.Genesis, err = pki.ParseGenesis(pb.GetGenesis()); err != nil {
		return w, err
	}
	if w.Genesis.Network().Pin() != network {
		return w, errors.New("the remote node and the token belong to different networks")
	}
	if w.MemberRecord, err = NewGate(w.Genesis).MemberRecord(now, pb.GetContact()); err != nil {
		return w, err
	}
	if w.MemberRecord.Mode != pki.Server {
		return w, fmt.Errorf("the remote node is in %s mode and cannot admit nodes", w.MemberRecord.Mode)
	}
	w.Nonce, w.Time = [pki.NonceSize]byte(pb.GetNonce()), time.UnixMilli(pb.GetTimeMs())
	return w, nil
}

// A Registration is a joiner's request, as validated by the acceptor.
type Registration struct {
	Claim        pki.Claim          // its signatures are not verified yet; see pki.Claim.Verify
	MemberRecord *view.MemberRecord // of the joiner, without chain
	Addresses    []string           // the nominator's registration addresses, from the token
}

// RegisterClaim validates a joiner's request, given the acceptor's own exporter value and nonce for
// this connection.
func (g *Gate) RegisterClaim(now time.Time, pb *gossippb.RegisterClaim, exporter [pki.ExporterSize]byte, nonce [pki.NonceSize]byte, acceptor pki.ID) (r Registration, err error) {
	defer reject(&r, &err, "read claim")
	if n := len(pb.GetNominator()); n != pki.PinSize {
		return r, fmt.Errorf("nominator pin is %d bytes long, expected %d", n, pki.PinSize)
	}
	r.Addresses = pb.GetNominatorAddresses()
	if err := checkAddresses("nominator addresses", r.Addresses, pki.MaxTokenAddresses); err != nil {
		return r, err
	}
	r.Claim, r.MemberRecord, err = g.claim(now, pb, acceptor, pki.Pin(pb.GetNominator()), exporter, nonce)
	return r, err
}

// EncodeRegisterClaim returns the message that carries a joiner's claim to the acceptor.
func EncodeRegisterClaim(c pki.Claim, record *view.MemberRecord, token pki.Token) *gossippb.RegisterClaim {
	return &gossippb.RegisterClaim{
		TokenKey: c.TokenKey[:], Mode: mode(c.Binding.Mode), Contact: Envelope(record.Envelope),
		TokenSeal: c.TokenSignature, IdentitySeal: c.IdentitySignature,
		Nominator: token.Nominator[:], NominatorAddresses: token.Addresses,
	}
}

// An Admitted is the nominator's decision, as verified by the joiner.
type Admitted struct {
	Chain         pki.Chain            // the joiner's own
	Observed      string               // the joiner's host as the acceptor saw it
	MemberRecords []*view.MemberRecord // peers to begin with
}

// Admitted verifies, at the joiner, that an admission has the token's mode and is signed by the
// token's nominator. The acceptor is not trusted.
func (g *Gate) Admitted(now time.Time, pb *gossippb.RegisterAdmitted, joiner pki.Key, mode pki.Mode, nominator pki.Pin) (a Admitted, err error) {
	defer reject(&a, &err, "read admission")
	if a.Chain, err = g.admission(pb.GetChain(), joiner, mode, nominator); err != nil {
		return a, err
	}
	a.Observed = pb.GetObservedAddress()
	if err := ParseObserved(a.Observed); err != nil {
		return a, err
	}
	a.MemberRecords, err = g.introduced(now, pb.GetContacts())
	return a, err
}

// ParseDone returns why the acceptor could not dial the joiner back, or "" if it could.
func ParseDone(pb *gossippb.RegisterDone) (why string, err error) {
	defer reject(&why, &err, "read registration result")
	if pb.GetDialBackError() == "" {
		return "", nil
	}
	return checkText("dial-back error", pb.GetDialBackError())
}

// checkText returns s, a peer's text that is shown to a user, if it is non-empty, short and
// printable. The text is called what in errors.
func checkText(what, s string) (string, error) {
	if s == "" || len(s) > maxText {
		return "", fmt.Errorf("%s is %d bytes long, expected 1 to %d", what, len(s), maxText)
	}
	if strings.ContainsFunc(s, func(c rune) bool { return !unicode.IsPrint(c) || c == unicode.ReplacementChar }) {
		return "", fmt.Errorf("%s %q contains non-printable characters", what, s)
	}
	return s, nil
}
