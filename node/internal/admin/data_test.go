package admin

import (
	"errors"
	"io"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// ShowSignature converts the node's own signature and a peer's. The wanted values are those that fakeNode returns.
func TestSignaturesAreShown(t *testing.T) {
	w := newWorld(t)
	api, _ := serve(t, &fakeNode{})
	own, err := api.ShowSignature(t.Context(), &adminpb.ShowSignatureRequest{})
	testutil.NoError(t, err)
	if own.GetSequence() != 3 || own.Distance != nil || own.GetPublished() {
		t.Errorf("own signature: got %v, want sequence 3, unpublished and without a distance", own)
	}
	bob, err := api.ShowSignature(t.Context(), &adminpb.ShowSignatureRequest{Peer: w.bob.ID().String()})
	testutil.NoError(t, err)
	wantMessage(t, bob, &adminpb.ShowSignatureResponse{
		Id: w.bob.ID().String(), Name: "bob", Sequence: 4, AgeMs: 1000, Count: 5, Dimension: 200, Mean: []float32{1}, Histogram: []float32{2},
		Distance: new(0.5), Short: true, Published: true,
	})
	if _, err := api.ShowSignature(t.Context(), &adminpb.ShowSignatureRequest{Peer: "bob"}); status.Code(err) != codes.InvalidArgument {
		t.Errorf("peer given by name: got %v, want InvalidArgument", err)
	}
}

// The mean, histogram, count and hash reach the node, and the reply has the node's sequence number (8) and the hash.
func TestSignatureIsPublished(t *testing.T) {
	node := &fakeNode{}
	api, _ := serve(t, node)
	reply, err := api.PublishSignature(t.Context(), &adminpb.PublishSignatureRequest{Mean: []float64{1}, Histogram: []float64{2, 3}, Count: 4, Hash: 5})
	testutil.NoError(t, err)
	if reply.GetSequence() != 8 || reply.GetHash() != 5 || node.text != "[1] [2 3] 4 5" {
		t.Errorf("got reply %v and arguments %s, want sequence 8, hash 5 and the request's values", reply, node.text)
	}
}

// A load succeeds only if its stream ends with a commit. The fake node records the batches that it receives,
// or "given up" if reading one fails, and returns fixed totals.
func TestLoadDataRequiresCommit(t *testing.T) {
	node := &fakeNode{}
	api, _ := serve(t, node)
	sample := func(x float32) *adminpb.Sample { return &adminpb.Sample{Values: []float32{x, x}} }
	for _, commit := range []bool{true, false} {
		stream, err := api.LoadData(t.Context())
		testutil.NoError(t, err)
		testutil.NoError(t, stream.Send(&adminpb.LoadDataRequest{Samples: []*adminpb.Sample{sample(1), sample(2)}}))
		testutil.NoError(t, stream.Send(&adminpb.LoadDataRequest{Samples: []*adminpb.Sample{sample(3)}, Commit: commit}))
		reply, err := stream.CloseAndRecv()
		if !commit {
			if status.Code(err) != codes.InvalidArgument || node.text != "given up" {
				t.Errorf("without a commit: got %v, %v; want InvalidArgument and an aborted load", reply, err)
			}
			continue
		}
		testutil.NoError(t, err)
		want := &adminpb.LoadDataResponse{Added: 2, Duplicates: 1, Stat: &adminpb.DataStatResponse{Count: 9, Dimension: 2, Bytes: 72}}
		wantMessage(t, reply, want)
		if node.text != "[[1 1] [2 2]][[3 3]]" {
			t.Errorf("the node received %s, want [[1 1] [2 2]][[3 3]]", node.text)
		}
	}
}

// Each request reaches the right method. The fake node shows which one by the number of samples that it removes:
// 5 for a replacing load, 9 for clearing its own samples, and 4 for clearing the received ones.
func TestDataIsReplacedAndCleared(t *testing.T) {
	api, _ := serve(t, &fakeNode{})
	stream, err := api.LoadData(t.Context())
	testutil.NoError(t, err)
	testutil.NoError(t, stream.Send(&adminpb.LoadDataRequest{Replace: true}))
	testutil.NoError(t, stream.Send(&adminpb.LoadDataRequest{Commit: true}))
	replaced, err := stream.CloseAndRecv()
	testutil.NoError(t, err)
	clearedOwn, err := api.ClearData(t.Context(), &adminpb.ClearDataRequest{})
	testutil.NoError(t, err)
	clearedReceived, err := api.ClearData(t.Context(), &adminpb.ClearDataRequest{Received: true})
	testutil.NoError(t, err)
	if replaced.GetRemoved() != 5 || clearedOwn.GetRemoved() != 9 || clearedReceived.GetRemoved() != 4 {
		t.Errorf("got %v, %v and %v; want 5, 9 and 4 samples removed", replaced, clearedOwn, clearedReceived)
	}
}

// DrawData streams the requested number of samples, which defaults to 1 and must not exceed maxDrawn.
func TestDataIsDrawn(t *testing.T) {
	api, _ := serve(t, &fakeNode{})
	for asked, want := range map[uint32]int{0: 1, 7: 7, 1000: 1000} {
		stream, err := api.DrawData(t.Context(), &adminpb.DrawDataRequest{Count: asked})
		testutil.NoError(t, err)
		n := 0 // counts the calls of Recv, the last of which returns no sample
		for ; err == nil; n++ {
			_, err = stream.Recv()
		}
		if !errors.Is(err, io.EOF) || n-1 != want {
			t.Errorf("asked for %d samples: got %d and %v, want %d and io.EOF", asked, n-1, err, want)
		}
	}
	for _, n := range []uint32{1001, 1 << 31} { // the latter is negative as a 32-bit int
		stream, err := api.DrawData(t.Context(), &adminpb.DrawDataRequest{Count: n})
		testutil.NoError(t, err)
		if _, err := stream.Recv(); status.Code(err) != codes.InvalidArgument {
			t.Errorf("count %d is over the limit: got %v, want InvalidArgument", n, err)
		}
	}
	// DataStat passes on the fake node's total of 9 samples.
	stat, err := api.DataStat(t.Context(), &adminpb.DataStatRequest{})
	testutil.NoError(t, err)
	if stat.GetCount() != 9 {
		t.Errorf("DataStat returned %v, want a count of 9", stat)
	}
}
