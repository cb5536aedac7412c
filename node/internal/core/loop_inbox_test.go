package core

import (
	"testing"

	"github.com/g2g-net/g2g/pki"
)

// Members come and go, so one without waiting requests must take no memory.
func TestSharesForgetIdleMembers(t *testing.T) {
	var s shares
	for id := range byte(3) {
		admitted := 0
		for range 2 * MaxWaiting {
			if s.enter(pki.ID{id}) {
				admitted++
			}
		}
		if admitted != MaxWaiting {
			t.Errorf("%d requests of one member were admitted, want %d", admitted, MaxWaiting)
		}
		for range admitted {
			s.leave(pki.ID{id})
		}
	}
	if n := len(s.of); n > 0 {
		t.Errorf("%d members are still counted", n)
	}
}
