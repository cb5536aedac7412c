package integration

import (
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
)

func TestMain(m *testing.M) {
	store.SkipSync()
	testenv.TuneHeap(400)
	m.Run()
}
