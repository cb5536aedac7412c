package node

import (
	"fmt"
	"iter"

	"github.com/g2g-net/g2g/node/internal/signature"
)

// Summarize returns the mean, histogram and count of vectors, for [Node.PublishSummary]. It computes
// the same data signature as a node that holds the vectors as its samples. The caller sets Hash.
//
// All vectors must have the same length, from 1 to 4,096, and only finite values. Otherwise
// Summarize returns [ErrInvalid]. An empty sequence yields the zero Summary.
func Summarize(vectors iter.Seq[[]float32]) (Summary, error) {
	var sum signature.Sum
	for vector := range vectors {
		if err := sum.Add(vector); err != nil {
			return Summary{}, fmt.Errorf("summarize vector %d: %w: %w", sum.Count(), ErrInvalid, err)
		}
	}
	s := sum.Signature()
	summary := Summary{Count: s.Count}
	for _, x := range s.Mean {
		summary.Mean = append(summary.Mean, float64(x))
	}
	for _, x := range s.Histogram {
		summary.Histogram = append(summary.Histogram, float64(x))
	}
	return summary, nil
}
