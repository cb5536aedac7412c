package node_test

import (
	"errors"
	"fmt"
	"log"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/testutil"
)

func ExampleSummarize() {
	summary, err := node.Summarize(slices.Values([][]float32{{1, 2}, {3, 6}}))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(summary.Mean, summary.Count)
	// Output: [2 4] 2
}

func TestSummarizeMatchesBuiltInSignature(t *testing.T) {
	vectors := [][]float32{{0.1, -2, math.MaxFloat32}, {0, 300, math.MaxFloat32}, {-0.7, 1e-9, 5}}
	var sum signature.Sum
	for _, vector := range vectors {
		testutil.NoError(t, sum.Add(vector))
	}
	summary, err := node.Summarize(slices.Values(vectors))
	testutil.NoError(t, err)
	got, err := signature.Of(summary.Mean, summary.Histogram, summary.Count)
	if err != nil || !got.Equal(sum.Signature()) {
		t.Errorf("got %v, %v; want %v", got, err, sum.Signature())
	}
}

func TestSummarizeEmpty(t *testing.T) {
	summary, err := node.Summarize(slices.Values([][]float32{}))
	if err != nil || !reflect.DeepEqual(summary, node.Summary{}) {
		t.Errorf("got %v, %v; want the zero Summary", summary, err)
	}
}

func TestSummarizeRejectsInvalidVectors(t *testing.T) {
	for name, vectors := range map[string][][]float32{
		"empty vector":     {{}},
		"mixed dimensions": {{1}, {1, 2}},
		"too long":         {make([]float32, 4097)},
		"not finite":       {{1}, {float32(math.NaN())}},
	} {
		if _, err := node.Summarize(slices.Values(vectors)); !errors.Is(err, node.ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid", name, err)
		}
	}
}
