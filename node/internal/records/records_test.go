package records

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// However many signers there are, the first record of each is pushed, and at most maxPushLimits signers are tracked.
func TestPushLimitsAreBounded(t *testing.T) {
	var limit PushLimit
	for i := range 2 * maxPushLimits {
		if !limit.Allow(time.Unix(1, 0), pki.Key{byte(i), byte(i >> 8)}) {
			t.Fatalf("the first record of signer %d was not pushed", i)
		}
		if len(limit.bySigner) > maxPushLimits {
			t.Fatalf("it tracks %d signers, and the limit is %d", len(limit.bySigner), maxPushLimits)
		}
	}
}
