package clitest

import (
	"cmp"
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// FakeEvictor is a FakeNode that also answers eviction calls.
type FakeEvictor struct {
	FakeNode
	RevocationList []*adminpb.Ruling
	Evicts         []*adminpb.EvictRequest
	Vouches        []*adminpb.VouchRequest
	Answer         *adminpb.EvictResponse
	Previewed      *adminpb.EvictResponse
	Payload        pki.Revocation
	More           []pki.Revocation // what the founder key is asked to sign in addition to Payload
	Gap            string           // why the list of revocation records may be incomplete
	Warnings       []*adminpb.LimitWarning

	// Changes counts the Evict and Vouch calls. Tests that run g2g as a process read it instead of
	// the lists, because nothing else synchronizes them with the server.
	Changes atomic.Int32
}

// ServeEvictor serves a FakeEvictor until the test ends. It shows FakeSnapshot, and replies to evictions with answer. Its
// three revocation records evict node-h, which is FakeID(8), evict the token labeled web, and reinstate node-c.
func ServeEvictor(t *testing.T, answer *adminpb.EvictResponse) *FakeEvictor {
	t.Helper()
	f := &FakeEvictor{Answer: answer}
	f.Shows = []*adminpb.Snapshot{FakeSnapshot()}
	f.RevocationList = []*adminpb.Ruling{
		{Peer: FakeID(8), Name: "node-h", By: FakeID(1), ByName: "node-a", Reason: "laptop stolen", TimeMs: 1_700_000_001_000, Out: true},
		{TokenId: "00000000000000bb", Name: "web", Reason: "leaked", TimeMs: 1_700_000_000_500, Out: true},
		{Peer: FakeID(3), Name: "node-c", By: FakeID(9), TimeMs: 1_700_000_000_000},
	}
	ServeAdmin(t, &f.FakeNode, f)
	return f
}

// Rulings lists RevocationList.
func (f *FakeEvictor) Rulings(context.Context, *adminpb.RulingsRequest) (*adminpb.RulingsResponse, error) {
	return &adminpb.RulingsResponse{Rulings: f.RevocationList, Gap: f.Gap, LimitWarnings: f.Warnings}, nil
}

// Evict records the request and returns Answer, or Payload for the founder key to sign.
func (f *FakeEvictor) Evict(_ context.Context, r *adminpb.EvictRequest) (*adminpb.EvictResponse, error) {
	f.Evicts = append(f.Evicts, r)
	f.Changes.Add(1)
	return f.reply(r.GetFounder())
}

// Preview returns Previewed, or else Answer.
func (f *FakeEvictor) Preview(context.Context, *adminpb.PreviewRequest) (*adminpb.EvictResponse, error) {
	return cmp.Or(f.Previewed, f.Answer), nil
}

// Vouch records the request and replies as Evict does.
func (f *FakeEvictor) Vouch(_ context.Context, r *adminpb.VouchRequest) (*adminpb.EvictResponse, error) {
	f.Vouches = append(f.Vouches, r)
	f.Changes.Add(1)
	return f.reply(r.GetFounder())
}

// reply returns the payloads to sign if the caller has the founder key, and otherwise the preset answer.
func (f *FakeEvictor) reply(withFounderKey bool) (*adminpb.EvictResponse, error) {
	if withFounderKey {
		reply := &adminpb.EvictResponse{Payload: f.Payload.Payload(), Network: pki.NetworkID{9}.String()}
		for _, r := range f.More {
			reply.MorePayloads = append(reply.MorePayloads, r.Payload())
		}
		return reply, nil
	}
	return f.Answer, f.Refuse
}

// FounderKey generates a key, makes it the founder key of the fake's network, and writes it to a file as g2g init does.
func (f *FakeEvictor) FounderKey(t *testing.T) (file string, key *pki.Identity) {
	t.Helper()
	key, err := pki.NewIdentity(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	data, err := key.MarshalPEM()
	if err != nil {
		t.Fatal(err)
	}
	file = filepath.Join(t.TempDir(), "founder.key")
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
	f.Shows[0].Self.Chain = []*adminpb.ChainLink{{Subject: FakeID(1), Nominator: key.ID().String(), Depth: 1}}
	return file, key
}
