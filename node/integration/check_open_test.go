package integration

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/health"
)

// While the only relay is down, a test says that a forward's open connection works, but only for as long as it does.
func TestCheckOfOpenConnection(t *testing.T) {
	testenv.Medium(t)
	runDirectNetwork(t, func(d *directNetwork) {
		b := d.backend()
		defer b.close()
		d.db.cfg.Routes = []config.Rule{{Service: backendName, Address: b.at, Allow: config.Allow("*")}}
		d.db.reload(d.db.cfg)
		forwarding(d.laptop)
		d.laptop.reload(d.laptop.cfg)
		d.waitFor(time.Minute, "the provider is known", func() bool { return len(d.laptop.Serving(backendName)) == 1 })
		conn := d.dialForward(d.laptop.Info().Forwards[0])
		defer conn.Close()
		call := func() error {
			_, err := ask(d.t.Context(), conn, say, "hello")
			return err
		}
		check := func() health.Check {
			_, forwards, err := d.laptop.parts.Services.Check(d.t.Context(), backendName)
			testutil.NoError(d.t, err)
			return (*forwards[0].Checks)[0]
		}
		testutil.NoError(d.t, call())
		d.advance(5 * time.Second) // the connection becomes direct
		d.relay.kill()
		d.advance(5 * time.Second)
		if c := check(); c.Cause == "" || !c.OpenWorks {
			t.Errorf("without the relay: got %+v, want a failure of new connections only", c)
		}
		testutil.NoError(d.t, call())

		d.lost.Load().Store(true) // the connection stays open, but carries nothing
		if c := check(); c.Cause == "" || c.OpenWorks {
			t.Errorf("with a silent connection: got %+v, want a plain failure", c)
		}
	})
}
