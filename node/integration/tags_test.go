package integration

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
)

// A [[forward]] with tags calls only the providers that have them, and follows changes of their tags.
func TestForwardWithTags(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		b0, b1 := nw.backend(), nw.backend()
		n0 := nw.startFounder(routing(b0), func(tn *testNode) { tn.cfg.Tags = []string{"zone=us"} })
		n1 := nw.joinServer(1, n0, routing(b1))
		caller := nw.joinServer(2, n0, func(tn *testNode) {
			local(tn)
			tn.cfg.Forwards = []config.Rule{{Service: backendName + "?zone=eu", Address: "127.0.0.1:0", Pick: config.PickOrder, Allow: config.Allow("*")}}
		})
		nw.waitFor(10*time.Second, "both are in the order", func() bool { return len(caller.Serving(backendName)) == 2 })
		conn := nw.dialForward(caller.Info().Forwards[0])
		call := func(request string) error { _, err := ask(context.Background(), conn, say, request); return err }
		if err := call("nobody"); status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), backendName+"?zone=eu") {
			t.Errorf("call without a matching provider: got %v, want Unavailable that names the tags", err)
		}
		if err := n1.SetTags(context.Background(), map[string]string{"zone": "eu"}); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(time.Second, "one provider matches", func() bool { return len(caller.Serving(backendName+"?zone=eu")) == 1 })
		for range 5 {
			if err := call("one"); err != nil {
				t.Error(err)
			}
		}
		if len(b0.all()) != 0 || !slices.Equal(b1.all(), slices.Repeat([]string{"one"}, 5)) {
			t.Errorf("the backends got %v and %v, want all 5 calls at the second", b0.all(), b1.all())
		}
		_ = conn.Close()
		stopAll([]*testNode{caller, n0, n1})
		b0.close()
		b1.close()
	})
}
