package cli

import (
	"os"
	"testing"

	"github.com/g2g-net/g2g/node/config"
)

// NewNodeLog accepts valid formats and levels, and rejects an unknown level.
func TestNodeLog(t *testing.T) {
	for _, c := range []config.Log{{Format: "text", Level: "info"}, {Format: "json", Level: "debug"}, {Format: "text", Level: "error"}} {
		if _, err := NewNodeLog(os.Stderr, c); err != nil {
			t.Errorf("%+v: %v", c, err)
		}
	}
	if _, err := NewNodeLog(os.Stderr, config.Log{Format: "text", Level: "loud"}); err == nil {
		t.Error("level loud was accepted")
	}
}
