package serve

import (
	"os"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == standInMarker {
		for _, step := range os.Args[2:] {
			if err := takeStep(step); err != nil {
				panic(err)
			}
		}
		return
	}

	store.SkipSync()
	testenv.TuneHeap(400)
	m.Run()
}
