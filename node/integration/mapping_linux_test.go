package integration

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/store"
)

// A large load makes the sample database grow. If it can neither be mapped again nor reopened, the load fails, the node
// stops by itself, and Close returns the cause.
func TestNodeStopsIfSamplesCannotBeReopened(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		a := nw.startFounder()
		_, err := a.loadInTwoBatches([]float32{1}, []float32{2})
		testutil.NoError(t, err)

		// Make the reopening fail.
		defer store.InjectFaults(a.dir, func(path, step string) error {
			if path == a.dir && step == "reopen "+store.SamplesFile {
				return errors.New("injected")
			}
			return nil
		})()
		// Invalid flags make the kernel refuse the next memory map.
		db := reflect.ValueOf(a.parts.Dir.Samples()).Elem().FieldByName("inner").Elem().FieldByName("db")
		(*bbolt.DB)(db.UnsafePointer()).MmapFlags = -1
		samples := make([][]float32, 20_000)
		for i := range samples {
			samples[i] = []float32{float32(i)}
		}
		const want = "cannot reopen samples.db"
		if _, err := a.loadInTwoBatches(samples...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("load: got %v, want %q", err, want)
		}
		select {
		case <-a.Done():
		case <-time.After(10 * time.Second):
			t.Error("the node is still running")
		}
		if err := a.Close(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Close: got %v, want %q", err, want)
		}
	})
}
