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

// fill loads samples into a node that has none. Nodes in the same region get similar samples.
func (d *demo) fill(ctx context.Context, node *demoNode) error {
	stat, err := node.Node.DataStat(ctx)
	if err != nil || stat.Count > 0 {
		return err
	}
	rest := d.net.samples(node.index, demoSamples)
	_, err = node.Node.LoadData(ctx, func() ([][]float32, bool, error) {
		now := rest
		rest = nil
		return now, now != nil, nil
	})
	if err != nil {
		return fmt.Errorf("load samples: %w", err)
	}
	return nil
}

// samples returns the samples for a node. They depend only on the seed and the node's index.
func (n *demoNet) samples(place, count int) [][]float32 {
	region := rand.New(rand.NewPCG(n.seed, uint64(n.region(place))))                //nolint:gosec // a place is small
	itself := rand.New(rand.NewPCG(n.seed, uint64(maxRegions)+1+uint64(place)<<32)) //nolint:gosec // a place is small
	var mean [demoDimension]float64
	for i := range mean {
		mean[i] = demoApart * region.NormFloat64()
	}
	out := make([][]float32, count)
	for i := range out {
		out[i] = make([]float32, demoDimension)
		for k := range out[i] {
			out[i][k] = float32(mean[k] + itself.NormFloat64())
		}
	}
	return out
}
