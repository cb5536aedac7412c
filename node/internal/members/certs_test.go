package members

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// A certificate is renewed by the wall clock, also on a machine that slept past its expiry or whose clock was ahead when
// it was issued. The times must have no monotonic reading, because the monotonic clock shows neither case.
func TestRenewalUsesTheWallClock(t *testing.T) {
	now := time.Now()
	cert := pki.CertificateClaims{NotBefore: now.Add(-pki.CertificateBackdate).Round(0), NotAfter: now.Add(24 * time.Hour).Round(0)}
	for _, jitter := range []byte{0, 255} {
		r := renewalOf(now, cert, 24*time.Hour, jitter)
		if r.at != r.at.Round(0) || r.begins != r.begins.Round(0) { // Round(0) strips a monotonic reading
			t.Errorf("a time has a monotonic reading: %s, %s", r.at, r.begins)
		}
		for _, c := range []struct {
			after time.Duration
			due   bool
		}{
			// The renewal is due after 56% to 66% of the lifetime, which is 13.4 h to 15.8 h.
			{0, false}, {13 * time.Hour, false}, {16 * time.Hour, true}, {72 * time.Hour, true},
			// It is also due if the clock is set back to before the certificate's start, an hour before issuance.
			{-30 * time.Minute, false}, {-2 * time.Hour, true}, {-365 * 24 * time.Hour, true},
		} {
			if got := r.due(now.Round(0).Add(c.after)); got != c.due {
				t.Errorf("jitter %d, %s after issuance: got due=%t, want %t", jitter, c.after, got, c.due)
			}
		}
	}
}
