package integration

import (
	"strings"
	"sync"
	"testing"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
)

func TestMain(m *testing.M) {
	store.SkipSync()
	view.SmallViews = true
	testenv.TuneHeap(400)
	m.Run()
}

// scheduled holds the tests that have called parallel or serial.
var scheduled sync.Map

// parallel calls t.Parallel in a top-level test, unless the test has already called parallel or serial. runNetwork calls
// parallel, because CPU load does not affect virtual time. Subtests stay serial, since they may share variables.
func parallel(t *testing.T) {
	if _, done := scheduled.LoadOrStore(t, true); !done && !strings.Contains(t.Name(), "/") {
		t.Parallel()
	}
}

// serial keeps a test that measures the whole process from running beside others.
func serial(t *testing.T) { scheduled.Store(t, true) }
