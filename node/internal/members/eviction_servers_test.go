package members

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// A server that died long ago no longer counts as missing, but a retirement must still wait for it.
func TestOnlyALeaveOrForgettingReleasesAServer(t *testing.T) {
	founder, server := testutil.Must(pki.NewIdentity(rand.Reader)), testutil.Must(pki.NewIdentity(rand.Reader))
	now := time.Now()
	genesis := testutil.Must(pki.Found(rand.Reader, founder, "test", now))
	chain := testutil.Must(pki.AdmitRoot(founder, genesis, server.Key(), now))

	since := now.UnixMilli()
	for absence, want := range map[records.Absence]bool{
		{}: false, {Silent: true, Since: since}: false, {Dismissed: true, Since: since}: false, {Since: since}: true,
	} {
		histories := historiesOf([]records.Admission{{Chain: chain, Absence: absence}})
		if got := histories[server.ID()].released; got != want {
			t.Errorf("with the absence %+v: got released = %t, want %t", absence, got, want)
		}
	}
}
