package monitor

import (
	"testing"

	"github.com/g2g-net/g2g/node/internal/base/linked"
)

func TestImportSuppressesTheNodesWarning(t *testing.T) {
	if !linked.Monitor {
		t.Error("a program that imports this package would be warned that nothing serves Config.Monitor.Listen")
	}
}
