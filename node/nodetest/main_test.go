package nodetest_test

import (
	"testing"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
)

func TestMain(m *testing.M) {
	store.SkipSync()
	testenv.TuneHeap(150) // the soak tier's network has a live heap of about 1 GB
	view.SmallViews = true
	m.Run()
}
