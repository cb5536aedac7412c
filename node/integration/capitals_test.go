package integration

import (
	"context"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// Go calls and the admin API find a member whose name they are given with capitals.
func TestNamesInAnyCase(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		nw.waitFor(10*time.Second, "the founder knows n1", func() bool {
			members, _, err := f.Members(ctx)
			return err == nil && len(members) == 2
		})

		_, err := f.Dial(ctx, "N1")
		testutil.NoError(t, err)

		for address, provider := range map[string]*testNode{"N0:Web": f, "N1:Web": n1} {
			listener, err := provider.Listen("Web", node.Allow("*"))
			testutil.NoError(t, err)
			conn, err := f.DialContext(ctx, "tcp", address)
			testutil.NoError(t, err)
			testutil.NoError(t, conn.Close())
			testutil.NoError(t, listener.Close())
		}

		client := f.adminClient()
		members, err := client.Members(ctx, &adminpb.MembersRequest{Peer: "N1"})
		testutil.NoError(t, err)
		if got, err := members.Recv(); len(got.GetPeers()) != 1 {
			t.Errorf("Members = %v, %v; want n1", got, err)
		}
		admissions, err := client.Admissions(ctx, &adminpb.AdmissionsRequest{Peer: "N1"})
		testutil.NoError(t, err)
		if got, err := admissions.Recv(); len(got.GetMembers()) != 1 {
			t.Errorf("Admissions = %v, %v; want n1", got, err)
		}
		inspection, err := client.Inspect(ctx, &adminpb.InspectRequest{Peer: "N1"})
		testutil.NoError(t, err)
		if got, err := inspection.Recv(); got.GetId() != n1.ID().String() {
			t.Errorf("Inspect = %v, %v; want n1", got, err)
		}
		stopAll([]*testNode{f, n1})
	})
}
