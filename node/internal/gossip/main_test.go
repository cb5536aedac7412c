package gossip

import (
	"testing"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

func TestMain(m *testing.M) {
	testenv.TuneHeap(400)
	view.SmallViews = true
	m.Run()
}
