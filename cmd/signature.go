package cmd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/text"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// maxSignatureFile bounds what is read of a file, in bytes.
const maxSignatureFile = 1 << 20

func (a *app) signatureCommand() *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:     "signature",
		Short:   "Show and publish what nodes say of their data",
		Long:    "A signature is the summary of a node's data: mean, histogram and count. Publishing it is a node's sign of life.",
		Example: "  g2g signature show node-b",
	}, a.signatureShowCommand(), a.signaturePublishCommand())
}

func (a *app) signatureShowCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "show [PEER]",
		Short: "Show a node's signature, and how far its data are from this one's",
		Long: `Shows the signature of PEER, or of the node in the folder. A peer that cannot be asked for it is shown with the short
form that it told last, in which a mean of more than 128 coordinates is projected. Distances go from 0 to 1; there is
none to signatures of other dimensions or bins, or of no samples.`,
		Example:           "  g2g signature show\n  g2g signature show node-b -o json | jq .distance",
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: a.completePeers,
	}
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.ask(c.Context(), func(node *api.Client) error {
			id := ""
			if len(args) == 1 {
				p, err := node.Picture(c.Context())
				if err != nil {
					return err
				}
				if args[0] != p.Self.Name && args[0] != p.Self.ID {
					peer, err := api.Resolve(p.Peers, args[0])
					if err != nil {
						return err
					}
					id = peer.ID
				}
			}
			s, err := node.Signature(c.Context(), id)
			if err != nil {
				return err
			}
			return cli.WriteObject(a.Out, f.Value, s, s.Name, signatureFields(s))
		})
	}
	return c
}

func signatureFields(s api.ShownSignature) []cli.Field {
	fields := []cli.Field{{Label: "name", Value: s.Name}, {Label: "id", Value: s.ID}}
	if !s.Published {
		return append(fields, cli.Field{Label: "signature", Value: "not known"})
	}
	mean := fmt.Sprintf("%d coordinates: %s", s.Dimension, someOf(s.Mean))
	if s.Short {
		mean = fmt.Sprintf("%d coordinates, projected onto %d: %s", s.Dimension, len(s.Mean), someOf(s.Mean))
	}
	return append(fields,
		cli.Field{Label: "sequence", Value: strconv.FormatUint(s.Sequence, 10)},
		cli.Field{Label: "age", Value: cli.Milliseconds(s.AgeMS)},
		cli.Field{Label: "count", Value: strconv.FormatUint(s.Count, 10)},
		cli.Field{Label: "mean", Value: mean},
		cli.Field{Label: "histogram", Value: fmt.Sprintf("%d bins", len(s.Histogram))},
		cli.Field{Label: "distance", Value: api.DistanceText(s.Distance)})
}

// someOf are the first of many numbers.
func someOf(numbers []float32) string {
	text := ""
	for i, x := range numbers[:min(len(numbers), 4)] {
		if i > 0 {
			text += " "
		}
		text += strconv.FormatFloat(float64(x), 'g', 4, 32)
	}
	if len(numbers) > 4 {
		text += " ..."
	}
	return text
}

// A publication is what a file says that is published.
type publication struct {
	Mean      []float64 `json:"mean"`
	Histogram []float64 `json:"histogram"`
	Count     uint64    `json:"count"`
}

func (a *app) signaturePublishCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "publish FILE|-",
		Short: "Publish an application's signature, its sign of life",
		Long: `Publishes what an application says of its data: {"mean": [...], "histogram": [...], "count": N}. With signature.source
= "application", which it needs, nothing else is the node's sign of life. Publish at least once each signature.period,
also when nothing has changed, from where the application does its work.`,
		Example: `  echo '{"mean": [0.5, 2], "histogram": [3, 9, 1], "count": 13}' | g2g signature publish -`,
		Args:    cli.ExactArgs(1, "FILE"),
	}
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	c.RunE = func(c *cobra.Command, args []string) error {
		text, err := a.open(args[0])
		if err != nil {
			return err
		}
		defer func() { _ = text.Close() }()
		p, err := readPublication(text)
		if err != nil {
			return err
		}
		return a.ask(c.Context(), func(node *api.Client) error {
			reply, err := node.RPC.PublishSignature(c.Context(), &adminpb.PublishSignatureRequest{Mean: p.Mean, Histogram: p.Histogram, Count: p.Count})
			if err != nil {
				return err
			}
			a.Note("published signature %d", reply.GetSequence())
			if f.Value == cli.AsTable {
				return nil
			}
			return cli.WriteObject(a.Out, f.Value, struct {
				Sequence uint64 `json:"sequence"`
			}{reply.GetSequence()}, "", nil)
		})
	}
	return c
}

func readPublication(from io.Reader) (p publication, err error) {
	b, err := io.ReadAll(io.LimitReader(text.NewReader(from), maxSignatureFile+1))
	switch {
	case err != nil:
		return p, fmt.Errorf("read signature: %w", err)
	case len(b) > maxSignatureFile:
		return p, fmt.Errorf("read signature: over %d bytes", maxSignatureFile)
	}
	if err := strictJSON(b, &p); err != nil {
		return publication{}, &cli.Failure{
			Why: fmt.Errorf("read signature: %w", err), Hint: `it looks like {"mean": [0.5, 2], "histogram": [3, 9, 1], "count": 13}`, Code: cli.ExitUsage,
		}
	}
	return p, nil
}

// strictJSON takes one object with known fields only, whose arrays hold numbers and no null.
func strictJSON(b []byte, p *publication) error {
	var q struct {
		Mean      []*float64 `json:"mean"`
		Histogram []*float64 `json:"histogram"`
		Count     *float64   `json:"count"`
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	var wrong *json.UnmarshalTypeError
	if err := d.Decode(&q); errors.As(err, &wrong) {
		return fmt.Errorf("found %s in place of %s", wrong.Value, cmp.Or(wrong.Field, "an object"))
	} else if err != nil {
		return err
	}
	if d.More() {
		return errors.New("more than one object")
	}
	if q.Count == nil {
		return errors.New("there is no count")
	}
	if p.Count = uint64(max(0, *q.Count)); float64(p.Count) != *q.Count {
		return fmt.Errorf("a count of %v", *q.Count)
	}
	for _, list := range []struct {
		from []*float64
		to   *[]float64
	}{{q.Mean, &p.Mean}, {q.Histogram, &p.Histogram}} {
		for _, x := range list.from {
			if x == nil {
				return errors.New("null is no number")
			}
			*list.to = append(*list.to, *x)
		}
	}
	return nil
}
