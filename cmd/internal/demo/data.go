package demo

import (
	"context"
	"fmt"
	"math/rand/v2"
)

const (
	demoSamples   = 400 // of each node
	demoDimension = 4
	// demoApart is the spread of the regions' means, in standard deviations of the samples.
	demoApart = 0.6
)

// loadSamples loads samples into a node that has none. Nodes in the same region get similar samples.
func (d *demo) loadSamples(ctx context.Context, node *demoNode) error {
	stat, err := node.Node.DataStat(ctx)
	if err != nil || stat.Count > 0 {
		return err
	}
	pending := d.net.samples(node.index, demoSamples)
	// The first call returns all samples, and the second ends the load.
	_, err = node.Node.LoadData(ctx, func() ([][]float32, bool, error) {
		batch := pending
		pending = nil
		return batch, batch != nil, nil
	})
	if err != nil {
		return fmt.Errorf("load samples: %w", err)
	}
	return nil
}

// samples returns count samples for the node with the given index. They are normally distributed around the mean
// of the node's region, and depend only on the seed and the index.
func (n *demoNet) samples(index, count int) [][]float32 {
	regionRand := rand.New(rand.NewPCG(n.seed, uint64(n.region(index))))              //nolint:gosec // an index is small
	nodeRand := rand.New(rand.NewPCG(n.seed, uint64(maxRegions)+1+uint64(index)<<32)) //nolint:gosec // an index is small
	var mean [demoDimension]float64
	for i := range mean {
		mean[i] = demoApart * regionRand.NormFloat64()
	}
	out := make([][]float32, count)
	for i := range out {
		out[i] = make([]float32, demoDimension)
		for k := range out[i] {
			out[i][k] = float32(mean[k] + nodeRand.NormFloat64())
		}
	}
	return out
}
