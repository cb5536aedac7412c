package transport

import (
	"io"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/pki"
)

// Only a FIN that an exit would explain reaches the resumable connections with that peer.
func TestWhichFINsSuggestAnExit(t *testing.T) {
	const relay = "198.51.100.1:7401"
	peer := pki.CertificateClaims{ID: pki.ID{1}}
	for name, c := range map[string]struct {
		carrierVia string
		closed     *connection
		err        error
		want       bool
	}{
		"direct":                        {"", &connection{claims: peer}, io.EOF, true},
		"both relayed":                  {relay, &connection{claims: peer, via: relay}, io.EOF, true},
		"relayed, beside a direct one":  {"", &connection{claims: peer, via: relay}, io.EOF, false},
		"a carrier that never attached": {"", &connection{claims: peer, attaches: true}, io.EOF, false},
		"a reset":                       {"", &connection{claims: peer}, syscall.ECONNRESET, false},
		"another peer":                  {"", &connection{claims: pki.CertificateClaims{ID: pki.ID{2}}}, io.EOF, false},
		"a registration":                {"", &connection{}, io.EOF, false},
	} {
		r := NewRegistry()
		s := new(resumable)
		s.entry = &connection{claims: peer, resumable: s}
		s.carrier.Store(&carrier{entry: &connection{via: c.carrierVia}})
		r.enter(s.entry)

		c.closed.registry.Store(r)
		c.closed.noteFailure(c.err, true)
		if got := s.lastFIN.Load() != 0; got != c.want {
			t.Errorf("%s: noted as a FIN: %t, want %t", name, got, c.want)
		}
	}
}
