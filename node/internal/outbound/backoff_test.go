package outbound

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

var errLogin = error(loginError{errors.New("p: 407 Proxy Authentication Required")})

// reachesProxy dials address through a fake proxy, and reports whether the backoff let the dial through. The proxy
// returns answer after 10 ms.
func (b *Backoff) reachesProxy(password, address string, answer error) (asked bool) {
	_, _ = b.Do(testutil.Must(parse("http://u:"+password+"@p:1")), address, func() (net.Conn, error) {
		<-time.After(10 * time.Millisecond)
		asked = true
		return nil, answer
	})
	return asked
}

// With a wrong password, dials to all peers share one backoff. A corrected password takes effect at once.
func TestFailedLoginsBackOff(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		const peers = 20
		var b Backoff
		var logins atomic.Int32
		// Dial every peer once per second, for five minutes.
		for range 300 {
			var dials sync.WaitGroup
			for peer := range peers {
				dials.Go(func() {
					if b.reachesProxy("old", fmt.Sprint(peer), errLogin) {
						logins.Add(1)
					}
				})
			}
			dials.Wait()
			<-time.After(time.Second)
		}
		// The first round reaches the proxy once for each peer. After that, the delay doubles from 2 s to a minute.
		if retries := logins.Load() - peers; retries < 5 || retries > 10 {
			t.Errorf("got %d retries in five minutes, want 5 to 10", retries)
		}
		if !b.reachesProxy("new", "0", nil) || !b.reachesProxy("new", "1", nil) {
			t.Error("a dial with the corrected password was held back")
		}
	})
}

// A proxy that refuses some destinations, even with the error of a failed login, does not block dials to others.
func TestRefusedDestinationBlocksNoOther(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var b Backoff
		// Many addresses are refused with 403, and one address again and again with 407.
		for i := range 10 {
			b.reachesProxy("right", fmt.Sprint(i), errors.New("p: 403 Forbidden"))
			b.reachesProxy("right", "forbidden", errLogin)
		}
		if !b.reachesProxy("right", "relay", nil) {
			t.Error("a dial to a new address was held back")
		}
		// Once many addresses get 407, all back off except the one that worked last.
		for i := range 10 {
			b.reachesProxy("right", fmt.Sprint(i), errLogin)
		}
		if !b.reachesProxy("right", "relay", nil) || !b.reachesProxy("right", "other", nil) {
			t.Error("a dial to the address that worked was held back, or its success did not end the backoff")
		}
	})
}
