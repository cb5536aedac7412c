package node

import (
	"testing"

	"github.com/g2g-net/g2g/node/store"
)

func TestMain(m *testing.M) {
	store.SkipSync()
	m.Run()
}
