package api

import (
	"context"
	"strconv"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// ShownSignature is a node's complete data signature.
type ShownSignature struct {
	ID         string    `json:"id"`
	Name       string    `json:"name"`
	Sequence   uint64    `json:"sequence"`
	AgeMS      int64     `json:"age_ms"`
	Count      uint64    `json:"count"`
	Dimension  int       `json:"dimension"`
	Mean       []float32 `json:"mean"`
	Histogram  []float32 `json:"histogram"`
	Divergence *float64  `json:"distance"` // to this node's; null if they cannot be compared
	Short      bool      `json:"short"`    // the mean is projected: the peer could not be asked
	Published  bool      `json:"published"`
}

// Signature returns the data signature of a peer, or the node's own if id is empty.
func (c *Client) Signature(ctx context.Context, id string) (ShownSignature, error) {
	s, err := within(ctx, CallTimeout, c.RPC.ShowSignature, &adminpb.ShowSignatureRequest{Peer: id})
	if err != nil {
		return ShownSignature{}, err
	}
	return ShownSignature{
		ID: s.GetId(), Name: s.GetName(), Sequence: s.GetSequence(), AgeMS: s.GetAgeMs(), Count: s.GetCount(), Dimension: int(s.GetDimension()),
		Mean: cli.NonNil(s.GetMean()), Histogram: cli.NonNil(s.GetHistogram()), Divergence: s.Distance, Short: s.GetShort(), Published: s.GetPublished(),
	}, nil
}

// DivergenceText formats a divergence for a table.
func DivergenceText(d *float64) string {
	if d == nil {
		return "-"
	}
	return strconv.FormatFloat(*d, 'f', 4, 64)
}
