package integration

import (
	"context"
	crand "crypto/rand"
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/queries"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// staleCarrier answers every search with the same member record.
type staleCarrier struct {
	*queries.Queries
	record *view.MemberRecord
}

func (c staleCarrier) Ask(_ context.Context, _ pki.ID, r engine.Request, accepted func(bool)) (engine.Response, error) {
	accepted(false)
	body := wire.EncodeRecord(wire.Record{MemberRecord: c.record, State: view.Alive}, true)
	answer := fanout.Answer{ID: c.record.ID, Name: c.record.Name, Hops: r.Hops, Body: body}
	return engine.Response{Answers: []fanout.Answer{answer}, Coverage: fanout.Complete}, nil
}

// A record that matches a search, but that its member has since replaced, is not a result.
func TestLookupIgnoresOutdatedRecords(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		nodes := nw.startServers(2)
		testutil.NoError(t, nodes[1].SetTags(ctx, map[string]string{"role": "primary"}))
		outdated := nodes[1].parts.Self.MemberRecord()
		testutil.NoError(t, nodes[1].SetTags(ctx, map[string]string{"role": "replica"}))
		nw.advance(5 * time.Second)

		// Build a finder on n0 whose every search is answered with the outdated record, and search for the outdated tag.
		n := nodes[0]
		directory := lookup.NewDirectory(n.parts.Queries.Cache, func(pki.Envelope) (*view.MemberRecord, error) { return outdated, nil }, nil)
		engine := engine.New(engine.Config{
			ID: n.ID(), Carrier: staleCarrier{n.parts.Queries, outdated}, Random: rand.New(rand.NewPCG(1, 2)), IDs: crand.Reader, Directory: directory,
		})
		found, err := lookup.NewFinder(directory, engine, n.parts.Self.DoWithOrder).Find(ctx, wire.Lookup{Tags: outdated.Tags})
		if len(outdated.Tags) != 1 || !errors.Is(err, lookup.ErrNotFound) {
			t.Errorf("Find returned %d members with the tags %v and error %v, want ErrNotFound", len(found), outdated.Tags, err)
		}
		stopAll(nodes)
	})
}
