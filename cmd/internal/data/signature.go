package data

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/text"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// maxSignatureFile is the size limit of a signature file, in bytes.
const maxSignatureFile = 1 << 20

// NewSignatureCommand returns the signature command.
func NewSignatureCommand(a *cli.App) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "signature",
		Short: "Show and publish data signatures",
		Long: `Shows and publishes data signatures. A data signature is a statistical summary of a node's data: a
mean, a histogram and a sample count. A node produces a heartbeat each time it publishes its data
signature.`,
		Example: "  g2g signature show node-b",
	}, signatureShowCommand(a), signaturePublishCommand(a))
}

func signatureShowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "show [PEER]",
		Short: "Show a node's data signature and divergence",
		Long: `Shows the data signature (mean, histogram and sample count) of PEER, or of this node if PEER is
omitted. If the peer cannot be reached, the command shows the last signature received from it, in
which a mean with more than 128 dimensions is projected onto fewer. Unless the peer is an active
peer, that signature can be much older than its heartbeat.

Divergence ("distance" in JSON) measures how much the peer's signature differs from this node's,
from 0 to 1. It is undefined if either signature has no samples, or if they differ in their
dimensions or histogram bins. Different data can have a divergence of 0. To check that nodes hold
the same data, use "g2g wait --for replicated", or compare the data hash in "g2g status".

PEER is a node name, an ID or a unique ID prefix. Exits with status 5 if the peer is not found.`,
		Example:           "  g2g signature show\n  g2g signature show node-b -o json | jq .distance",
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: api.CompletePeers(a),
	}

	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)

	c.RunE = api.Run(a, func(ctx context.Context, node *api.Client, args []string) error {
		id := "" // the empty ID selects this node
		if len(args) == 1 {
			p, err := node.SnapshotWith(ctx, args[0])
			if err != nil {
				return err
			}
			if !p.IsSelf(args[0]) {
				peer, err := api.Resolve(p.Peers, args[0])
				if err != nil {
					return err
				}
				id = peer.ID
			}
		}

		s, err := node.Signature(ctx, id)
		if err != nil {
			return err
		}
		return cli.WriteObject(a.Out, f.Value, s, s.Name, signatureFields(s))
	})
	return c
}

func signatureFields(s api.ShownSignature) []cli.Field {
	fields := []cli.Field{{Label: "name", Value: s.Name}, {Label: "id", Value: s.ID}}
	if !s.Published {
		return append(fields, cli.Field{Label: "signature", Value: "unknown"})
	}
	mean := fmt.Sprintf("%d coordinates: %s", s.Dimension, firstNumbers(s.Mean))
	if s.Short {
		mean = fmt.Sprintf("%d coordinates, projected onto %d: %s", s.Dimension, len(s.Mean), firstNumbers(s.Mean))
	}
	return append(fields,
		cli.Field{Label: "sequence", Value: strconv.FormatUint(s.Sequence, 10)},
		cli.Field{Label: "age", Value: cli.Milliseconds(s.AgeMS)},
		cli.Field{Label: "count", Value: strconv.FormatUint(s.Count, 10)},
		cli.Field{Label: "mean", Value: mean},
		cli.Field{Label: "histogram", Value: fmt.Sprintf("%d bins", len(s.Histogram))},
		cli.Field{Label: "divergence", Value: api.DivergenceText(s.Divergence)})
}

// firstNumbers formats the first few numbers.
func firstNumbers(numbers []float32) string {
	text := strings.Join(formatValues(numbers[:min(len(numbers), 4)], 4), " ")
	if len(numbers) > 4 {
		text += " ..."
	}
	return text
}

// A publication is the parsed input of "g2g signature publish".
type publication struct {
	Mean      []float64 `json:"mean"`
	Histogram []float64 `json:"histogram"`
	Count     uint64    `json:"count"`
	Hash      uint64    `json:"-"` // see contentHash
}

// contentHash reduces s to the first 64 bits of its SHA-256 digest. It returns 0, which means no
// hash, for the empty string.
func contentHash(s string) uint64 {
	if s == "" {
		return 0
	}
	sum := sha256.Sum256([]byte(s))
	return binary.BigEndian.Uint64(sum[:])
}

func signaturePublishCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "publish FILE|-",
		Short: "Publish an application's data signature as a heartbeat",
		Long: `Publishes a data signature on behalf of an application. The signature is read from FILE, or from
standard input if FILE is -, in this JSON format:

  {"mean": [...], "histogram": [...], "count": N, "hash": "..."}

The hash is optional. It is any string that identifies the content of the data, such as the output
of sha256sum, and lets peers detect a change that leaves the signature the same. Nodes that hold the
same data must publish the same string.

The node needs signature.source = "application", and then produces a heartbeat only when the
application publishes a signature. Publish one at least once per signature.period, even if the data
has not changed. Do this from the application's work loop so that peers can detect when the
application hangs.`,
		Example: `  echo '{"mean": [0.5, 2], "histogram": [3, 9, 1], "count": 13}' | g2g signature publish -
  jq --arg hash "$(sha256sum < items.txt)" '.hash = $hash' signature.json | g2g signature publish -`,
		Args: cli.ExactArgs(1, "FILE"),
	}

	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)

	c.RunE = func(c *cobra.Command, args []string) error {
		input, closeInput, err := open(c.Context(), a, args[0])
		if err != nil {
			return err
		}
		defer closeInput()

		p, err := readPublication(input)
		if err != nil {
			return err
		}

		return api.Call(c.Context(), a, func(node *api.Client) error {
			reply, err := node.RPC.PublishSignature(c.Context(), &adminpb.PublishSignatureRequest{
				Mean: p.Mean, Histogram: p.Histogram, Count: p.Count, Hash: p.Hash,
			})
			if err != nil {
				return err
			}

			a.Note("published data signature %d", reply.GetSequence())
			return cli.WriteObject(a.Out, f.Value, struct {
				Sequence uint64 `json:"sequence"`
			}{reply.GetSequence()}, "", nil)
		})
	}
	return c
}

// readPublication reads and decodes a data signature of at most maxSignatureFile bytes.
func readPublication(from io.Reader) (p publication, err error) {
	b, err := io.ReadAll(io.LimitReader(text.NewReader(from), maxSignatureFile+1))
	switch {
	case err != nil:
		return p, fmt.Errorf("read data signature: %w", err)
	case len(b) > maxSignatureFile:
		return p, fmt.Errorf("read data signature: input exceeds %d bytes", maxSignatureFile)
	}
	if err := strictJSON(b, &p); err != nil {
		return publication{}, &cli.Failure{
			Why:  fmt.Errorf("read data signature: %w", err),
			Hint: `expected JSON such as {"mean": [0.5, 2], "histogram": [3, 9, 1], "count": 13}`, Code: cli.ExitUsage,
		}
	}
	return p, nil
}

// strictJSON decodes exactly one JSON object from b into p. It rejects unknown fields, nulls in arrays, and a
// count that is missing or is not a non-negative integer.
func strictJSON(b []byte, p *publication) error {
	// Pointers distinguish a null or missing number from zero.
	var raw struct {
		Mean      []*float64 `json:"mean"`
		Histogram []*float64 `json:"histogram"`
		Count     *float64   `json:"count"`
		Hash      string     `json:"hash"`
	}

	decoder := json.NewDecoder(bytes.NewReader(b))
	decoder.DisallowUnknownFields()
	err := decoder.Decode(&raw)
	if typeErr, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		if typeErr.Field == "hash" {
			return fmt.Errorf("hash must be a string, got %s", typeErr.Value)
		}
		return fmt.Errorf("unexpected %s for %s", typeErr.Value, cmp.Or(typeErr.Field, "the top-level object"))
	} else if err != nil {
		return err
	}
	if decoder.More() {
		return errors.New("input contains more than one object")
	}

	if raw.Count == nil {
		return errors.New("count is required")
	}
	p.Count = uint64(max(0, *raw.Count))
	if float64(p.Count) != *raw.Count { // the conversion changes a negative, fractional or huge number
		return fmt.Errorf("count must be a non-negative integer, got %v", *raw.Count)
	}

	p.Hash = contentHash(raw.Hash)
	for _, list := range []struct {
		from []*float64
		to   *[]float64
	}{{raw.Mean, &p.Mean}, {raw.Histogram, &p.Histogram}} {
		for _, x := range list.from {
			if x == nil {
				return errors.New("mean and histogram must not contain null")
			}
			*list.to = append(*list.to, *x)
		}
	}
	return nil
}

// open opens the named file, or standard input for "-". Reads fail as soon as ctx is done. A file remains
// seekable. The caller must call done to close the input.
func open(ctx context.Context, a *cli.App, name string) (input io.Reader, done func(), err error) {
	input, done = a.In, func() {}
	if name != "-" {
		file, err := cli.Open(ctx, name)
		if err != nil {
			return nil, nil, err
		}
		input, done = file, func() { _ = file.Close() }
	}
	if file, ok := input.(*os.File); ok {
		return struct {
			io.Reader
			io.ReaderAt
			io.Seeker
		}{cli.Interruptible(ctx, file), file, file}, done, nil
	}
	return cli.Interruptible(ctx, input), done, nil
}
