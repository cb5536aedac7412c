package transport

import (
	"bytes"
	"io"
	"net"
	"testing"
	"testing/synctest"

	"golang.org/x/net/http2"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// A ping that coincides with a write follows the frame of that write. Dropping it would make KeepAlive close a working
// connection.
func TestPingWaitsForAFrame(t *testing.T) {
	var frame, want bytes.Buffer
	testutil.NoError(t, http2.NewFramer(io.MultiWriter(&frame, &want), nil).WriteSettings(http2.Setting{ID: http2.SettingEnablePush}))
	testutil.NoError(t, http2.NewFramer(&want, nil).WritePing(false, [8]byte{}))

	for firstWrite := 1; firstWrite <= frame.Len(); firstWrite++ {
		synctest.Test(t, func(t *testing.T) {
			server, client := net.Pipe()
			defer server.Close()
			conn := newPingable(server)
			go func() { _, _ = conn.Write(frame.Bytes()[:firstWrite]) }()
			synctest.Wait()
			go conn.ping()
			synctest.Wait()

			got := make([]byte, want.Len())
			testutil.Must(io.ReadFull(client, got[:firstWrite]))
			synctest.Wait()
			if rest := frame.Bytes()[firstWrite:]; len(rest) > 0 {
				go func() { _, _ = conn.Write(rest) }()
			}
			testutil.Must(io.ReadFull(client, got[firstWrite:]))
			if !bytes.Equal(got, want.Bytes()) {
				t.Errorf("with a first write of %d bytes: got %x, want %x", firstWrite, got, want.Bytes())
			}
		})
	}
}
