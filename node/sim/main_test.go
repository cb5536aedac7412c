package sim

import (
	"testing"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

func TestMain(m *testing.M) {
	testenv.TuneHeap(200)
	view.SmallViews = true
	m.Run()
}

// smallView replaces the default view.size in networks that must be larger than the view, except in the soak tier.
const smallView = 64
