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

var errLogin = errors.New("p: 407 Proxy Authentication Required")

// asks reports whether a dial reaches the proxy, which answers after a moment.
func (b *Backoff) asks(password, address string, answer error) (asked bool) {
	_, _ = b.Do(testutil.Must(parse("http://u:"+password+"@p:1")), address, func() (net.Conn, error) {
		<-time.After(10 * time.Millisecond)
		asked = true
		return nil, answer
	})
	return asked
}

func TestFailedLoginsBackOff(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		const peers = 20
		var b Backoff
		var logins atomic.Int32
		for range 300 {
			var dials sync.WaitGroup
			for peer := range peers {
				dials.Go(func() {
					if b.asks("old", fmt.Sprint(peer), errLogin) {
						logins.Add(1)
					}
				})
			}
			dials.Wait()
			<-time.After(time.Second)
		}
		if retries := logins.Load() - peers; retries < 5 || retries > 10 {
			t.Errorf("%d retries in five minutes", retries)
		}
		if !b.asks("new", "0", nil) || !b.asks("new", "1", nil) {
			t.Error("the corrected password has to wait")
		}
	})
}

func TestRefusedDestinationBlocksNoOther(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var b Backoff
		for i := range 10 {
			b.asks("right", fmt.Sprint(i), errors.New("p: 403 Forbidden"))
			b.asks("right", "forbidden", errLogin)
		}
		if !b.asks("right", "relay", nil) {
			t.Error("a new address has to wait")
		}
		for i := range 10 {
			b.asks("right", fmt.Sprint(i), errLogin)
		}
		if !b.asks("right", "relay", nil) || !b.asks("right", "other", nil) {
			t.Error("the address that worked has to wait, or its success did not end the backoff")
		}
	})
}
