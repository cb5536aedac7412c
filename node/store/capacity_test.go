package store

import (
	"encoding/binary"
	"errors"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

func schemaOf(t *testing.T, s *Samples) (version uint32) {
	t.Helper()
	testutil.NoError(t, s.inspect("read schema", sampleTime, func(tx *sampleTx) error {
		version = binary.BigEndian.Uint32(testutil.Must(get(tx.Tx, bucketMeta, keySchema)))
		return nil
	}))
	return version
}

// A file of schema 1 opens, and has the current schema after its next change.
func TestSchemaIsUpgraded(t *testing.T) {
	s := storeWithSamples(t, 1, 10)
	testutil.NoError(t, s.inner.update("set schema", func(tx *bbolt.Tx) error {
		return put(tx, bucketMeta, keySchema, binary.BigEndian.AppendUint32(nil, oldestSamplesSchema))
	}))

	s = reopen(t, s)
	expectSampleCount(t, 10, s)
	testutil.Must(s.Clear(sampleTime, ownSamples))
	if got := schemaOf(t, s); got != samplesSchema {
		t.Errorf("got schema %d, want %d", got, samplesSchema)
	}
}

// A file with more samples than the default capacity opens whole with that capacity.
func TestLargeFileOpensWithDefaultCapacity(t *testing.T) {
	testenv.Medium(t)
	s := emptyStore(t)
	s.SetCapacity(MaxCapacity)
	addSeries(t, s, 0, MaxSamples+1)

	s = reopen(t, s)
	expectSampleCount(t, MaxSamples+1, s)
	testutil.Must(s.Clear(sampleTime, ownSamples))
	expectSampleCount(t, 0, s)
}

// A lower capacity drops replicas, but neither the node's own samples nor the last copies of an absent origin's.
func TestTrim(t *testing.T) {
	const loads = 30
	nw := newShareNetwork(t, 7, 3*loads)
	n, absent := nw.join(loads), nw.join(loads)
	other := nw.join(loads)
	nw.settle()
	nw.kill(absent)
	testutil.Must(other.Clear(sampleTime, receivedSamples)) // n now has the last copies

	for _, step := range []struct{ capacity, dropped, count int }{
		{3 * loads, 0, 3 * loads}, {3*loads - 1, 1, 3*loads - 1}, {1, loads - 1, 2 * loads},
	} {
		n.SetCapacity(step.capacity)
		for nw.transfer(n, other, 4096) {
		}
		if dropped := testutil.Must(n.Trim(t.Context(), sampleTime)); dropped != step.dropped {
			t.Errorf("capacity %d dropped %d samples, want %d", step.capacity, dropped, step.dropped)
		}
		expectSampleCount(t, step.count, n.Samples)
	}
	held := firstValues(t, n.Samples)
	for i := range loads {
		if !held[i] || !held[originSpacing+i] {
			t.Fatalf("sample %d of the node itself or of the absent origin was dropped", i)
		}
	}

	// A load that adds nothing drops nothing either.
	addSeries(t, n.Samples, 0, loads)
	expectSampleCount(t, 2*loads, n.Samples)
	if _, _, err := loadSamples(n.Samples, series(loads, 1, 1)); !errors.Is(err, ErrFull) {
		t.Errorf("a load beyond the capacity: got %v, want ErrFull", err)
	}
}

// A load that displaces replicas leaves a store that draws from its share.
func TestDisplacingLoadMakesAShare(t *testing.T) {
	s := emptyStore(t)
	s.SetCapacity(100)
	offerSpares(t, s, series(1000, 100, 1))
	if s.Usage().Partial {
		t.Error("a store that has dropped nothing is partial")
	}
	addSeries(t, s, 0, 50)
	if !s.Usage().Partial {
		t.Error("a store whose load has displaced replicas is not partial")
	}
}
