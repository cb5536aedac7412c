package integration

import (
	"testing"

	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/testenv"
)

func TestMain(m *testing.M) {
	store.SkipSync()
	testenv.TuneHeap(400)
	m.Run()
}
