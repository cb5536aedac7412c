package integration

import (
	"context"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
)

// A route with member addresses would bypass the program's dialer, so neither a start nor a reload accepts one.
func TestMemberAddressIsRejectedWithACustomDialer(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		const want = "member_address cannot be combined with Options.Dial"
		tn := nw.startFounder()
		cfg := tn.cfg
		cfg.Routes = []config.Rule{{
			Service: "ssh", Address: "127.0.0.1:22", Protocol: config.ProtocolTCP, Allow: config.Allow(config.AnyMember), MemberAddress: true,
		}}
		expectErrorContains(t, tn.Reload(context.Background(), cfg), want)

		_, err := node.Start(nw.t.Context(), t.TempDir(), cfg, node.Options{Dial: tn.dial})
		expectErrorContains(t, err, want)
	})
}
