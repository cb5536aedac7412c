package store

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// load loads samples into a store that looks for spare samples, as on a running node.
func (nw *shareNetwork) load(n *sharer, opt LoadOptions, samples [][]float32) error {
	l := testutil.Must(n.Begin(sampleTime, opt))
	l.FindSpares = func(ctx context.Context, wanted int) {
		n.ForgetWitnesses()
		for _, p := range testutil.Must(n.InventoryPulls(sampleTime)) {
			for _, origin := range nw.running {
				if origin.id == p.Peer {
					request := testutil.Must(n.Request(sampleTime, p, maxRequest))
					testutil.Must(n.Accept(sampleTime, p, testutil.Must(origin.Answer(sampleTime, request, maxRequest))))
				}
			}
		}
		testutil.Must(n.FindSpares(ctx, sampleTime, directSender{nw, n}, wanted))
	}
	for _, sample := range samples {
		_ = l.Add(sample) // Commit returns the error too
	}
	_, err := l.Commit()
	return err
}

// Whichever members are gone, a load either fails and changes nothing, or leaves a copy of every earlier sample. It may
// repeat samples that the store has received.
func TestLoadNeverDropsTheLastCopy(t *testing.T) {
	const capacity, loads = 100, 30
	refused, accepted := 0, 0
	for seed := range byte(12) {
		nw := newShareNetwork(t, seed, capacity)
		n := nw.join(0)
		for range 3 {
			nw.join(loads)
		}
		nw.settle()
		for range seed % 4 {
			nw.kill(nw.running[1])
		}

		file := append(series(-capacity, 15+nw.random.IntN(55), 1), series(originSpacing, nw.random.IntN(loads), 1)...)
		hash, before := n.Hash(), nw.copies()
		predicted := nw.load(n, LoadOptions{DryRun: true}, file)
		err := nw.load(n, LoadOptions{Replace: seed%3 == 0}, file)
		if fmt.Sprint(err) != fmt.Sprint(predicted) {
			t.Errorf("seed %d: the load returned %v, but its dry run %v", seed, err, predicted)
		}
		switch {
		case err == nil:
			accepted++
			expectSampleCount(t, capacity, n.Samples)
		case errors.Is(err, ErrFull) && n.Hash() == hash:
			refused++
		default:
			t.Errorf("seed %d: got %v, want ErrFull and the same samples", seed, err)
		}

		after := nw.copies()
		for sample := range before {
			if after[sample] == 0 {
				t.Fatalf("seed %d: the load dropped the last copy of sample %d", seed, sample)
			}
		}
	}
	if refused == 0 || accepted < 6 {
		t.Errorf("%d loads were refused and %d accepted, want some and at least 6", refused, accepted)
	}
}

// A load takes third copies before second ones.
func TestLoadKeepsSecondCopies(t *testing.T) {
	nw := newShareNetwork(t, 15, 100)
	n, holder := nw.join(0), nw.join(0)
	nw.join(60)
	nw.settle()
	origin := nw.join(40)
	for nw.transfer(n, origin, 4096) {
	}
	expectSampleCount(t, 60, holder.Samples)

	testutil.NoError(t, nw.load(n, LoadOptions{}, series(-100, 10, 1)))
	for sample, copies := range nw.copies() {
		if sample >= 0 && copies < 2 {
			t.Fatalf("sample %d has no replica any more", sample)
		}
	}
}

// After a crash, a store does not know which replicas a load had found spare, so it keeps them all.
func TestInterruptedLoadDropsNothing(t *testing.T) {
	path := t.TempDir()
	dir := openDir(t, path)
	dir.Samples().SetCapacity(25)
	offerSpares(t, dir.Samples(), series(100, 20, 1))

	undo := InjectFaults(path, func(_, step string) error {
		if step == "begin commit load" {
			return errFault
		}
		return nil
	})
	_, _, err := loadSamples(dir.Samples(), series(0, 20, 1))
	undo()
	if !errors.Is(err, errFault) {
		t.Fatalf("got %v, want the injected fault", err)
	}
	testutil.NoError(t, dir.Close())

	s := openDir(t, path).Samples()
	s.SetCapacity(25)
	expectSampleCount(t, 40, s)
}

// Another dimension needs a replacing load, even if all stored samples came from peers.
func TestAnotherDimensionNeedsReplace(t *testing.T) {
	s := emptyStore(t)
	offer(t, s, series(0, 10, 1))
	l := testutil.Must(s.Begin(sampleTime, LoadOptions{}))
	expectError(t, l.Add([]float32{1, 2}), "sample has dimension 2, but the other samples have dimension 1")
	testutil.NoError(t, l.Abort())
	expectSampleCount(t, 10, s)
}
