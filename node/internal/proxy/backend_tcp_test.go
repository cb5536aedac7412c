package proxy

import (
	"testing"
	"time"
)

// The trials of a silent backend are short, but one with a name must sometimes have time to reach its third address.
func TestSomeTrialsOfANameAreLong(t *testing.T) {
	const thirdAddress = 500 * time.Millisecond
	for hasName, want := range map[bool]int{true: 5, false: 0} {
		began := time.Unix(1_800_000_000, 0)
		var h tcpHealth
		h.dialed(began, began, errConnectTimeout)

		long := 0
		for elapsed := time.Duration(0); elapsed < time.Minute; elapsed += 2 * time.Second {
			if h.trialTimeout(began.Add(elapsed), hasName) > thirdAddress {
				long++
			}
		}
		if long != want {
			t.Errorf("with a name: %t: got %d long trials in a minute, want %d", hasName, long, want)
		}
	}
}
