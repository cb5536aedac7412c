package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// An exportingNode sends first, then a batch of exportedBatch samples of dimension 1, and ends the stream with end.
type exportingNode struct {
	*clitest.FakeNode
	first *adminpb.ExportDataResponse
	end   error
}

const exportedBatch = 200

func (n exportingNode) ExportData(_ *adminpb.ExportDataRequest, stream adminpb.Admin_ExportDataServer) error {
	batch := &adminpb.ExportDataResponse{}
	for i := range exportedBatch {
		batch.Samples = append(batch.Samples, &adminpb.Sample{Values: []float32{float32(i)}})
	}
	_ = stream.Send(n.first)
	_ = stream.Send(batch)
	return n.end
}

func TestExportThatTheNodeCutsShort(t *testing.T) {
	for _, c := range []struct {
		count, dimension uint32
		end              error
		code             int
		want             string
	}{
		{300, 1, nil, cli.ExitFailed, "the node announced 300 samples, but sent 200"},
		{100, 1, nil, cli.ExitFailed, "the node announced 100 samples, but sent 200"},
		{200, 2, nil, cli.ExitFailed, "sent a sample of dimension 1"},
		{300, 1, status.Error(codes.Unavailable, "connection reset"), cli.ExitUnreachable, "has stopped"},
		{300, 1, status.Error(codes.Unknown, "samples.db: damaged"), cli.ExitFailed, "incomplete: samples.db: damaged"},
	} {
		fake := &clitest.FakeNode{}
		first := &adminpb.ExportDataResponse{Count: c.count, Dimension: c.dimension}
		clitest.ServeAdmin(t, fake, exportingNode{FakeNode: fake, first: first, end: c.end})

		got := runAt(t, fake.Dir, c.code, "data", "export", "-o", "json")
		clitest.WantContains(t, got.err, "data export: the output is incomplete: ", c.want)
		if json.Valid([]byte(got.out)) {
			t.Errorf("%s: the incomplete output is valid JSON", c.want)
		}
	}
}

// A failingOutput is a standard output whose writes fail with the result of the function.
type failingOutput func() error

func (f failingOutput) Write([]byte) (int, error) { return 0, f() }

func TestExportToAFailingOutput(t *testing.T) {
	dir := memberDir(t, pki.Server, 1)
	if got := run(t, "0.5,1\n", nil, "data", "load", "-", "--dir", dir); got.code != cli.ExitDone {
		t.Fatalf("the load failed: %s", got.err)
	}
	ctx, interrupt := context.WithCancelCause(t.Context())
	defer interrupt(nil)
	expectFailure := func(out failingOutput, code int, why string) {
		t.Helper()
		var stderr bytes.Buffer
		got := newApp(strings.NewReader(""), out, &stderr, nil).Run(ctx, []string{"data", "export", "--dir", dir})
		if want := "the output is incomplete: " + why; got != code || !strings.Contains(stderr.String(), want) {
			t.Errorf("got exit %d and %q, want exit %d and %q", got, stderr.String(), code, want)
		}
	}

	expectFailure(func() error { return syscall.ENOSPC }, cli.ExitFailed, syscall.ENOSPC.Error())

	// A signal ends the command even while its reader stalls.
	expectFailure(func() error {
		interrupt(cli.ErrInterrupted)
		<-t.Context().Done()
		return syscall.EPIPE
	}, cli.ExitInterrupted, "interrupted")
}
