package proxy

import (
	"testing"

	"github.com/g2g-net/g2g/pki"
)

// Backends trust the text, so two IDs that share a slot must never get each other's.
func TestIDsInOneSlotKeepTheirText(t *testing.T) {
	for _, id := range []pki.ID{{7, 1}, {7, 1}, {7, 2}, {7, 1}} {
		if got, want := textOf(id), id.String(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
